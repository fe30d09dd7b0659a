/** The cells in which the trial differs from the cluster after the commit, by the words of the product's list. Pure. */
import { largePings, ownNodePorts } from '../../src/moves/in-place/commit-changes.ts'
import { type Cell, isFromPod } from './cells.ts'
import type { Known } from './known.ts'
import type { Recording } from './outcome.ts'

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
  {
    words: largePings,
    of: 'fate',
    covers: ({ from, protocol, size }, before, after) =>
      from === 'its node' &&
      protocol === 'ICMP' &&
      size === "nodes' MTU" &&
      before.fate === 'answer lost' &&
      after.fate === 'arrives',
  },
]

/** Cilium 1.20 lets one packet of a pod to itself skip its policies, by chance, in the trial as afterwards. No data gets through. */
export const withoutChance = ({ cluster, cells }: Recording): Recording => ({
  cluster,
  cells: Object.fromEntries(
    Object.entries(cells).map(([id, outcome]) => [
      id,
      id.startsWith('the pod itself') && outcome.fate === 'handshake only' ? { fate: 'lost' } : outcome,
    ]),
  ),
})
