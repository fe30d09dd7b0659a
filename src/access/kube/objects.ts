import semver from 'semver'
import { z } from 'zod'
import { listOf } from '../../base/nesting.ts'
import { reportedIp } from '../reported-ip.ts'
import { bandwidthLimit, type KubeFacts, publishedAnnotation } from './facts.ts'
import { orElse, policySpecSchema } from './policy-spec.ts'
import { kindOf, serverOf, volumeSource } from './volume-source.ts'

/**
 * The API's objects, as far as they are used, and the facts made from them. Fields that the API may leave out are optional, and
 * unknown fields are ignored.
 */

const texts = orElse(z.record(z.string(), z.string()), {})
/** The API leaves out empty lists. */
export const list = <T extends z.ZodType>(item: T) => orElse(listOf(item), [])
const count = orElse(z.number(), 0)

const clusterMetadata = z.object({ name: z.string(), labels: texts, annotations: texts })
const metadata = clusterMetadata.extend({ namespace: z.string() })

const conditions = list(z.object({ type: z.string(), status: z.string(), message: z.string().nullish() }))
type Conditions = z.infer<typeof conditions>

export const text = orElse(z.string(), '')
export const containerEnd = z.object({ exitCode: count, reason: text, message: text })
const state = z
  .object({
    waiting: z.object({ reason: text, message: text }).nullish(),
    running: z.object({}).nullish(),
    terminated: containerEnd.nullish(),
  })
  .nullish()
export const containerStatuses = list(z.object({ name: text, restartCount: count, state, lastState: state }))
const containers = list(
  z.object({
    image: z.string().nullish(),
    restartPolicy: z.string().nullish(),
    env: list(z.object({ name: z.string(), value: z.string().nullish() })),
    securityContext: z
      .object({ privileged: z.boolean().nullish(), capabilities: z.object({ add: list(z.string()) }).nullish() })
      .nullish(),
    readinessProbe: z.object({}).nullish(),
    startupProbe: z.object({}).nullish(),
    ports: list(
      z.object({
        name: z.string().nullish(),
        containerPort: z.number(),
        hostPort: z.number().nullish(),
        hostIP: z.string().nullish(),
        protocol: z.string().nullish(),
      }),
    ),
  }),
)

export const suspendable = z.object({ metadata, spec: z.object({ suspend: z.boolean().nullish() }).nullish() })

export const cronJob = suspendable.extend({
  spec: z.object({
    suspend: z.boolean().nullish(),
    schedule: z.string(),
    startingDeadlineSeconds: z.number().nullish(),
  }),
})
export const namespace = z.object({ metadata: clusterMetadata })
export const policy = z.object({ metadata, spec: policySpecSchema })

export const node = z.object({
  metadata: clusterMetadata,
  spec: z.object({
    podCIDR: z.string().nullish(),
    podCIDRs: list(z.string()),
    unschedulable: z.boolean().nullish(),
    taints: list(z.object({ key: z.string(), value: z.string().nullish(), effect: z.string() })),
  }),
  status: z.object({
    conditions,
    addresses: list(z.object({ type: z.string(), address: z.string() })),
    nodeInfo: z.object({
      kubeletVersion: z.string(),
      kernelVersion: z.string().nullish(),
      containerRuntimeVersion: z.string().nullish(),
    }),
    capacity: z.object({ pods: z.string().nullish() }).nullish(),
  }),
})

export const pod = z.object({
  metadata: metadata.extend({
    uid: z.string(),
    deletionTimestamp: z.string().nullish(),
    ownerReferences: list(z.object({ kind: z.string(), name: z.string() })),
  }),
  spec: z.object({
    nodeName: z.string().optional(),
    hostNetwork: z.boolean().nullish(),
    restartPolicy: z.string().nullish(),
    runtimeClassName: z.string().nullish(),
    terminationGracePeriodSeconds: z.number().nullish(),
    securityContext: z.object({ sysctls: list(z.object({ name: z.string() })) }).nullish(),
    containers,
    initContainers: containers,
    volumes: list(volumeSource.extend({ name: z.string() })),
  }),
  status: z.object({
    phase: z.string().nullish(),
    podIP: z.string().nullish(),
    podIPs: list(z.object({ ip: z.string().nullish() })),
    startTime: z.string().nullish(),
    conditions,
    containerStatuses,
    initContainerStatuses: containerStatuses,
  }),
})
type Pod = z.infer<typeof pod>

export const service = z.object({
  metadata,
  spec: z.object({
    type: z.string().nullish(),
    clusterIP: z.string().nullish(),
    clusterIPs: list(z.string()),
    selector: texts,
    externalIPs: list(z.string()),
    sessionAffinity: z.string().nullish(),
    externalTrafficPolicy: z.string().nullish(),
    trafficDistribution: z.string().nullish(),
    publishNotReadyAddresses: z.boolean().nullish(),
    ports: list(
      z.object({
        protocol: z.string().nullish(),
        port: z.number(),
        nodePort: z.number().nullish(),
        targetPort: z.union([z.number(), z.string()]).nullish(),
      }),
    ),
  }),
  status: z
    .object({ loadBalancer: z.object({ ingress: list(z.object({ ip: z.string().nullish() })) }).nullish() })
    .nullish(),
})

export const lease = z.object({
  metadata,
  spec: z.object({ holderIdentity: z.string().nullish(), renewTime: z.string().nullish() }).nullish(),
})

export const helmChart = z.object({
  spec: z.object({ version: z.string().nullish(), valuesContent: z.string().nullish() }),
})
const writer = z.object({
  manager: z.string().nullish(),
  fieldsV1: z.object({ 'f:data': z.record(z.string(), z.unknown()).nullish() }).nullish(),
})
export const configMap = z.object({ metadata: z.object({ managedFields: list(writer) }), data: texts })

/** The keys of a chart's ConfigMap that no installer of charts has written last. */
export function editedKeys({ metadata: { managedFields }, data }: z.infer<typeof configMap>): string[] {
  const writtenBy = (isInstaller: boolean) =>
    new Set(
      managedFields
        .filter(({ manager }) => /^(helm|argocd)/.test(manager ?? '') === isInstaller)
        .flatMap(({ fieldsV1 }) => Object.keys(fieldsV1?.['f:data'] ?? {})),
    )
  const installed = writtenBy(true)
  const edited = writtenBy(false).difference(installed)
  return installed.size === 0 ? [] : Object.keys(data).filter((key) => edited.has(`f:${key}`))
}

const podTemplate = z.object({ spec: z.object({ containers: z.array(z.object({ image: z.string() })) }) })

/** The tag of a DaemonSet's first image, if that is a version. */
export function imageVersionOf(spec: unknown): string | null {
  const [first] = z.object({ template: podTemplate }).safeParse(spec).data?.template.spec.containers ?? []
  return semver.valid(first?.image.split('@')[0]?.split(':').at(-1) ?? null)
}

export const daemonSet = z.object({
  metadata: z.object({ generation: count }),
  spec: z
    .object({ updateStrategy: z.object({ type: z.string().nullish() }).nullish(), template: z.unknown().optional() })
    .nullish(),
  // A new DaemonSet has no status until its controller has seen it.
  status: z
    .object({
      desiredNumberScheduled: count,
      numberReady: count,
      updatedNumberScheduled: count,
      observedGeneration: count,
    })
    .prefault({}),
})
export const deployment = z.object({ status: z.object({ readyReplicas: count }).prefault({}) })
export const ciliumNode = z.object({
  metadata: clusterMetadata,
  spec: z.object({
    ipam: orElse(z.object({ podCIDRs: list(z.string()) }), { podCIDRs: [] }),
  }),
})
export const ciliumEndpoint = z.object({
  metadata,
  status: orElse(
    z.object({
      state: orElse(z.string(), ''),
      networking: orElse(
        z.object({ addressing: list(z.object({ ipv4: z.string().nullish(), ipv6: z.string().nullish() })) }),
        { addressing: [] },
      ),
    }),
    { state: '', networking: { addressing: [] } },
  ),
})

/** An object's name that is safe in API paths and file names. */
export const objectName = z.string().regex(/^(?!\.\.?$)[^/%\\\s\p{Cc}]{1,253}$/u)

export const timeMs = (text: string | null | undefined): number | null => {
  const parsed = text ? Date.parse(text) : Number.NaN
  return Number.isNaN(parsed) ? null : parsed
}

export const isReady = (all: Conditions): boolean => all.some((one) => one.type === 'Ready' && one.status === 'True')

/** Why the first waiting container waits. */
function waitingOf({ status }: Pod): string | null {
  const waiting = [...status.initContainerStatuses, ...status.containerStatuses].find((one) => one.state?.waiting)
    ?.state?.waiting
  if (!waiting) return null
  const all = status.initContainerStatuses
  const done = all.filter(({ state }) => state?.terminated).length
  // On a slow node this takes many minutes, and a wait must see it go on.
  const progress =
    waiting.reason === 'PodInitializing' && done > 0 && `${done} of ${all.length} init containers are done`
  return [waiting.reason, waiting.message || progress].filter(Boolean).join(': ') || 'waiting'
}

const mostReasonChars = 400

/**
 * How the last attempt ended of a container that waits to be started again: the same text whenever the reason is the same.
 * With the reason `Error`, the message is the end of the container's log, which has times in it.
 */
export function endedOf({ status }: Pod): string | null {
  const one = [...status.initContainerStatuses, ...status.containerStatuses].find(
    ({ state, lastState }) => state?.waiting && lastState?.terminated,
  )
  const ended = one?.lastState?.terminated
  if (!one || !ended) return null
  const { reason, exitCode, message } = ended
  const why = reason === 'Error' || !message ? '' : `: ${message.replace(/\b[0-9a-f]{64}\b/g, 'ID')}`
  return `${one.name}: ${reason || 'Error'}, exit code ${exitCode}${why}`.slice(0, mostReasonChars)
}

const restartsOf = ({ status }: Pod): number =>
  [...status.initContainerStatuses, ...status.containerStatuses].reduce((sum, one) => sum + one.restartCount, 0)

/** A count as Kubernetes writes it: 1000 is `1k`. */
function countOf(quantity: string | null | undefined): number | null {
  const [, digits, thousands] = /^(\d{1,6})(k?)$/.exec(quantity ?? '') ?? []
  return digits === undefined ? null : Number(digits) * (thousands === 'k' ? 1000 : 1)
}

const ipv6Among = (addresses: readonly (string | null | undefined)[]): string | undefined =>
  addresses.flatMap((one) => reportedIp(one) ?? []).find((one) => one.includes(':'))

export function nodeFacts(
  one: z.infer<typeof node>,
  own: z.infer<typeof lease> | undefined,
): KubeFacts['nodes'][number] {
  const ready = one.status.conditions.find((condition) => condition.type === 'Ready')
  const runtime = one.status.nodeInfo.containerRuntimeVersion
  const mostPods = countOf(one.status.capacity?.pods)
  const internal = one.status.addresses.filter(({ type }) => type === 'InternalIP').map(({ address }) => address)
  const [internalIp6, podCidr6] = [ipv6Among(internal), one.spec.podCIDRs.slice(1).find((cidr) => cidr.includes(':'))]
  return {
    name: one.metadata.name,
    internalIp: reportedIp(internal[0]) ?? '',
    podCidr: one.spec.podCIDR ?? null,
    ...(podCidr6 && { podCidr6, ...(internalIp6 && { internalIp6 }) }),
    ready: ready?.status === 'True',
    readyMessage: ready?.message ?? '',
    heartbeatMs: timeMs(own?.spec?.renewTime),
    unschedulable: one.spec.unschedulable ?? false,
    taints: one.spec.taints.map(({ key, value, effect }) => `${key}${value ? `=${value}` : ''}:${effect}`),
    labels: one.metadata.labels,
    annotations: one.metadata.annotations,
    etcdVoter: one.status.conditions.find((condition) => condition.type === 'EtcdIsVoter')?.status ?? null,
    kubeletVersion: one.status.nodeInfo.kubeletVersion,
    ...(runtime && { runtime }),
    ...(mostPods === null ? {} : { mostPods }),
  }
}

/** Runtimes of K3s that give a pod the node's kernel. */
const plainRuntime = /^(runc|crun|nvidia.*)$/

function ownNetworkOf({ metadata: { annotations }, spec: { runtimeClassName } }: Pod): string {
  return [
    'k8s.v1.cni.cncf.io/networks' in annotations && 'a second interface',
    Object.keys(annotations).some((key) => /^kubernetes\.io\/(in|e)gress-bandwidth$/.test(key)) && bandwidthLimit,
    runtimeClassName && !plainRuntime.test(runtimeClassName) && `the runtime ${runtimeClassName}`,
  ]
    .filter(Boolean)
    .join(' and ')
}

export const runningContainers = ({ spec }: Pick<Pod, 'spec'>) => [
  ...spec.containers,
  ...spec.initContainers.filter((one) => one.restartPolicy === 'Always'),
]
type Container = Pod['spec']['containers'][number]

const hasNetAdmin = ({ securityContext }: Container): boolean =>
  securityContext?.capabilities?.add.some((one) => /^(CAP_)?(NET_ADMIN|ALL)$/i.test(one)) ?? false

const isGluetun = ({ image }: Container): boolean => /(^|\/)gluetun([:@]|$)/.test(image ?? '')

const vpnInputPortsOf = (pod: Pod): number[] =>
  runningContainers(pod)
    .filter(isGluetun)
    .flatMap(({ env }) => env.findLast(({ name }) => name === 'FIREWALL_INPUT_PORTS')?.value?.split(',') ?? [])
    .flatMap((port) => (/^\s*\d{1,5}\s*$/.test(port) ? Number(port) : []))

/** Not by `privileged` or by an init container that ends: storage drivers and service meshes have those, and route nothing. */
function managesNetworkOf(pod: Pod): 'gluetun' | 'may-route' | undefined {
  const running = runningContainers(pod)
  if (running.some(isGluetun)) return 'gluetun'
  const forwards = pod.spec.securityContext?.sysctls.some(({ name }) => /ipv4.*forward/.test(name))
  return forwards || running.some(hasNetAdmin) ? 'may-route' : undefined
}

/** Only a client has a provider, or networks that its firewall leaves outside the tunnel. */
const vpnClientSetting = /^(VPN_ENABLED|(OPEN)?VPN_(SERVICE_)?PROV(IDER)?|(VPN_)?LAN_NETWORK|LOCAL_NETWORK)$/

function isVpnClient(container: Container): boolean {
  const { env, securityContext } = container
  const isOff = env.some(({ name, value }) => name === 'VPN_ENABLED' && /^(false|no|0)$/i.test(value ?? ''))
  const hasRights = hasNetAdmin(container) || securityContext?.privileged === true
  return hasRights && !isOff && env.some(({ name }) => vpnClientSetting.test(name))
}

export const portFacts = (port: Container['ports'][number]) => ({
  name: port.name ?? null,
  port: port.containerPort,
  protocol: port.protocol ?? 'TCP',
  hostPort: port.hostPort || null,
  ...(port.hostPort && port.hostIP ? { hostIp: port.hostIP } : {}),
})

export function podFacts(one: Pod): KubeFacts['pods'][number] {
  const all = one.spec.containers.flatMap((container) => container.ports)
  const ports = all.filter((port) => (port.protocol ?? 'TCP') === 'TCP')
  const owner = one.metadata.ownerReferences[0]
  const ownNetwork = ownNetworkOf(one)
  const managesNetwork = managesNetworkOf(one)
  const vpnInputPorts = vpnInputPortsOf(one)
  const inlineVolumes = one.spec.volumes.flatMap((volume) => {
    const { server, ...rest } = serverOf(volume)
    return server === undefined ? [] : { name: volume.name, kind: kindOf(volume), server, ...rest }
  })
  const ip6 = ipv6Among(one.status.podIPs.map(({ ip }) => ip))
  return {
    namespace: one.metadata.namespace,
    name: one.metadata.name,
    uid: one.metadata.uid,
    node: one.spec.nodeName ?? null,
    phase: one.status.phase ?? '',
    ip: reportedIp(one.status.podIP),
    ...(ip6 && { ip6 }),
    hostNetwork: one.spec.hostNetwork ?? false,
    ready: isReady(one.status.conditions),
    owner: owner ? `${owner.kind}/${owner.name}` : null,
    restartPolicy: one.spec.restartPolicy ?? 'Always',
    graceSeconds: one.spec.terminationGracePeriodSeconds ?? 30,
    labels: one.metadata.labels,
    ports: ports.map((port) => port.containerPort),
    hostPorts: ports.flatMap((port) => (port.hostPort ? [port.hostPort] : [])),
    containerPorts: all.map(portFacts),
    ...(ownNetwork === '' ? {} : { ownNetwork }),
    ...(managesNetwork && { managesNetwork }),
    ...(inlineVolumes.length > 0 && { inlineVolumes }),
    ...(runningContainers(one).some(isVpnClient) && { vpnClient: true }),
    ...(vpnInputPorts.length > 0 && { vpnInputPorts }),
    ...(one.spec.containers.some((each) => each.readinessProbe || each.startupProbe) && { probed: true }),
    ...(one.metadata.deletionTimestamp ? { terminating: true } : {}),
    waiting: waitingOf(one),
    restarts: restartsOf(one),
    startedMs: timeMs(one.status.startTime),
  }
}

export function serviceFacts({ metadata: { namespace, name, annotations }, spec, status }: z.infer<typeof service>) {
  const balanced = status?.loadBalancer?.ingress ?? []
  const addresses = [...new Set([...spec.externalIPs, ...balanced.flatMap(({ ip }) => reportedIp(ip) ?? [])])]
  const clusterIp6 = ipv6Among(spec.clusterIPs)
  const hints =
    annotations['service.kubernetes.io/topology-aware-hints'] ?? annotations['service.kubernetes.io/topology-mode']
  const distribution = hints?.toLowerCase() === 'auto' ? 'Auto' : spec.trafficDistribution
  return {
    namespace,
    name,
    type: spec.type ?? 'ClusterIP',
    clusterIp: reportedIp(spec.clusterIP),
    ...(clusterIp6 && { clusterIp6 }),
    ports: spec.ports.map(({ protocol, port, nodePort, targetPort }) => ({
      protocol: protocol ?? 'TCP',
      port,
      nodePort: nodePort || null,
      // Absent or 0, as in some headless Services: the Service's own port.
      targetPort: targetPort || port,
    })),
    selector: spec.selector,
    ...(addresses.length > 0 && { addresses }),
    ...(spec.externalIPs.length > 0 && { externalIps: spec.externalIPs }),
    sticky: spec.sessionAffinity === 'ClientIP',
    localOnly: spec.externalTrafficPolicy === 'Local',
    ...(distribution && { distribution }),
    ...(spec.publishNotReadyAddresses && {
      publishesUnready: publishedAnnotation in annotations ? ('ours' as const) : ('theirs' as const),
    }),
  }
}

export const leaseFacts = ({ metadata: { namespace, name }, spec }: z.infer<typeof lease>) => ({
  namespace,
  name,
  holder: spec?.holderIdentity || null,
  renewMs: timeMs(spec?.renewTime),
})

export const version = z.object({ gitVersion: z.string() })
/** What API discovery lists for one group. A subresource is named `name/sub`. */
export const resourceList = z.object({ resources: z.array(z.object({ name: z.string() })) })
