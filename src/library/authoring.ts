/** All that a runbook is written with. `cni-migrate` exports it; the built-in runbooks import it from here. */
export { z } from 'zod'
export { check } from './check.ts'
export { defineRunbook, type Phase, phase, type Runbook, type RunbookContext, type Step } from './runbook.ts'
export { secret } from './secret.ts'
export { step } from './step.ts'
export type { StepContext } from './target.ts'
