/** All that a runbook is written with. `cni-migrate` exports it; the built-in runbooks import it from here. */
export { z } from 'zod'
export { defineRunbook, type Phase, phase, type Runbook, type RunbookContext, type Step } from './runbook.ts'
