/** Whether broken paths may still recover by themselves. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { podChanging, podGettingReady } from '../../cluster/pods/starting.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { hopsOf, podsOn } from '../probes/path-ends.ts'
import type { JudgedFlow } from './flows.ts'
import type { Judged } from './judge.ts'

/** Nodes add to their tables every 10 s. */
const latelyMs = 15_000

/** Only its client's next attempt can clear a drop. */
export const nextAttempt = ({ name, droppedMs }: JudgedFlow, untilMs: number): string | undefined =>
  droppedMs !== null && untilMs - droppedMs >= latelyMs ? `the next attempt of ${name} is still to come` : undefined

/** With the pods that are not ready to answer it, and ServiceLB's, which pass it on at a host port. */
const podsNeeded = (path: Judged, now: Facts): KubePod[] => [
  ...podsOn(path, now),
  ...hopsOf(path, now).flatMap(({ service }) => (service ? podsBehind(now.kube.pods, service) : [])),
  ...(path.sort === 'north-south' ? now.kube.pods.filter(({ hostPorts }) => hostPorts.includes(path.port)) : []),
]

/** What is in progress on these paths. undefined: one of them has no such excuse, so the others may be victims of its cause. */
export function inProgressOn(paths: readonly Judged[], before: Facts, now: Facts): string | undefined {
  const wereUnready = new Set(before.kube.pods.flatMap(({ uid, ready }) => (ready ? [] : uid)))
  function on(path: Judged): string | undefined {
    if (path.sort === 'flow') return nextAttempt(path.seen, now.judgedFlows?.untilMs ?? 0)
    const pods = podsNeeded(path, now)
    return podChanging(now, pods) ?? podGettingReady(pods.filter(({ uid }) => !wereUnready.has(uid)))
  }
  return paths[0] && paths.every(on) ? on(paths[0]) : undefined
}
