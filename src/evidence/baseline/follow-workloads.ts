/** A pair stands for two workloads. When one of its pods ends, so do its attempts, and another pod takes its place. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { ChosenPair } from '../../traffic/probes/candidates.ts'
import { isPod, pairId, serviceCalled, uniquePairs } from '../../traffic/probes/pairs.ts'
import { sourcesOf } from '../../traffic/probes/representatives.ts'

import type { Series } from './evidence.ts'
import { workloadOfPod } from './observed/failures.ts'
import { hasEnded, isInRollout, type PodLife, workloadName } from './observed/pod-lives.ts'

export function withoutEnded(facts: Facts, lives: readonly PodLife[]): Facts {
  const ended = new Set(lives.flatMap(({ pod, endedMs }) => (endedMs === null ? [] : pod.uid)))
  return { ...facts, kube: { ...facts.kube, pods: facts.kube.pods.filter(({ uid }) => !ended.has(uid)) } }
}

/**
 * The pairs, with a running pod of the same workload in the place of each that has gone. A pair without one stays as it is.
 * @param first the facts in which the pairs were chosen
 */
export function withSuccessors(pairs: readonly ChosenPair[], first: Facts, now: Facts): ChosenPair[] {
  const names = new Set(now.kube.pods.map(namespacedName))
  const running = Map.groupBy(
    sourcesOf(now).filter(({ ready }) => ready),
    workloadName,
  )
  function successor(end: string, node: string | null, fits: (pod: KubePod) => boolean) {
    if (!isPod(end) || names.has(end)) return { end, node }
    const others = running.get(workloadOfPod(first, end))?.filter(fits) ?? []
    const pod = others.find((one) => one.node === node) ?? others[0]
    return pod ? { end: namespacedName(pod), node: pod.node } : { end, node }
  }
  const followed = pairs.map((one): ChosenPair => {
    // A node reaches its own pods whatever the policies say.
    const keepsVerdict = ({ node }: KubePod) =>
      one.sort !== 'node' || (node === one.fromNode) === (one.toNode === one.fromNode)
    const from = successor(one.from, one.fromNode, (pod) => namespacedName(pod) !== one.to)
    const to = successor(one.to, one.toNode, (pod) => namespacedName(pod) !== from.end && keepsVerdict(pod))
    if (from.end === one.from && to.end === one.to) return one
    const sort = isPod(one.from) && isPod(one.to) ? (from.node === to.node ? 'same-node' : 'cross-node') : one.sort
    const moved = { ...one, from: from.end, fromNode: from.node ?? '', to: to.end, toNode: to.node, sort }
    return { ...moved, id: pairId(moved) }
  })
  return uniquePairs(followed)
}

/** Without the attempts from or to a pod that had ended, and the failures of a Service while it changed its pods. */
export function whileRunning(all: readonly Series[], lives: readonly PodLife[], facts: Facts): Series[] {
  const byName = Map.groupBy(lives, ({ pod }) => namespacedName(pod))
  return all.map((series) => {
    // A StatefulSet's next pod has the same name.
    const ends = [series.from, series.to].flatMap((end) => [byName.get(end) ?? []]).filter((own) => own.length > 0)
    const runs = (own: PodLife[], atMs: number, untilMs: number) =>
      own.some((life, at) => !hasEnded(life, untilMs) && (at === 0 || atMs >= (life.readyMs ?? untilMs + 1)))
    const service = serviceCalled(facts, series)
    const everWorked = series.attempts.some(([, , outcome]) => outcome === 'ok')
    const backends = service && everWorked ? lives.filter(({ pod }) => podsBehind([pod], service).length > 0) : []
    const attempts = series.attempts.filter(
      ([atMs, durationMs, outcome]) =>
        ends.every((own) => runs(own, atMs, atMs + durationMs)) &&
        (outcome === 'ok' || !backends.some((life) => isInRollout(life, atMs))),
    )
    return { ...series, attempts }
  })
}
