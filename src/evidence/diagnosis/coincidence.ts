import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Evidence } from '../baseline/evidence.ts'
import { joined, lengthMs, touches } from '../statistics/spans.ts'
import type { Failure } from './watched-pairs.ts'

/** Failures last as long as a sync of kube-router (docs/measurements.md#kube-router-and-new-pods). */
const afterMs = 3_000
/** The clocks of prober and sampler differ a little. */
const slackMs = 500
/** With fewer failures, chance is as good an explanation. */
const fewestFailures = 5

/** Failures, and the events that would explain them. */
export interface FailuresAndEvents {
  failures: readonly Failure[]
  eventsMs: readonly number[]
  /** The longest time between an event and its detection. */
  seenAfterMs: number
}

/**
 * Whether failures happen close to events more often than by chance.
 * @returns the shares of the `failures` and of the `time` watched that are close to an event. Chance alone would make them equal.
 *   `holds` undefined: there are too few failures, or events nearly all the time
 */
export function coincidence(groups: readonly FailuresAndEvents[], watched: Pick<Evidence, 'fromMs' | 'untilMs'>) {
  const watchedMs = Math.max(1, watched.untilMs - watched.fromMs)
  let [all, close, byChance] = [0, 0, 0]
  for (const { failures, eventsMs, seenAfterMs } of groups) {
    const spans = joined(
      eventsMs.map((at) => [at - seenAfterMs - slackMs, at + afterMs] as const),
      watched,
    )
    all += failures.length
    close += failures.filter(({ atMs, durationMs }) => touches(spans, atMs, atMs + durationMs)).length
    byChance += failures.length * (lengthMs(spans) / watchedMs)
  }
  if (all === 0) return { failures: 0, time: 0, holds: undefined }
  const [share, time] = [close / all, byChance / all]
  if (all < fewestFailures || time > 0.85) return { failures: share, time, holds: undefined }
  return { failures: share, time, holds: share >= time * 1.3 && share - time >= 0.1 }
}

/** Changes that make kube-router rewrite its rules: pods created or deleted, endpoints, policies, namespace labels. */
export const reconcileCauses = ({ churn }: Evidence) =>
  churn.filter(({ kind, verb }) => kind !== 'Pod' || verb !== 'modified')

/** Per minute: kube-router's rewrites on the node with the most, and the changes that cause them. */
export function rewriteRates(evidence: Evidence) {
  const minutes = Math.max(1, evidence.untilMs - evidence.fromMs) / 60_000
  const reconciles = Math.max(0, ...evidence.rejects.map(({ reconcilesMs }) => reconcilesMs.length))
  return { reconciles: reconciles / minutes, changes: reconcileCauses(evidence).length / minutes }
}

/** The CronJobs whose pods were created and deleted, the busiest first. `share`: of all such `changes`, 0 to 1. */
export function cronJobShares({ churn, facts }: Evidence) {
  const pods = churn.filter(({ kind, verb }) => kind === 'Pod' && verb !== 'modified')
  const ofCronJobs = pods.filter(({ owner }) => owner?.startsWith('CronJob/'))
  return [...Map.groupBy(ofCronJobs, ({ namespace, owner }) => `${namespace}/${owner?.slice('CronJob/'.length)}`)]
    .map(([name, { length: changes }]) => {
      const schedule = facts.kube.cronJobs.find((job) => namespacedName(job) === name)?.schedule ?? null
      return { name, schedule, changes, share: changes / pods.length }
    })
    .toSorted((a, b) => b.changes - a.changes || (a.name < b.name ? -1 : 1))
}
