/** When each pod started and ended while the cluster was watched. */

import type { KubeApi, KubeObject } from '../../../access/kube/api.ts'
import type { KubePod } from '../../../access/kube/facts.ts'
import { podFacts, pod as podSchema } from '../../../access/kube/objects.ts'
import { changes } from '../../../access/kube/watch.ts'
import { hasEnded as isOver } from '../../../cluster/pods/readiness.ts'
import { flowNameOf, workloadOf } from '../../../cluster/pods/workload.ts'
import type { Clock } from '../../../engine/model.ts'
import { messageOf } from '../watch-time.ts'
import type { Trouble } from './schema.ts'

/** Times are by the operator's clock. null: not yet. */
export interface PodLife {
  /** As it was last seen, with the address that it had. */
  pod: KubePod
  bornMs: number
  readyMs: number | null
  /** It was deleted, or its containers have ended for good. */
  endedMs: number | null
  deletedMs: number | null
  /** These count only what happened while it was watched. */
  hasFailed: boolean
  wasUnready: boolean
  restarts: number
}

/** `notes/backup`, also for the pod of a CronJob. */
export function workloadName(pod: KubePod): string {
  const { kind, name } = workloadOf(pod)
  if (kind === 'Pod' || kind === 'Node') return flowNameOf(pod)
  return `${pod.namespace}/${kind === 'Job' ? name.replace(/-\d+$/, '') : name}`
}

/** Of a pod that is seen for the first time. */
export function lifeOf(pod: KubePod, atMs: number): PodLife {
  const bornMs = Math.min(pod.startedMs ?? atMs, atMs)
  const deletedMs = pod.terminating ? atMs : null
  const endedMs = isOver(pod) ? bornMs : deletedMs
  return {
    pod,
    bornMs,
    readyMs: pod.ready ? bornMs : null,
    endedMs,
    deletedMs,
    hasFailed: false,
    wasUnready: false,
    restarts: 0,
  }
}

export function changed(life: PodLife, pod: KubePod, isDeleted: boolean, atMs: number): PodLife {
  const deletedMs = life.deletedMs ?? (isDeleted || pod.terminating ? atMs : null)
  return {
    pod: { ...life.pod, ...pod, ip: pod.ip ?? life.pod.ip },
    bornMs: life.bornMs,
    readyMs: life.readyMs ?? (pod.ready ? atMs : null),
    endedMs: life.endedMs ?? (isOver(pod) ? atMs : deletedMs),
    deletedMs,
    // A pod that is deleted gets killed, and that is no failure.
    hasFailed: life.hasFailed || (pod.phase === 'Failed' && life.endedMs === null && deletedMs === null),
    wasUnready:
      life.wasUnready || (life.pod.ready && !pod.ready && deletedMs === null && pod.restartPolicy === 'Always'),
    restarts: life.restarts + Math.max(0, pod.restarts - life.pod.restarts),
  }
}

export function troublesOf(lives: readonly PodLife[]): Trouble[] {
  const troubled = lives.filter(({ hasFailed, wasUnready, restarts }) => hasFailed || wasUnready || restarts > 0)
  return [...Map.groupBy(troubled, ({ pod }) => workloadName(pod))].map(([workload, own]) => ({
    workload,
    isJob: own.some(({ pod }) => workloadOf(pod).kind === 'Job'),
    failed: own.filter(({ hasFailed }) => hasFailed).length,
    restarts: own.reduce((sum, { restarts }) => sum + restarts, 0),
    unready: own.filter(({ wasUnready }) => wasUnready).length,
  }))
}

/** The API tells of a change a little late, and kube-proxy needs a moment too. */
const lateMs = 5_000
/** A pod's default time to end, and what it gets to become ready. */
const graceMs = 30_000

export const isStarting = ({ bornMs, readyMs }: PodLife, atMs: number): boolean =>
  atMs >= bornMs - lateMs && atMs <= (readyMs === null ? bornMs + graceMs : readyMs + lateMs)

export const hasEnded = ({ endedMs }: PodLife, atMs: number): boolean => endedMs !== null && atMs >= endedMs - lateMs

export const isLongGone = ({ endedMs }: PodLife, atMs: number): boolean => endedMs !== null && atMs > endedMs + graceMs

/** It does not serve yet, or no longer, and its clients may not know. */
export const isInRollout = (life: PodLife, atMs: number): boolean =>
  isStarting(life, atMs) || (hasEnded(life, atMs) && !isLongGone(life, atMs))

/** The pod that had this address then. An address is given again only when its pod has ended. */
export function podAt(lives: readonly PodLife[], address: string, atMs: number): KubePod | undefined {
  const own = lives.filter(({ pod, bornMs }) => [pod.ip, pod.ip6].includes(address) && bornMs <= atMs + lateMs)
  const rank = ({ endedMs }: PodLife) => (endedMs === null ? Number.MAX_SAFE_INTEGER : endedMs)
  const byEnd = own.toSorted((a, b) => rank(a) - rank(b))
  return (byEnd.find((life) => rank(life) >= atMs) ?? byEnd.at(-1))?.pod
}

export type PodWatch = ReturnType<typeof watchPods>

/** Watches all pods until the signal comes. */
export function watchPods(kube: KubeApi, clock: Clock, signal: AbortSignal) {
  const lives = new Map<string, PodLife>()
  const problems = new Set<string>()
  const followers: ((life: PodLife) => void)[] = []
  const read = (object: KubeObject | null) => {
    const { data } = podSchema.safeParse(object)
    return data && podFacts(data)
  }
  async function watch(): Promise<void> {
    const options = { signal, sleep: clock.sleep.bind(clock), onTrouble: (why: string) => void problems.add(why) }
    for await (const { verb, object, before } of changes(kube, { apiVersion: 'v1', kind: 'Pod' }, options)) {
      const [pod, atMs] = [read(object), clock.nowMs()]
      if (!pod) continue
      const life = changed(lives.get(pod.uid) ?? lifeOf(read(before) ?? pod, atMs), pod, verb === 'deleted', atMs)
      lives.set(pod.uid, life)
      for (const follower of followers) follower(life)
    }
  }
  let failure: { error: unknown } | undefined
  watch().catch((error: unknown) => {
    failure = { error }
  })
  return {
    /** Adds pods that have not changed since the watch began. */
    add(pods: readonly KubePod[]) {
      for (const pod of pods) if (!lives.has(pod.uid)) lives.set(pod.uid, lifeOf(pod, clock.nowMs()))
    },
    lives: () => [...lives.values()],
    /** Calls back with each change from now on. */
    follow: (onChange: (life: PodLife) => void) => void followers.push(onChange),
    /** Why changes may be missing. */
    problems: () => [...problems, ...(failure ? [messageOf(failure.error)] : [])],
  }
}
