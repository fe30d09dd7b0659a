/** What follows from the time that nodes take. */
import type { Facts } from '../../model/facts/facts.ts'

/** Our limits leave room for a node that needs this long to start a program. Most need a millisecond or two. */
const usualStartMs = 30
const slowestPace = 3

/** At full pace, a run's probe takes two thirds of a core on a node that needs 14 ms. */
const quickStartMs = 5

const paceBy =
  (roomMs: number) =>
  ({ nodes }: Facts, node: string): number =>
    Math.min(slowestPace, Math.max(1, Math.ceil((nodes[node]?.host.startMs ?? 0) / roomMs)))

/** How many times their usual length limits get on this node: 1, 2 or 3. */
const paceOf = paceBy(usualStartMs)
/** The same for probes, which load the node that they measure. */
export const probePaceOf = paceBy(quickStartMs)

/** The same for what all nodes do together. */
export const clusterPace = (facts: Facts): number =>
  Object.keys(facts.nodes).reduce((pace, node) => Math.max(pace, paceOf(facts, node)), 1)

/**
 * This machine's clock when the API was asked: the moment at which its heartbeats, leases and ages are judged. `readAt` is later by
 * as long as the slowest node took. Facts of an older version have only the times at which the nodes answered. The API had
 * answered when the first of them did.
 */
export function apiAskedMs({ kube, nodes, readAt }: Facts): number {
  if (kube.askedMs !== undefined) return kube.askedMs
  const answers = Object.values(nodes).map(({ host }) => host.epochMs - host.clockOffsetMs)
  return Date.parse(readAt) - (answers.length === 0 ? 0 : Math.max(...answers) - Math.min(...answers))
}

/** Whether a moment by this node's clock is less than `withinMs` ago. A slow node gets more. */
export function isRecent(facts: Facts, node: string, atMs: number | null | undefined, withinMs: number): boolean {
  const nodeTimeMs = apiAskedMs(facts) + (facts.nodes[node]?.host.clockOffsetMs ?? 0)
  return atMs != null && Math.abs(nodeTimeMs - atMs) < withinMs * paceOf(facts, node)
}
