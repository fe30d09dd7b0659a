import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family } from '../../model/facts/family.ts'

/** Guards that runs have left on a node. */
export const guardsSchema = z.object({
  /** Names of the runs' folders on the node. */
  runs: z.array(z.string()),
  /** Whether a guard keeps Cilium's agent from starting. */
  holdsAgent: z.boolean(),
})
export type GuardsFacts = z.infer<typeof guardsSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    guards?: GuardsFacts
  }
}

export const guardsFamily: Family<GuardsFacts> = {
  script: shellFile(import.meta.url, './read-guards.sh'),
  parse: (sections) => ({ runs: sections.lines('guards.runs'), holdsAgent: sections.get('guards.hold')?.code === 0 }),
}
