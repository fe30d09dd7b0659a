import type { Nodes } from '../../access/ssh/node.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { enforcerOf } from './candidates.ts'
import type { ReachabilityFacts } from './facts.ts'
import { isApiForbidden, judgedByCilium, pairAllowed } from './pair-policies.ts'
import type { Pair } from './pairs.ts'
import { measureConfirmed } from './reachability.ts'

/** Changes nothing. An attempt that policies forbid is not repeated, because it adds to the counters of rejects and drops. */
export function readPairs(nodes: Nodes, facts: Facts, pairs: readonly Pair[]): Promise<ReachabilityFacts> {
  const enforcer = enforcerOf(facts)
  const asked = judgedByCilium(facts, pairs).map((one) => ({
    ...one,
    isForbidden: pairAllowed(facts, one, enforcer) === false || isApiForbidden(facts, one),
  }))
  return measureConfirmed(nodes, asked, facts)
}
