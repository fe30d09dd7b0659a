/** What the owner's policies have changed between two readings. That is no effect of the move. Pure. */
import type { CiliumRule } from '../../access/kube/cilium-policy.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { flowNameOf } from '../pods/workload.ts'
import { policiesAtEnds, ruleName, selects, sidesOf } from './cilium-rules.ts'
import { ciliumOf, kubeRouter } from './enforcers.ts'
import { type End, evaluatorOf, type Flow } from './verdict.ts'

/** Of Cilium's own kinds. A rule that was edited is in both lists. */
export function changedRules(before: Facts, now: Facts): Record<'added' | 'removed', CiliumRule[]> {
  const [was, is] = [before.kube.cilium, now.kube.cilium]
  const rules = is.config === null ? [] : (is.rules ?? [])
  // Written in a trial, they had no effect after the switch back.
  if (was.config !== null && Object.values(before.nodes).some(({ handover }) => handover?.network === 'flannel'))
    return { added: rules, removed: [] }
  // Older facts have only the namespaces.
  const had = was.rules ?? rules.filter(({ namespace }) => was.policies?.includes(namespace ?? ''))
  const without = (these: readonly CiliumRule[], those: readonly CiliumRule[]) => {
    const keys = new Set(those.map((rule) => `${ruleName(rule)} ${rule.digest}`))
    return these.filter((rule) => !keys.has(`${ruleName(rule)} ${rule.digest}`))
  }
  return { added: without(rules, had), removed: was.config === null ? [] : without(had, rules) }
}

const listed = (names: readonly string[]): string => firstFew([...new Set(names)].sort())

/**
 * Says which change forbids one of these connections. null: none does. Both readings are judged as the same enforcer would, so an
 * old policy that only means something else under Cilium is no change.
 */
export function closedSince(before: Facts, now: Facts): (flows: readonly Flow[]) => string | null {
  const enforcers = now.kube.cilium.config ? [kubeRouter, ciliumOf(now)] : [kubeRouter]
  const evaluators = enforcers.map((one) => ({ was: evaluatorOf(before.kube, one), is: evaluatorOf(now.kube, one) }))
  const judge = evaluatorOf(now.kube)
  const { added, removed } = changedRules(before, now)
  const earlier = new Map(
    [flowNameOf, namespacedName].flatMap((key) => before.kube.pods.map((pod) => [key(pod), pod] as const)),
  )

  /** With the labels that its workload had. */
  function asBefore(end: End): End {
    if (end.kind !== 'pod') return end
    const { labels } = earlier.get(namespacedName(end.pod)) ?? earlier.get(flowNameOf(end.pod)) ?? end.pod
    return { kind: 'pod', pod: { ...end.pod, labels } }
  }
  const isNewlyDenied = (flow: Flow): boolean =>
    evaluators.some(
      ({ was, is }) =>
        is.verdict(flow).allowed === false &&
        was.verdict({ ...flow, from: asBefore(flow.from), to: asBefore(flow.to) }).allowed !== false,
    )

  return (flows) => {
    const policies = policiesAtEnds(judge, flows.filter(isNewlyDenied))
    if (policies.length > 0)
      return `After a change that you made, NetworkPolicies forbid that traffic: ${listed(policies)}`
    const rules = flows.flatMap(sidesOf).flatMap(([end, direction]) => {
      // Beside a NetworkPolicy, a rule that denies nothing can only allow more.
      const isIsolated = end.kind === 'pod' && judge.selecting(end.pod, direction).length > 0
      const tighter = added.filter(({ denies }) => !isIsolated || denies.includes(direction))
      return [...tighter, ...removed].filter((rule) => selects(now.kube, rule, end, direction))
    })
    if (rules.length === 0) return null
    return `After a change that you made, Cilium's own policies may forbid that traffic: ${listed(rules.map(ruleName))}`
  }
}
