import { z } from 'zod'
import { type KubeApi, objectPath } from '../../../access/kube/api.ts'
import { KubeError } from '../../../access/kube/errors.ts'
import { containerStatuses, list, objectName, text, timeMs } from '../../../access/kube/objects.ts'
import { listOf } from '../../../access/kube/read.ts'
import { FailedError } from '../../../base/errors.ts'
import type { Remaining, StuckFacts, StuckNamespace, StuckPod } from './facts.ts'

const conditionsSchema = list(z.object({ type: z.string(), status: z.string(), reason: text, message: text }))

/**
 * Reads the pods and namespaces that may be stuck. In a healthy cluster that is two requests. If the API does not
 * answer, or not as expected, this does not throw: the facts have the error.
 */
export async function readStuck(api: KubeApi): Promise<StuckFacts> {
  try {
    const [pods, namespaces] = await Promise.all([readPods(api), readNamespaces(api)])
    return { error: null, pods, namespaces, silentApis: namespaces.length > 0 ? await readSilentApis(api) : [] }
  } catch (error) {
    if (!(error instanceof FailedError)) throw error
    return { error: error.message, pods: [], namespaces: [], silentApis: [] }
  }
}

/** The reason that a kubelet gives after a restart to containers that it cannot find. */
const lostReason = 'ContainerStatusUnknown'

const podSchema = z.object({
  metadata: z.object({
    namespace: objectName,
    name: objectName,
    uid: z.string(),
    creationTimestamp: z.string().nullish(),
    deletionTimestamp: z.string().nullish(),
    deletionGracePeriodSeconds: z.number().nullish(),
    annotations: z.record(z.string(), z.string()).nullish(),
    finalizers: list(z.string()),
    ownerReferences: list(z.object({ kind: z.string(), name: z.string(), controller: z.boolean().nullish() })),
  }),
  spec: z.object({ nodeName: z.string().nullish() }),
  status: z.object({
    phase: text,
    reason: z.string().nullish(),
    message: z.string().nullish(),
    startTime: z.string().nullish(),
    conditions: conditionsSchema,
    initContainerStatuses: containerStatuses,
    containerStatuses,
  }),
})

function podOf({ metadata, spec, status }: z.infer<typeof podSchema>): StuckPod {
  const containers = [...status.initContainerStatuses, ...status.containerStatuses]
  const states = containers.flatMap(({ state, lastState }) => [state, lastState])
  const waiting = containers.find(({ state }) => state?.waiting)?.state?.waiting
  const owner = metadata.ownerReferences.find(({ controller }) => controller) ?? metadata.ownerReferences[0]
  return {
    namespace: metadata.namespace,
    name: metadata.name,
    uid: metadata.uid,
    node: spec.nodeName || null,
    phase: status.phase,
    reason: status.reason || (states.some((state) => state?.terminated?.reason === lostReason) ? lostReason : null),
    message: status.message || null,
    dueMs: timeMs(metadata.deletionTimestamp),
    graceSeconds: metadata.deletionTimestamp ? (metadata.deletionGracePeriodSeconds ?? 0) : null,
    sinceMs: timeMs(status.startTime) ?? timeMs(metadata.creationTimestamp) ?? 0,
    begun: states.some((state) => state?.running || state?.terminated),
    waiting: waiting ? [waiting.reason, waiting.message].filter((one) => one).join(': ') || 'waiting' : null,
    conditions: status.conditions.filter((one) => one.status !== 'True'),
    owner: owner ? `${owner.kind}/${owner.name}` : null,
    isStatic: owner?.kind === 'Node' || metadata.annotations?.['kubernetes.io/config.mirror'] !== undefined,
    finalizers: metadata.finalizers,
    lastEvent: null,
  }
}

/** Failed pods of a Job are not stuck: the Job counts them, and deletes them with itself. */
const mayBeStuck = ({ dueMs, phase, reason, node, begun, owner }: StuckPod): boolean =>
  dueMs !== null ||
  phase === 'Unknown' ||
  reason === 'NodeLost' ||
  (phase === 'Failed' && !owner?.startsWith('Job/')) ||
  (phase === 'Pending' && node !== null && !begun)

const eventSchema = z.object({
  involvedObject: z.object({ uid: z.string().nullish() }),
  reason: text,
  message: text,
  lastTimestamp: z.string().nullish(),
  eventTime: z.string().nullish(),
  metadata: z.object({ creationTimestamp: z.string().nullish() }),
})

/** The newest event of each pod, by namespace and uid: anyone can write events in their own namespace about any uid. */
async function lastEvents(api: KubeApi, namespaces: readonly string[]): Promise<Map<string, StuckPod['lastEvent']>> {
  const kind = { apiVersion: 'v1', kind: 'Event' }
  const found = await Promise.all(
    namespaces.map(async (namespace) =>
      (await listOf(api, kind, eventSchema, namespace)).map((event) => ({ ...event, namespace })),
    ),
  )
  const last = new Map<string, StuckPod['lastEvent']>()
  for (const { namespace, involvedObject, reason, message, lastTimestamp, eventTime, metadata } of found.flat()) {
    const pod = `${namespace} ${involvedObject.uid}`
    const atMs = timeMs(lastTimestamp) ?? timeMs(eventTime) ?? timeMs(metadata.creationTimestamp)
    if ((last.get(pod)?.atMs ?? -1) < (atMs ?? 0)) last.set(pod, { reason, message, atMs })
  }
  return last
}

async function readPods(api: KubeApi): Promise<StuckPod[]> {
  const pods = (await listOf(api, { apiVersion: 'v1', kind: 'Pod' }, podSchema)).map(podOf).filter(mayBeStuck)
  const events = await lastEvents(api, [...new Set(pods.map(({ namespace }) => namespace))])
  return pods.map((pod) => ({ ...pod, lastEvent: events.get(`${pod.namespace} ${pod.uid}`) ?? null }))
}

const metadataSchema = z.object({
  name: objectName,
  uid: z.string(),
  deletionTimestamp: z.string().nullish(),
  finalizers: list(z.string()),
})
const namespaceSchema = z.object({
  metadata: metadataSchema,
  spec: z.object({ finalizers: list(z.string()) }).nullish(),
  status: z.object({ conditions: conditionsSchema }).nullish(),
})

async function readNamespaces(api: KubeApi): Promise<StuckNamespace[]> {
  const all = await listOf(api, { apiVersion: 'v1', kind: 'Namespace' }, namespaceSchema)
  const going = all.flatMap(({ metadata: { name, uid, deletionTimestamp, finalizers }, spec, status }) => {
    const dueMs = timeMs(deletionTimestamp)
    const conditions = (status?.conditions ?? []).filter((one) => one.status === 'True')
    return dueMs === null ? [] : [{ name, uid, dueMs, finalizers, specFinalizers: spec?.finalizers ?? [], conditions }]
  })
  if (going.length === 0) return []
  const discovery = await discover(api)
  return await Promise.all(
    going.map(async (namespace) => ({ ...namespace, ...(await readRemaining(api, discovery, namespace.name)) })),
  )
}

const apiServiceSchema = z.object({
  metadata: z.object({ name: objectName }),
  spec: z.object({ service: z.unknown().optional() }),
  status: z.object({ conditions: conditionsSchema }).nullish(),
})

async function readSilentApis(api: KubeApi): Promise<StuckFacts['silentApis']> {
  const kind = { apiVersion: 'apiregistration.k8s.io/v1', kind: 'APIService' }
  const services = await listOf(api, kind, apiServiceSchema)
  return services.flatMap(({ metadata: { name }, spec, status }) => {
    const available = status?.conditions.find(({ type }) => type === 'Available')
    if (!spec.service || available?.status === 'True') return []
    return [{ name, message: available?.message ?? 'no status' }]
  })
}

/** The name of a resource. It becomes part of a path. */
const pathName = z.string().regex(/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/)

const groupsSchema = z.object({
  groups: list(
    z.object({ preferredVersion: z.object({ groupVersion: z.string().regex(/^[a-z0-9.-]+\/[a-z0-9]+$/) }) }),
  ),
})
const resourcesSchema = z.object({
  resources: list(z.object({ name: z.string(), kind: z.string(), namespaced: z.boolean(), verbs: list(z.string()) })),
})
const objectsSchema = z.object({ items: list(z.object({ metadata: metadataSchema })) })

/** @throws KubeError, also when the answer has an unknown format */
async function getJson<S extends z.ZodType>(api: KubeApi, path: string, schema: S): Promise<z.infer<S>> {
  const { status, body } = await api.raw(path)
  if (status !== 200) throw new KubeError(status, `HTTP ${status}`)
  try {
    return schema.parse(JSON.parse(body))
  } catch {
    throw new KubeError(status, 'the answer has an unknown format')
  }
}

type Resource = Pick<Remaining, 'apiVersion' | 'kind' | 'plural'>

/** Resources that can be in a namespace and can be deleted, each in the version that its group prefers. */
interface Discovery {
  resources: Resource[]
  unread: StuckNamespace['unread']
}

/** For `catch`: names in `unread` what the API has refused to list. */
const noteIn = (unread: Discovery['unread'], what: string) => (error: unknown) => {
  if (!(error instanceof KubeError)) throw error
  unread.push({ what, why: error.message })
}

/**
 * Asks the API which resources it has, as the namespace controller does. Groups that do not answer are named in
 * `unread`.
 * @throws KubeError, KubeUnreachableError when the API does not list its groups
 */
async function discover(api: KubeApi): Promise<Discovery> {
  const { groups } = await getJson(api, '/apis', groupsSchema)
  const versions = ['v1', ...groups.map(({ preferredVersion }) => preferredVersion.groupVersion)]
  const unread: Discovery['unread'] = []
  const found = await Promise.all(
    versions.map(async (apiVersion): Promise<Resource[]> => {
      const path = apiVersion === 'v1' ? '/api/v1' : `/apis/${apiVersion}`
      const listed = await getJson(api, path, resourcesSchema).catch(noteIn(unread, apiVersion))
      return (listed?.resources ?? [])
        .filter(({ name, namespaced, verbs }) => namespaced && pathName.safeParse(name).success && canBeDeleted(verbs))
        .map(({ name, kind }) => ({ apiVersion, kind, plural: name }))
    }),
  )
  return { resources: found.flat(), unread }
}

const canBeDeleted = (verbs: readonly string[]) => verbs.includes('list') && verbs.includes('delete')

/**
 * All objects in a namespace, each once, even if several groups have it. Events are left out: nothing waits for them.
 */
async function readRemaining(
  api: KubeApi,
  { resources, unread: undiscovered }: Discovery,
  namespace: string,
): Promise<Pick<StuckNamespace, 'remaining' | 'unread'>> {
  const unread = [...undiscovered]
  const found = await Promise.all(
    resources
      .filter(({ kind }) => kind !== 'Event')
      .map(async (resource): Promise<Remaining[]> => {
        const ifRefused = noteIn(unread, `${resource.plural} of ${resource.apiVersion}`)
        const listed = await getJson(api, objectPath({ ...resource, namespace }), objectsSchema).catch(ifRefused)
        return (listed?.items ?? []).map(({ metadata: { name, uid, deletionTimestamp, finalizers } }) => ({
          ...resource,
          namespace,
          name,
          uid,
          dueMs: timeMs(deletionTimestamp),
          finalizers,
        }))
      }),
  )
  const byUid = new Map(found.flat().map((object) => [object.uid, object]))
  return { remaining: [...byUid.values()], unread }
}
