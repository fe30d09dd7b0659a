import { join } from 'node:path'
import type { RunFiles } from '../engine/run-store.ts'

/** Where a run saves what its probe measured. */
export const probeFolder = (run: RunFiles): string => join(run.dir, 'probe')
