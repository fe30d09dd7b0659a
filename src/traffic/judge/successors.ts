/** A pod that is gone is compared with one that can take its place: the same policies must select both. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { flowNameOf, workloadOf } from '../../cluster/pods/workload.ts'
import { ruleName, selects } from '../../cluster/policies/cilium-rules.ts'
import { type Direction, policiesOf } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { compareText } from '../probes/pick.ts'

/** Those of Cilium's own kinds too. */
const selectorsOf = (kube: Facts['kube'], pod: KubePod, direction: Direction): string =>
  [
    ...policiesOf(kube.policies, pod, direction).map(namespacedName),
    ...(kube.cilium.rules ?? []).filter((rule) => selects(kube, rule, { kind: 'pod', pod }, direction)).map(ruleName),
  ].join()

export const isAlike = (kube: Facts['kube'], one: KubePod, other: KubePod, direction: Direction): boolean =>
  selectorsOf(kube, one, direction) === selectorsOf(kube, other, direction)

/** The best client in place of this one: of its workload, or else of its namespace. undefined: none is alike. */
export function standInFor(kube: Facts['kube'], gone: KubePod, among: readonly KubePod[]): KubePod | undefined {
  const distance = (pod: KubePod) =>
    Number(flowNameOf(pod) !== flowNameOf(gone)) + Number(pod.namespace !== gone.namespace)
  return among
    .toSorted((a, b) => distance(a) - distance(b) || compareText(namespacedName(a), namespacedName(b)))
    .find((pod) => isAlike(kube, gone, pod, 'Egress'))
}

/** A younger pod may be of a rollout that goes on, and end while it is tried. */
const settledMs = 60_000

/** The same for a pod and for one that can take its place. null: none can. */
function placeOf(pod: KubePod): string | null {
  const { kind, name } = workloadOf(pod)
  return kind === 'Pod' || kind === 'Job' ? null : `${pod.namespace} ${kind}/${name}`
}

/** By the name of each pod that is gone. One of its own node comes first. */
function successors(before: Facts['kube'], now: Facts['kube']): Map<string, KubePod> {
  const [were, are] = [new Set(before.pods.map(namespacedName)), new Set(now.pods.map(namespacedName))]
  const isSettled = ({ ready, terminating, startedMs }: KubePod) =>
    ready && !terminating && startedMs !== null && (now.askedMs ?? 0) - startedMs >= settledMs
  const free = Map.groupBy(
    now.pods.filter((pod) => !were.has(namespacedName(pod)) && isSettled(pod)),
    placeOf,
  )
  free.delete(null)
  const found = new Map<string, KubePod>()
  for (const needsOwnNode of [true, false]) {
    for (const pod of before.pods.filter((one) => !are.has(namespacedName(one)) && !found.has(namespacedName(one)))) {
      const candidates = free.get(placeOf(pod)) ?? []
      const at = candidates.findIndex(
        (one) =>
          (!needsOwnNode || one.node === pod.node) &&
          isAlike(now, pod, one, 'Egress') &&
          isAlike(now, pod, one, 'Ingress'),
      )
      const [next] = at === -1 ? [] : candidates.splice(at, 1)
      if (next) found.set(namespacedName(pod), next)
    }
  }
  return found
}

/** The record of before, in which replaced pods have the names of their successors. */
export function followed(before: Facts, now: Facts): Facts {
  const next = successors(before.kube, now.kube)
  if (next.size === 0) return before
  const nodeOf = new Map(before.kube.pods.map((pod) => [namespacedName(pod), pod.node]))
  const renamed = (end: string) => {
    const pod = next.get(end)
    return pod ? namespacedName(pod) : end
  }
  // Policies always let a pod's own node in, and may refuse another.
  const isOtherPath = ({ from, to }: { from: string; to: string }) =>
    from.startsWith('node:') && next.get(to)?.node !== nodeOf.get(to)
  const pods = before.kube.pods.map((pod) => ({ ...pod, name: next.get(namespacedName(pod))?.name ?? pod.name }))
  const reachability = before.reachability?.map((pair) =>
    isOtherPath(pair) ? pair : { ...pair, from: renamed(pair.from), to: renamed(pair.to) },
  )
  return { ...before, kube: { ...before.kube, pods }, reachability: reachability ?? null }
}
