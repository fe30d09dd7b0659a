/** The pods between which connections can be tried, and the few that stand for many. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import { type Direction, type Policy, policiesOf } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { sandboxOf } from './pairs.ts'
import { compareText, pickVaried } from './pick.ts'
import { isExcludedStop } from './spared.ts'

/** Where the pods of `migrate watch` run. */
export const watchNamespace = 'cni-migrate'

export const isDns = (service: { namespace: string; name: string }) =>
  namespacedName(service) === 'kube-system/kube-dns'

/** The pods from which connections can be tried. */
export const sourcesOf = (facts: Facts): KubePod[] => facts.kube.pods.filter((pod) => isSource(pod, facts))

/** The pods to which they can be tried. */
export const listenersOf = (facts: Facts): KubePod[] =>
  facts.kube.pods.filter((pod) => isSource(pod, facts) && pod.ready && pod.ports.length > 0)

/** For each node the pod that stands for it: if possible one that no policy selects. ServiceLB's pods only pass packets on. */
export function podOfEachNode(facts: Facts, pods: readonly KubePod[], direction: Direction): Map<string, KubePod> {
  const isSelected = (pod: KubePod) => policiesOf(facts.kube.policies, pod, direction).length > 0
  const worstFirst = pods
    .map((pod) => ({ pod, drawback: (isSelected(pod) ? 2 : 0) + (pod.hostPorts.length > 0 ? 1 : 0) }))
    .toSorted((a, b) => b.drawback - a.drawback || compareText(namespacedName(b.pod), namespacedName(a.pod)))
  // The last one of a node stays.
  return new Map(worstFirst.map(({ pod }) => [pod.node ?? '', pod]))
}

const isSource = (pod: KubePod, facts: Facts): boolean =>
  mayBeSource(pod, facts) && pod.phase === 'Running' && Boolean(sandboxOf(pod, facts)?.netns)

/** Whether connections can be tried from a pod once it runs. */
export function mayBeSource(pod: KubePod, facts: Facts): boolean {
  // Those of `migrate watch` may only reach DNS: whatever else is tried from there sets off an alert.
  if (pod.hostNetwork || isShortLived(pod) || pod.namespace === watchNamespace) return false
  if (isExcludedStop(facts, { namespace: pod.namespace })) return false
  // The run removes them, and could not try their paths again.
  return !(facts.hasPool && isOfServiceLb(pod))
}

/** Pods of Jobs end by themselves, and that would look like an outage. */
export function isShortLived(pod: KubePod): boolean {
  return pod.owner?.startsWith('Job/') ?? false
}

/** Choosing from more pods than this is slow on a large cluster. */
const mostPods = 40

/** The policies that select a pod, in either direction. */
export const selecting = (policies: readonly Policy[], pod: KubePod): Policy[] => [
  ...new Set([...policiesOf(policies, pod, 'Ingress'), ...policiesOf(policies, pod, 'Egress')]),
]

/** What each pod can represent: its node, its namespace, and the policies that select it. */
function representativesOf(pods: readonly KubePod[], { kube }: Facts) {
  const byNamespace = Map.groupBy(kube.policies, ({ namespace }) => namespace)
  return pods.map((pod) => {
    const policies = selecting(byNamespace.get(pod.namespace) ?? [], pod)
      .map(namespacedName)
      .sort()
    const traits = [
      `${pod.namespace} on ${pod.node}`,
      pod.namespace,
      `${pod.node}`,
      `selected by ${policies.join(' ')}`,
    ]
    return { pod, id: namespacedName(pod), policies, traits }
  })
}

/** At most 40 pods, from as many nodes, namespaces and sets of selecting policies as possible. */
export function representativePods(pods: readonly KubePod[], facts: Facts, firstNames?: readonly string[]): KubePod[] {
  return pickVaried(representativesOf(pods, facts), mostPods, firstNames).map(({ pod }) => pod)
}

/** Which nodes, namespaces and policies no representative pod stands for, as text. Empty: all pods are representatives. */
export function notRepresented(pods: readonly KubePod[], facts: Facts): string[] {
  const all = representativesOf(pods, facts)
  const chosen = pickVaried(all, mostPods)
  if (chosen.length === all.length) return []
  const missing = (what: string, of: (one: (typeof all)[number]) => readonly string[]) => {
    const met = new Set(chosen.flatMap(of))
    const every = new Set(all.flatMap(of))
    const names = [...every].filter((name) => !met.has(name)).sort()
    if (names.length === 0) return []
    return [`${names.length} of ${every.size} ${what} (${firstFew(names)})`]
  }
  const left = [
    ...missing('nodes', ({ pod }) => [`${pod.node}`]),
    ...missing('namespaces', ({ pod }) => [pod.namespace]),
    ...missing('policies', ({ policies }) => policies),
  ]
  const without = left.length === 0 ? '' : `; none from ${left.join(', ')}`
  return [`connections were tested from only ${chosen.length} of ${all.length} pods${without}`]
}
