/** What label selectors match. The finders look labels up, so that many policies and many pods don't multiply. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import type { LabelSelector, PolicyPeer } from '../../access/kube/policy-spec.ts'
import type { Facts } from '../../model/facts/facts.ts'

type Labels = Record<string, string>
type SeesLabel = (key: string) => boolean
type Policy = Facts['kube']['policies'][number]

const seesAll: SeesLabel = () => true

/** Labels and expressions must all match. An empty selector matches everything. */
export function matches(
  { matchLabels, matchExpressions }: LabelSelector,
  labels: Labels,
  seesLabel = seesAll,
): boolean {
  for (const key in matchLabels) if (labels[key] !== matchLabels[key] || !seesLabel(key)) return false
  return matchExpressions.every(({ key, operator, values }) => {
    const value = Object.hasOwn(labels, key) && seesLabel(key) ? labels[key] : undefined
    if (operator === 'In') return value !== undefined && values.includes(value)
    if (operator === 'NotIn') return value === undefined || !values.includes(value)
    if (operator === 'Exists') return value !== undefined
    return operator === 'DoesNotExist' && value === undefined
  })
}

/** Whether a peer's selectors match a pod. No namespaceSelector: the policy's own namespace. Without a podSelector: all pods. */
export function isSelected(
  { podSelector, namespaceSelector }: PolicyPeer,
  policyNamespace: string,
  pod: KubePod,
  labelsOfNamespace: (name: string) => Labels,
  seesLabel: SeesLabel,
): boolean {
  if (namespaceSelector === null && (podSelector === null || pod.namespace !== policyNamespace)) return false
  return (
    (podSelector === null || matches(podSelector, pod.labels, seesLabel)) &&
    (namespaceSelector === null || matches(namespaceSelector, labelsOfNamespace(pod.namespace)))
  )
}

export function namespaceLabels(namespaces: Facts['kube']['namespaces']): (name: string) => Labels {
  let byName: Map<string, Labels> | undefined
  return (name) => {
    byName ??= new Map(namespaces.map((one) => [one.name, one.labels]))
    return byName.get(name) ?? {}
  }
}

/** A namespace's name has no `=`. */
const termsOf = (namespace: string | null, labels: Labels): string[] => [
  ...(namespace === null ? [] : [namespace]),
  ...Object.entries(labels).map(([key, value]) => `${key}=${value}`),
]

function indexOf<Item>(items: readonly Item[], terms: (item: Item) => string[]): Map<string, Item[]> {
  const index = new Map<string, Item[]>()
  for (const item of items) for (const term of terms(item)) index.getOrInsert(term, []).push(item)
  return index
}

const rarest = (terms: readonly string[], index: ReadonlyMap<string, readonly unknown[]>): string | undefined =>
  terms.toSorted((a, b) => (index.get(a)?.length ?? 0) - (index.get(b)?.length ?? 0))[0]

/** Finds the pods that a peer's selectors match, in their order, and also those on the host network. */
export function podFinder(
  namespaces: Facts['kube']['namespaces'],
  pods: readonly KubePod[],
  seesLabel = seesAll,
): (policyNamespace: string, peer: PolicyPeer) => KubePod[] {
  const [index, labelsOf] = [indexOf(pods, (pod) => termsOf(pod.namespace, pod.labels)), namespaceLabels(namespaces)]
  return (namespace, peer) => {
    if (peer.ipBlock !== null) return []
    const terms = termsOf(peer.namespaceSelector === null ? namespace : null, peer.podSelector?.matchLabels ?? {})
    const term = rarest(terms, index)
    const candidates = term === undefined ? pods : (index.get(term) ?? [])
    return candidates.filter((pod) => isSelected(peer, namespace, pod, labelsOf, seesLabel))
  }
}

/** Finds some policies, in their order, among which are all that select a pod. */
export function policyFinder(policies: readonly Policy[]): (pod: KubePod) => Policy[] {
  const all = policies.map((policy, place) => ({
    policy,
    place,
    terms: termsOf(policy.namespace, policy.spec.podSelector.matchLabels),
  }))
  const usage = indexOf(all, ({ terms }) => terms)
  const index = Map.groupBy(all, ({ policy, terms }) => `${policy.namespace} ${rarest(terms, usage)}`)
  return ({ namespace, labels }) =>
    termsOf(namespace, labels)
      .flatMap((term) => index.get(`${namespace} ${term}`) ?? [])
      .sort((a, b) => a.place - b.place)
      .map(({ policy }) => policy)
}
