/** The cells in which the trial differs from the cluster after the commit, by the words of the product's list. Pure. */
import { ownNodePorts } from '../../src/cluster/in-place/commit-changes.ts'
import { type Cell, isFromPod } from './cells.ts'
import type { Known } from './known.ts'

const isAtOwnNode = (cell: Cell): boolean =>
  isFromPod(cell) &&
  ['NodePort', 'host port'].includes(cell.to) &&
  (cell.via === 'other node') === (cell.from === 'pod on another node')

/** No entry may close what worked in the trial, or open what a policy forbids. */
export const changesAtCommit: Known[] = [
  {
    words: ownNodePorts,
    of: 'fate',
    covers: (cell, before, after) =>
      isAtOwnNode(cell) &&
      cell.policy === 'ingress allows' &&
      before.fate === 'lost' &&
      after.fate.startsWith('arrives'),
  },
]
