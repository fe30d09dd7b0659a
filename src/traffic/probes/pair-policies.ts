import type { KubePod } from '../../access/kube/facts.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { decidersOf } from '../../cluster/policies/compare.ts'
import { ciliumOf, type Enforcer, kubeRouter } from '../../cluster/policies/enforcers.ts'
import { evaluatorOf, type Flow, policyVerdict, type Verdict } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import { destinationOf, type Judged, type Pair, type Path } from './pairs.ts'
import { firstLeg, sourceOf } from './path-ends.ts'

const toApi = 'service:default/kubernetes'

/** One flow for each pod that may answer a pair. Empty: an end does not exist, or is external. */
export function flowsOf(both: Facts, pair: Path): Flow[] {
  const isToPods = ['pod', 'service', 'dns'].includes(destinationOf(pair).scheme) && pair.to !== toApi
  const facts = inFamilyOf(both, pair)
  return isToPods ? firstLeg(sourceOf(facts, pair.from), pair, facts) : []
}

/**
 * What NetworkPolicies say about a pair, by its names. null: unknown, because an end does not exist or is external, or because
 * the answer differs between the backends of a Service.
 */
export const pairAllowed = (facts: Facts, pair: Path, enforcer: Enforcer): boolean | null =>
  commonVerdict(flowsOf(facts, pair).map((flow) => policyVerdict(facts.kube, flow, enforcer))).allowed

/** The pairs with Cilium's verdicts, if it runs. So a handshake that Cilium lets slip is told from a connection. */
export const judgedByCilium = (facts: Facts, pairs: readonly Pair[]): readonly Judged[] =>
  facts.kube.cilium.daemonSet
    ? pairs.map((one) => ({ ...one, allowed: pairAllowed(facts, one, ciliumOf(facts)) }))
    : pairs

/**
 * Whether the same attempt gives the same answer again. A pod that reaches itself through its Service, or a Service whose pods
 * have different policies, answers by the pod that is hit.
 */
export function isWitness(facts: Facts, pair: Path): boolean {
  if (!pair.to.startsWith('service:')) return true
  const flows = flowsOf(facts, pair)
  if (flows.some(({ from, to }) => from.kind === 'pod' && to.kind === 'pod' && from.pod === to.pod)) return false
  return [kubeRouter, ciliumOf(facts)].every((enforcer) => {
    const { verdict } = evaluatorOf(facts.kube, enforcer)
    return new Set(flows.map((flow) => verdict(flow).allowed)).size < 2
  })
}

export const flowsToApi = (facts: Facts, pair: Path): Flow[] =>
  pair.to === toApi ? firstLeg(sourceOf(facts, pair.from), pair, facts) : []

/** Whether this is a pair to the API that policies forbid, on both networks and to every server. */
export const isApiForbidden = (facts: Facts, pair: Path): boolean =>
  commonVerdict(
    flowsToApi(facts, pair).flatMap((flow) =>
      [kubeRouter, ciliumOf(facts)].map((enforcer) => policyVerdict(facts.kube, flow, enforcer)),
    ),
  ).allowed === false

/** Policies that allow a pair under kube-router, and not under Cilium. Empty: both decide alike. */
export function policiesThatDiffer(facts: Facts, pair: Path, later: Enforcer): string[] {
  const judges = { today: evaluatorOf(facts.kube, kubeRouter), later: evaluatorOf(facts.kube, later) }
  const policies = [...flowsOf(facts, pair), ...flowsToApi(facts, pair)].flatMap((flow) => {
    const differ = judges.today.verdict(flow).allowed !== false && judges.later.verdict(flow).allowed === false
    return differ ? [...decidersOf(judges, flow)] : []
  })
  return [...new Set(policies.map(namespacedName))].sort()
}

/** The pods at both ends of a pair. Empty: one end does not exist. */
export const podsOf = (facts: Facts, pair: Path): KubePod[] =>
  flowsOf(facts, pair).flatMap(({ from, to }) => [from, to].flatMap((end) => (end.kind === 'pod' ? [end.pod] : [])))

/** One verdict for all backends. `allowed` is null if it differs between them. */
export function commonVerdict(verdicts: readonly Verdict[]): Verdict {
  const [first] = verdicts
  return {
    fromSelected: verdicts.some((one) => one.fromSelected),
    toSelected: verdicts.some((one) => one.toSelected),
    allowed: first && verdicts.every((one) => one.allowed === first.allowed) ? first.allowed : null,
  }
}
