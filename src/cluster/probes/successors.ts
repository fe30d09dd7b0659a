/** A comparison follows workloads: a pod that was replaced is compared with the one that took its place. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import type { Facts } from '../facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { workloadOf } from '../pods/workload.ts'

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
      const at = candidates.findIndex(({ node }) => !needsOwnNode || node === pod.node)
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
