import type { Nodes } from '../../access/ssh/node.ts'
import { ruleName } from '../../cluster/policies/cilium-rules.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { AttemptClass } from './attempts.ts'
import { chooseForEachPod, type StatePair, serversToTry } from './choose-for-each-pod.ts'
import { tryDirections } from './directions.ts'
import type { ProbedState } from './facts.ts'
import { destinationText, type Pair, uniquePairs } from './pairs.ts'
import { measure, measureRepeatedly } from './reachability.ts'
import { isWary } from './spared.ts'

/** A pair and the outcomes of its attempts. */
export type Tried<P extends Pair = StatePair> = P & { outcomes: AttemptClass[] }

export const connects = ({ outcomes }: Pick<Tried, 'outcomes'>): boolean => outcomes.at(-1) === 'ok'

/** Tries connections that represent the cluster. Changes nothing. */
export async function probeState(nodes: Nodes, facts: Facts): Promise<ProbedState> {
  const asked = await measure(nodes, serversToTry(facts), facts)
  const answering = new Set(asked.filter(({ outcome }) => outcome === 'ok').map(destinationText))
  const { policies, dns, hostPorts } = chooseForEachPod(facts, answering)
  const direct = hostPorts.map((one) => one.direct)
  const all = uniquePairs([...direct, ...policies, ...dns, ...hostPorts.map((one) => ({ ...one, allowed: true }))])
  const tries = await measureRepeatedly(nodes, all, facts)
  const tried = <P extends Pair>(list: readonly P[]) =>
    list.flatMap((one): Tried<P>[] => {
      const outcomes = tries.get(one.id)?.map(({ outcome }) => outcome)
      return outcomes ? [{ ...one, outcomes }] : []
    })
  return {
    policies: tried(policies),
    otherPolicies: new Set(facts.kube.cilium.rules?.map(ruleName)).size,
    dns: tried(dns),
    hostPorts: tried(hostPorts),
    direct: Object.fromEntries(direct.map(({ id }) => [id, tries.get(id)?.at(-1)?.outcome === 'ok'])),
    ...(await tryDirections(
      nodes,
      facts,
      tried(policies).filter((one) => connects(one) && !isWary(facts, one)),
    )),
  }
}
