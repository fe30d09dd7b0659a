import type { z } from 'zod'
import { compiled } from '../../base/compiled.ts'
import { FailedError, unlessThrown } from '../../base/errors.ts'
import type { KindRef, KubeApi } from './api.ts'
import { ciliumPolicy, ciliumRulesOf } from './cilium-policy.ts'
import { ciliumCorrection, correctionLabel } from './correction.ts'
import { KubeError, KubeUnreachableError, tolerating } from './errors.ts'
import { type KubeFacts, type KubePod, suspendedAnnotation, suspendedByTest } from './facts.ts'
import { helmChart, readHelmRelease } from './helm-release.ts'
import { managersOf } from './managed-by.ts'
import * as objects from './objects.ts'
import { readProtected } from './protection.ts'

/** The API versions of Flux's kinds, newest first. Each version that the API serves has the same objects. */
const fluxKinds: readonly { kind: string; apiVersions: readonly string[] }[] = [
  {
    kind: 'Kustomization',
    apiVersions: ['kustomize.toolkit.fluxcd.io/v1', 'kustomize.toolkit.fluxcd.io/v1beta2'],
  },
  {
    kind: 'HelmRelease',
    apiVersions: ['helm.toolkit.fluxcd.io/v2', 'helm.toolkit.fluxcd.io/v2beta2', 'helm.toolkit.fluxcd.io/v2beta1'],
  },
]

function parsed<S extends z.ZodType>(schema: S, { kind }: KindRef, object: unknown): z.infer<S> {
  const result = compiled(schema).safeParse(object)
  if (result.success) return result.data
  const issue = result.error.issues[0]
  throw new FailedError(`${kind} ${nameOf(object)}: ${issue?.path.join('.')}: ${issue?.message}`, {
    next: 'migrate cannot parse this object: please report this as a bug',
  })
}

/** `namespace/name`, as far as an invalid object has them. */
function nameOf(object: unknown): string {
  const { namespace, name }: Record<string, unknown> = Object(Object(object).metadata)
  const prefix = typeof namespace === 'string' ? `${namespace}/` : ''
  return `${prefix}${typeof name === 'string' ? name : '(without a name)'}`
}

/** Empty for a kind that the API does not serve. */
export async function listOf<S extends z.ZodType>(api: KubeApi, kind: KindRef, schema: S, namespace?: string) {
  const found = await tolerating(404, () => api.list(kind, namespace === undefined ? {} : { namespace }))
  return (found ?? []).map((object) => parsed(schema, kind, object))
}

/** undefined: the API refuses this path, or its answer has another form. */
export async function rawOf<S extends z.ZodType>(api: KubeApi, path: string, schema: S) {
  const { status, body } = await api.raw(path)
  return status === 200 ? unlessThrown(() => schema.parse(JSON.parse(body))) : undefined
}

async function getOf<S extends z.ZodType>(api: KubeApi, kind: KindRef, name: string, schema: S) {
  const object = await api.get(kind, name, 'kube-system')
  return object === null ? null : parsed(schema, kind, object)
}

/** A pod of kube-system, as the facts have it. null: it does not exist. */
export async function readSystemPod(api: KubeApi, name: string): Promise<KubePod | null> {
  const pod = await getOf(api, { apiVersion: 'v1', kind: 'Pod' }, name, objects.pod)
  return pod && objects.podFacts(pod)
}

/** The pods of a namespace, or of all, as the facts have them. */
export async function readPods(api: KubeApi, namespace?: string): Promise<KubePod[]> {
  return (await listOf(api, { apiVersion: 'v1', kind: 'Pod' }, objects.pod, namespace)).map(objects.podFacts)
}

/** When a node's kubelet last renewed its lease, by its own clock. null: never. */
export async function readHeartbeatMs(api: KubeApi, node: string): Promise<number | null> {
  const kind = { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease' }
  const lease = await api.get(kind, node, 'kube-node-lease')
  return lease && objects.leaseFacts(parsed(objects.lease, kind, lease)).renewMs
}

async function readFlux(api: KubeApi): Promise<KubeFacts['flux']> {
  const found = await Promise.all(
    fluxKinds.map(async ({ kind, apiVersions }) => {
      for (const apiVersion of apiVersions) {
        const items = await listOf(api, { apiVersion, kind }, objects.suspendable)
        if (items.length > 0) return items.map((item) => ({ kind, apiVersion, ...suspension(item) }))
      }
      return []
    }),
  )
  return found.flat()
}

const suspension = ({ metadata, spec }: z.infer<typeof objects.suspendable>) => ({
  namespace: metadata.namespace,
  name: metadata.name,
  suspended: spec?.suspend ?? false,
  ours: metadata.annotations[suspendedAnnotation] !== undefined,
})

/**
 * Cilium's chart with its real values, secrets included. The HelmChart object comes first, because K3s' helm controller makes
 * a release from it.
 */
export async function readChart(api: KubeApi): Promise<KubeFacts['cilium']['chart']> {
  const object = await getOf(api, helmChart, 'cilium', objects.helmChart)
  if (object !== null) {
    const { version, valuesContent } = object.spec
    return { by: 'helm-chart-object', version: version ?? null, values: valuesContent ?? '' }
  }
  const release = await readHelmRelease(api, 'kube-system', 'cilium')
  return release && { by: 'helm', ...release }
}

const ownOrCorrection = ciliumCorrection.or(ciliumPolicy)

async function readCilium(api: KubeApi, listing: Promise<z.infer<typeof objects.pod>[]>): Promise<KubeFacts['cilium']> {
  const [pods, kinds, chart, config, daemonSet, operator, nodes, endpoints, policies, clusterwide] = await Promise.all([
    listing,
    readKinds(api),
    readChart(api),
    getOf(api, { apiVersion: 'v1', kind: 'ConfigMap' }, 'cilium-config', objects.configMap),
    getOf(api, { apiVersion: 'apps/v1', kind: 'DaemonSet' }, 'cilium', objects.daemonSet),
    getOf(api, { apiVersion: 'apps/v1', kind: 'Deployment' }, 'cilium-operator', objects.deployment),
    listOf(api, { apiVersion: 'cilium.io/v2', kind: 'CiliumNode' }, objects.ciliumNode),
    // After the pods, or a new pod could seem to have none.
    listing.then(() => listOf(api, { apiVersion: 'cilium.io/v2', kind: 'CiliumEndpoint' }, objects.ciliumEndpoint)),
    listOf(api, { apiVersion: 'cilium.io/v2', kind: 'CiliumNetworkPolicy' }, ownOrCorrection),
    listOf(api, { apiVersion: 'cilium.io/v2', kind: 'CiliumClusterwideNetworkPolicy' }, ciliumPolicy),
  ])
  const corrections = policies.flatMap((one) => ('metadata' in one ? [] : one))
  const own = policies.filter((one) => 'metadata' in one)
  const rules = [...own, ...clusterwide].flatMap(ciliumRulesOf)
  const agents = pods.filter(
    (pod) => pod.metadata.namespace === 'kube-system' && pod.metadata.labels['k8s-app'] === 'cilium',
  )
  const version = objects.imageVersionOf(daemonSet?.spec)
  const editedKeys = config ? objects.editedKeys(config) : []
  return {
    chart,
    config: config?.data ?? null,
    ...(editedKeys.length > 0 && { editedKeys }),
    daemonSet: daemonSet && {
      desired: daemonSet.status.desiredNumberScheduled,
      ready: daemonSet.status.numberReady,
      updated: daemonSet.status.updatedNumberScheduled,
      generation: daemonSet.metadata.generation,
      observed: daemonSet.status.observedGeneration,
      strategy: daemonSet.spec?.updateStrategy?.type ?? 'RollingUpdate',
      ...(version && { version }),
    },
    agents: agents.flatMap((pod) => {
      const { name, node, ready, startedMs, waiting, restarts } = objects.podFacts(pod)
      const [ended, annotations] = [objects.endedOf(pod), pod.metadata.annotations]
      return node === null ? [] : { name, node, ready, startedMs, waiting, restarts, ended, annotations }
    }),
    operatorReady: operator?.status.readyReplicas ?? 0,
    kinds,
    nodes: nodes.map((node) => ({ name: node.metadata.name, podCidrs: node.spec.ipam.podCIDRs })),
    endpoints: endpoints.map((endpoint) => ({
      namespace: endpoint.metadata.namespace,
      name: endpoint.metadata.name,
      ip: endpoint.status.networking.addressing[0]?.ipv4 ?? endpoint.status.networking.addressing[0]?.ipv6 ?? null,
      state: endpoint.status.state,
    })),
    policies: [...new Set(own.flatMap(({ metadata }) => metadata.namespace ?? []))].sort(),
    ...(rules.length > 0 && { rules }),
    ...(corrections.length > 0 && { corrections }),
  }
}

async function readAll(api: KubeApi): Promise<KubeFacts> {
  const version = await rawOf(api, '/version', objects.version)
  const list = <S extends z.ZodType>(apiVersion: string, kind: string, schema: S) =>
    listOf(api, { apiVersion, kind }, schema)
  const listing = list('v1', 'Pod', objects.pod)
  const [nodes, pods, namespaces, policies, services, cronJobs, leases, flux, cilium, protecting] = await Promise.all([
    list('v1', 'Node', objects.node),
    listing,
    list('v1', 'Namespace', objects.namespace),
    list('networking.k8s.io/v1', 'NetworkPolicy', objects.policy),
    list('v1', 'Service', objects.service),
    list('batch/v1', 'CronJob', objects.cronJob),
    list('coordination.k8s.io/v1', 'Lease', objects.lease),
    readFlux(api),
    readCilium(api, listing),
    readProtected(api),
  ])
  const mayBeOldArgo = pods.some(({ metadata }) => /argo-?cd-/.test(metadata.name))
  return {
    reachable: true,
    error: null,
    version: version?.gitVersion ?? null,
    nodes: nodes.map((node) => {
      const own = leases.find(
        (one) => one.metadata.namespace === 'kube-node-lease' && one.metadata.name === node.metadata.name,
      )
      return objects.nodeFacts(node, own)
    }),
    pods: pods.map(objects.podFacts),
    namespaces: namespaces.map(({ metadata: { name, labels } }) => ({ name, labels })),
    policies: policies.map(({ metadata, spec }) => {
      const { namespace, name, labels, annotations } = metadata
      const [manager] = managersOf({ metadata: { name, labels, annotations } }, mayBeOldArgo)
      const isCorrection = labels[correctionLabel] === 'added'
      return { namespace, name, spec, ...(isCorrection && { isCorrection }), ...(manager && { manager }) }
    }),
    ...(protecting && { protectedPolicies: protecting }),
    services: services.map(objects.serviceFacts),
    cronJobs: cronJobs.map((job) => ({
      ...suspension(job),
      schedule: job.spec.schedule,
      ...(typeof job.spec.startingDeadlineSeconds === 'number' && { hasDeadline: true as const }),
      ...(job.metadata.annotations[suspendedAnnotation] === suspendedByTest ? { byTest: true as const } : {}),
    })),
    flux,
    leases: leases.map(objects.leaseFacts),
    cilium,
  }
}

export const unreachable = (error: string): KubeFacts => ({
  reachable: false,
  error,
  version: null,
  nodes: [],
  pods: [],
  namespaces: [],
  policies: [],
  services: [],
  cronJobs: [],
  flux: [],
  leases: [],
  cilium: {
    chart: null,
    config: null,
    daemonSet: null,
    agents: [],
    operatorReady: 0,
    kinds: [],
    nodes: [],
    endpoints: [],
  },
})

/** From API discovery, because the CustomResourceDefinitions themselves are megabytes. */
async function readKinds(api: KubeApi): Promise<string[]> {
  const read = (version: string) => rawOf(api, `/apis/cilium.io/${version}`, objects.resourceList)
  const served = (await Promise.all(['v2', 'v2alpha1'].map(read))).flatMap((answer) => answer?.resources ?? [])
  return [...new Set(served.map(({ name }) => `${name.split('/')[0]}.cilium.io`))].sort()
}

/**
 * Reads the cluster from its API. If the API is unreachable or answers with an error, as without quorum, the facts say so.
 * @throws FailedError with the object's name when an object has an unknown form
 */
export async function readKube(api: KubeApi): Promise<KubeFacts> {
  try {
    return await readAll(api)
  } catch (error) {
    if (error instanceof KubeUnreachableError || error instanceof KubeError) return unreachable(error.message)
    throw error
  }
}
