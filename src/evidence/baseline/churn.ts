import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { type Change, changes } from '../../access/kube/watch.ts'
import { nullIfFailed } from '../../base/errors.ts'
import type { Churn } from './evidence.ts'
import { messageOf, pause, type WatchTime } from './watch-time.ts'

const kinds = [
  { apiVersion: 'v1', kind: 'Pod' },
  { apiVersion: 'discovery.k8s.io/v1', kind: 'EndpointSlice' },
  { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy' },
  { apiVersion: 'v1', kind: 'Namespace' },
] as const
type Kind = (typeof kinds)[number]['kind']

interface WatchChurnOptions extends WatchTime {
  onChurn?: (churn: Churn) => void
}

/**
 * Watches the API for changes that make kube-router rewrite its rules, and for changed
 * endpoints. Existing objects are not reported.
 * @returns `problem`: what could not be watched, or only late. null: nothing.
 */
export async function watchChurn(
  kube: KubeApi,
  options: WatchChurnOptions,
): Promise<{ churn: Churn[]; problem: string | null }> {
  const { clock } = options
  const stop = new AbortController()
  const signal = options.signal ? AbortSignal.any([options.signal, stop.signal]) : stop.signal
  const churn: Churn[] = []
  const problems = new Set<string>()
  const note = (error: unknown) => void problems.add(messageOf(error))
  const ownerOf = ownerFinder(kube, (await kube.list({ apiVersion: 'batch/v1', kind: 'CronJob' }).catch(note)) ?? [])
  const watchKind = async (ref: (typeof kinds)[number]) => {
    const watch = { signal, sleep: clock.sleep.bind(clock), onTrouble: (why: string) => void problems.add(why) }
    for await (const change of changes(kube, ref, watch)) {
      const atMs = clock.nowMs()
      if (!isRelevant(ref.kind, change)) continue
      const { namespace, name } = change.object.metadata
      const owner = await ownerOf(change.object)
      const one = { atMs, kind: ref.kind, verb: change.verb, namespace: namespace ?? '', name, owner }
      churn.push(one)
      options.onChurn?.(one)
    }
  }
  const watching = kinds.map((ref) => watchKind(ref).catch(note))
  await pause(clock, options.durationMs, signal)
  stop.abort()
  await Promise.all(watching)
  return {
    churn: churn.toSorted((a, b) => a.atMs - b.atMs),
    problem: problems.size > 0 ? [...problems].join('; ') : null,
  }
}

/** Whether kube-router reacts to this change. */
const isRelevant = (kind: Kind, { verb, object, before }: Change): boolean =>
  verb !== 'modified' || before === null || aspect(kind, object) !== aspect(kind, before)

const podStatus = z.looseObject({
  status: z.looseObject({ phase: z.unknown(), podIPs: z.unknown(), podIP: z.unknown(), hostIP: z.unknown() }).partial(),
})
const slice = z.looseObject({
  endpoints: z
    .array(z.looseObject({ addresses: z.unknown(), conditions: z.unknown() }))
    .nullish()
    .transform((endpoints) => endpoints ?? []),
  ports: z.unknown(),
})

/** The parts of an object that matter to kube-router, as text to compare. */
function aspect(kind: Kind, object: KubeObject): string {
  const { labels } = object.metadata
  if (kind === 'Namespace') return JSON.stringify(labels)
  if (kind === 'NetworkPolicy') return JSON.stringify([labels, object.metadata.annotations, object.spec])
  if (kind === 'Pod') {
    const { phase, podIP, podIPs, hostIP } = podStatus.safeParse(object).data?.status ?? {}
    return JSON.stringify([labels, phase, podIP, podIPs, hostIP])
  }
  const { endpoints, ports } = slice.safeParse(object).data ?? { endpoints: [], ports: null }
  return JSON.stringify([endpoints.map(({ addresses, conditions }) => [addresses, conditions]), ports])
}

const owned = z.object({
  metadata: z.object({ ownerReferences: z.array(z.object({ kind: z.string(), name: z.string() })).nullish() }),
})
const ownerReference = (object: KubeObject) => owned.safeParse(object).data?.metadata.ownerReferences?.[0]

/** Finds an object's owner. For the pod of a Job, that is the Job's CronJob. */
function ownerFinder(kube: KubeApi, cronJobs: readonly KubeObject[]): (object: KubeObject) => Promise<string | null> {
  const jobs = new Map<string, Promise<string | null>>()
  async function cronJobOf(namespace: string, job: string): Promise<string | null> {
    const found = await kube.get({ apiVersion: 'batch/v1', kind: 'Job' }, job, namespace).catch(nullIfFailed)
    const owner = found && ownerReference(found)
    if (owner) return `${owner.kind}/${owner.name}`
    // The Job is already deleted. Its name is its CronJob's, with the minute when it was due.
    const name = /^(.+)-\d{8,}$/.exec(job)?.[1]
    const exists = cronJobs.some(({ metadata }) => metadata.namespace === namespace && metadata.name === name)
    return exists ? `CronJob/${name}` : null
  }
  return async (object) => {
    const owner = ownerReference(object)
    if (!owner) return null
    const own = `${owner.kind}/${owner.name}`
    if (owner.kind !== 'Job') return own
    const namespace = object.metadata.namespace ?? ''
    return (await jobs.getOrInsertComputed(`${namespace}/${owner.name}`, () => cronJobOf(namespace, owner.name))) ?? own
  }
}
