import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { type Change, changes } from '../../access/kube/watch.ts'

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
  const cronJobs = (await kube.list({ apiVersion: 'batch/v1', kind: 'CronJob' }).catch(note)) ?? []
  const watchKind = async (ref: (typeof kinds)[number]) => {
    const watch = { signal, sleep: clock.sleep.bind(clock), onTrouble: (why: string) => void problems.add(why) }
    for await (const change of changes(kube, ref, watch)) {
      const atMs = clock.nowMs()
      if (!isRelevant(ref.kind, change)) continue
      const { namespace, name } = change.object.metadata
      const owner = ownerOf(change.object, cronJobs)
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

const any = z.unknown().optional()
const labelled = z.object({ labels: any })

/** The parts of an object that matter to kube-router. Parsing drops the others. */
const aspects: Record<Kind, z.ZodType> = {
  Pod: z.object({
    metadata: labelled,
    status: z.object({ phase: any, podIP: any, podIPs: any, hostIP: any }).catch({}),
  }),
  EndpointSlice: z.object({ endpoints: z.array(z.object({ addresses: any, conditions: any })).catch([]), ports: any }),
  NetworkPolicy: z.object({ metadata: labelled.extend({ annotations: any }), spec: any }),
  Namespace: z.object({ metadata: labelled }),
}

/** Whether kube-router reacts to this change. */
const isRelevant = (kind: Kind, { verb, object, before }: Change): boolean =>
  verb !== 'modified' ||
  before === null ||
  !isDeepStrictEqual(aspects[kind].safeParse(object).data, aspects[kind].safeParse(before).data)

const owned = z.object({
  metadata: z.object({ ownerReferences: z.array(z.object({ kind: z.string(), name: z.string() })).nullish() }),
})

/** For the pod of a Job, that is the Job's CronJob. The Job may be deleted already, but its name is its CronJob's, with a minute. */
function ownerOf(object: KubeObject, cronJobs: readonly KubeObject[]): string | null {
  const owner = owned.safeParse(object).data?.metadata.ownerReferences?.[0]
  if (!owner) return null
  const name = owner.kind === 'Job' && /^(.+)-\d{8,}$/.exec(owner.name)?.[1]
  const exists = cronJobs.some(
    ({ metadata }) => metadata.namespace === object.metadata.namespace && metadata.name === name,
  )
  return exists ? `CronJob/${name}` : `${owner.kind}/${owner.name}`
}
