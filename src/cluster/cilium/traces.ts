/** Traces that several steps of a move in place share. A later step that takes a trace away counts as that trace. Pure. */
import { keepingLast } from '../../base/cached.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Trace } from '../../model/steps/traits.ts'
import { runsFlannel } from '../k3s/facts.ts'
import { hasCiliumPods } from './carried-pods.ts'
import { hasLastValues, standingOf } from './standing.ts'

export function onNode(has: (node: NodeFacts, facts: Facts) => boolean | undefined): Trace {
  return ({ facts }, target) => facts.nodes[target] !== undefined && has(facts.nodes[target], facts)
}

const isAlone = keepingLast(hasLastValues)

/** What follows the commit restarts every K3s, so one node's word does not show it. */
export const isCommitted = keepingLast((facts: Facts) => isAlone(facts) || standingOf(facts).state === 'commit')

/** Also in part: a keeper without its plugin would let flannel give out the addresses of running pods. */
export const keeperGone = onNode((node, facts) => isAlone(facts) && !node.handover?.adoptsPods && !runsFlannel(node))

export const ofKeeper =
  (has: (handover: NonNullable<NodeFacts['handover']>) => boolean): Trace =>
  (seen, target) => {
    const { handover } = seen.facts.nodes[target] ?? {}
    return handover ? has(handover) : keeperGone(seen, target)
  }

/** A rollback must give the node its keeper again. */
export const lacksKeeper = (node: NodeFacts): boolean =>
  runsFlannel(node) ? !node.handover && hasCiliumPods(node) : !node.handover?.adoptsPods
