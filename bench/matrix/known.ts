/** The differences from flannel that remain, each with the words by which the plan names it. Pure. docs/traffic.md has their table. */
import type { Cell } from './cells.ts'
import type { Outcome, Recording } from './outcome.ts'

export interface Difference {
  cell: Cell
  before: Outcome
  after: Outcome
}

export interface Known {
  words: string
  /** What the cluster must have for it. */
  needs: keyof Recording['cluster']
  covers(difference: Difference): boolean
}

export const knownDifferences: readonly Known[] = []
