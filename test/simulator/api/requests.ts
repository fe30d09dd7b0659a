import type { KubeObject, Write } from '../../../src/access/kube/api.ts'
import { ciliumKinds } from '../cluster/cilium.ts'
import { balancerKinds, controllerRuns } from '../cluster/load-balancer.ts'
import { due } from '../cluster/schedule.ts'
import {
  type Answer,
  type ApiRequest,
  type ClusterState,
  kubeletLives,
  type NodeState,
  reachesApi,
} from '../cluster/state.ts'
import { deletePod } from '../cluster/workloads.ts'
import { rawAnswer } from './raw.ts'
import { objectsOf } from './views.ts'

const kubeError = (status: number, message: string): Answer => ({ kind: 'kube-error', status, message })

const keyOf = (kind: string, name: string, namespace?: string) => `${kind} ${namespace ?? ''}/${name}`

/** Kinds that the simulated clusters serve besides Cilium's. */
const served = new Set([
  'Node',
  'Pod',
  'Namespace',
  'Service',
  'Secret',
  'ConfigMap',
  'PersistentVolume',
  'NetworkPolicy',
  'CronJob',
  'Event',
  'ServiceAccount',
  'Role',
  'RoleBinding',
  'ClusterRole',
  'ClusterRoleBinding',
  'Lease',
  'DaemonSet',
  'ControllerRevision',
  'Deployment',
  'HelmChart',
  'HelmChartConfig',
  'HelmRelease',
  'CustomResourceDefinition',
  'PodDisruptionBudget',
  'ValidatingWebhookConfiguration',
  'MutatingWebhookConfiguration',
  'ValidatingAdmissionPolicy',
  'ValidatingAdmissionPolicyBinding',
  ...balancerKinds,
])
const isServed = (state: ClusterState, kind: string): boolean =>
  served.has(kind) || state.cilium.kinds.some((one) => ciliumKinds[one] === kind)

/** `a=b`, `a in (b,c)`, with commas between. */
function matches(selector: string, labels: Record<string, string> = {}): boolean {
  const terms = [...selector.matchAll(/([^,\s=]+)\s*(?:=\s*([^,]+)|in\s*\(([^)]*)\))/g)]
  return terms.every(([, key = '', value, among]) => {
    const wanted = value === undefined ? (among ?? '').split(',') : [value]
    return wanted.includes(labels[key] ?? '')
  })
}

/** JSON merge patch (RFC 7386). */
function merged(target: unknown, patch: unknown): unknown {
  if (typeof patch !== 'object' || patch === null || Array.isArray(patch)) return patch
  const base = typeof target === 'object' && target !== null && !Array.isArray(target) ? target : {}
  const result: Record<string, unknown> = { ...base }
  for (const [key, value] of Object.entries(patch)) {
    if (value === null) delete result[key]
    else result[key] = merged(result[key], value)
  }
  return result
}

function remove(state: ClusterState, kind: string, name: string, namespace?: string, isForced = false): void {
  const key = keyOf(kind, name, namespace)
  // The API answers at once, and deletes the kind's objects first.
  if (kind === 'CustomResourceDefinition') {
    due(state, `kind:${name}`, 500, 3_000)
    return
  }
  // The DaemonSet makes another one.
  const ofAgent = kind === 'Pod' ? /^cilium-(\d+)-(.+)$/.exec(name) : null
  if (ofAgent) {
    const [, serial, node = ''] = ofAgent
    const [agent, host] = [state.cilium.agents[node], state.nodes[node]]
    if (`${agent?.serial}` !== serial) return
    if (isForced || (kubeletLives(host) && reachesApi(host))) delete state.cilium.agents[node]
    else agent.terminating = true
    return
  }
  const [, serial, node = ''] = (kind === 'Pod' && /^cilium-envoy-(\d+)-(.+)$/.exec(name)) || []
  if (serial && `${state.cilium.envoys?.[node]?.serial}` === serial) delete state.cilium.envoys[node]
  const pod = kind === 'Pod' && state.pods.find((one) => one.name === name && one.namespace === namespace)
  if (pod) deletePod(state, pod, isForced)
  if (kind === 'DaemonSet' && name === 'cilium') state.cilium.withoutAgents = true
  if (kind === 'Deployment') state.cilium.withoutOperator = true
  if (kind === 'Deployment' && state.cilium.withoutAgents) state.cilium.operatorReady = 0
  const object = state.objects[key]
  if (!object) return
  // A HelmChart is kept by its controller until the release is uninstalled.
  if (kind === 'HelmChart' || hasFinalizers(object)) {
    const deletionTimestamp = object.metadata.deletionTimestamp ?? new Date(state.nowMs).toISOString()
    const own = kind === 'HelmChart' && { finalizers: ['wrangler.cattle.io/on-helm-chart-remove'] }
    const metadata = { ...own, ...object.metadata, deletionTimestamp, deletionGracePeriodSeconds: 0 }
    state.objects[key] = { ...object, metadata }
  } else delete state.objects[key]
}

const hasFinalizers = ({ metadata }: KubeObject): boolean => (metadata.finalizers ?? []).length > 0

/** What is being deleted goes with its last finalizer; a namespace has finalizers of its own besides. */
const isFree = (before: KubeObject, now: KubeObject): boolean =>
  hasFinalizers(before) &&
  !hasFinalizers(now) &&
  now.metadata.deletionTimestamp !== undefined &&
  now.kind !== 'Namespace'

/** The namespace controller removes only its own finalizer. */
function removeIfEmptied(state: ClusterState, name: string): void {
  const key = keyOf('Namespace', name)
  const namespace = state.objects[key] as (KubeObject & { spec?: { finalizers?: string[] } }) | undefined
  if (namespace?.metadata.deletionTimestamp === undefined || hasFinalizers(namespace)) return
  if (namespace.spec?.finalizers?.some((one) => one !== 'kubernetes')) return
  if (Object.values(state.objects).every(({ metadata }) => metadata.namespace !== name)) delete state.objects[key]
}

/** Labels, annotations, and whether pods may come, are all that is changed of nodes here. */
function patchNode(state: ClusterState, name: string, patch: unknown): Answer {
  const node = state.nodes[name]
  if (!node) return kubeError(404, `Node ${name} not found`)
  const object = objectsOf(state, 'Node').find(({ metadata }) => metadata.name === name)
  const { metadata, spec } = merged(object, patch) as KubeObject & { spec?: Partial<NodeState> }
  node.labels = metadata.labels ?? {}
  const {
    'k3s.io/node-args': _,
    'flannel.alpha.coreos.com/backend-type': __,
    ...annotations
  } = metadata.annotations ?? {}
  node.annotations = annotations
  node.unschedulable = spec?.unschedulable ?? false
  node.taints = spec?.taints
  return { kind: 'object', object: objectsOf(state, 'Node').find(({ metadata }) => metadata.name === name) ?? null }
}

/** Admission is not asked about an object that does not exist. */
function isDenied(state: ClusterState, request: ApiRequest): boolean {
  const { denies } = state
  if (denies === undefined || request.verb === 'raw' || request.verb === 'list' || request.verb === 'get') return false
  const { kind } = 'object' in request ? request.object : request
  if (denies === 'Services' ? kind !== 'Service' : denies === 'all but Leases' && kind === 'Lease') return false
  return 'object' in request || objectsOf(state, kind).some(({ metadata }) => metadata.name === request.name)
}

export function dryRequest(write: Write): ApiRequest {
  if (write.verb === 'create') return { ...write, dryRun: true }
  const { kind, name, namespace, patch } = write
  return { verb: 'patch', ...kind, name, patch, ...(namespace !== undefined && { namespace }), dryRun: true }
}

export const changesNothing = (request: ApiRequest): boolean =>
  ['list', 'get', 'raw'].includes(request.verb) || 'dryRun' in request

/** What a request does to the cluster, and what the API says. It must be up: that is looked at before. */
export function serve(state: ClusterState, request: ApiRequest): Answer {
  if ('dryRun' in request) {
    const { dryRun: _, ...real } = request
    const nodes = Object.fromEntries(Object.entries(state.nodes).map(([name, node]) => [name, { ...node }]))
    return serve({ ...state, objects: { ...state.objects }, nodes }, real)
  }
  // A webhook's answer need not name the object.
  if (isDenied(state, request)) return kubeError(403, 'admission webhook "policy.example.org" denied the request')
  switch (request.verb) {
    case 'raw':
      return rawAnswer(state, request.path)
    case 'list': {
      if (!isServed(state, request.kind)) return kubeError(404, 'the server could not find the requested resource')
      const { namespace, labelSelector } = request
      const objects = objectsOf(state, request.kind)
        .filter(({ metadata }) => namespace === undefined || metadata.namespace === namespace)
        .filter(({ metadata }) => labelSelector === undefined || matches(labelSelector, metadata.labels))
      return { kind: 'objects', objects }
    }
    case 'get': {
      const found = objectsOf(state, request.kind).find(
        ({ metadata }) => metadata.name === request.name && metadata.namespace === request.namespace,
      )
      return { kind: 'object', object: found ?? null }
    }
    case 'create': {
      const { kind, metadata } = request.object
      if (!isServed(state, kind)) return kubeError(404, 'the server could not find the requested resource')
      const key = keyOf(kind, metadata.name, metadata.namespace)
      if (state.objects[key]) return kubeError(409, `${kind} ${metadata.name} already exists`)
      state.objects[key] = request.object
      return { kind: 'object', object: request.object }
    }
    case 'patch': {
      if (request.kind === 'Node') return patchNode(state, request.name, request.patch)
      if (request.kind === 'L2Advertisement' && !controllerRuns(state)) return kubeError(500, 'failed calling webhook')
      const key = keyOf(request.kind, request.name, request.namespace)
      const before = state.objects[key]
      if (!before) return kubeError(404, `${request.kind} ${request.name} not found`)
      const object = merged(before, request.patch) as KubeObject
      // The API leaves out what is empty.
      if (Object.keys(object.metadata.annotations ?? {}).length === 0) delete object.metadata.annotations
      if (isFree(before, object)) {
        delete state.objects[key]
        removeIfEmptied(state, request.namespace ?? '')
      } else state.objects[key] = object
      return { kind: 'object', object }
    }
    case 'delete-condition':
      delete state.nodes[request.name]?.ciliumIsUp
      return { kind: 'object', object: null }
    case 'finalize': {
      const key = keyOf('Namespace', request.object.metadata.name)
      if (!state.objects[key]) return kubeError(404, `Namespace ${request.object.metadata.name} not found`)
      delete state.objects[key]
      return { kind: 'object', object: null }
    }
    case 'replace':
      throw new Error('the simulator does not know how to replace an object: nothing here does')
    case 'delete': {
      const there = state.objects[keyOf(request.kind, request.name, request.namespace)]
      if (request.options !== undefined && there !== undefined && there.metadata.uid !== request.options.uid)
        return kubeError(409, `${request.kind} ${request.name} has another uid`)
      remove(state, request.kind, request.name, request.namespace, request.options?.graceSeconds === 0)
      return { kind: 'object', object: null }
    }
  }
}
