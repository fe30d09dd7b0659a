import { yamlText } from '../../base/yaml-text.ts'
import type { Program } from '../images.ts'

export interface Manifest {
  apiVersion: string
  kind: string
  metadata: { name: string; namespace?: string; labels?: Record<string, string> }
  spec?: Record<string, unknown>
}

export interface Port {
  name?: string
  containerPort: number
  hostPort?: number
  protocol: 'TCP' | 'UDP'
}

export interface Container extends Program {
  name: string
  ports?: Port[]
  env?: { name: string; value: string }[]
}

interface PodOptions {
  hostNetwork?: boolean
  /** Names of the nodes that it may run on. */
  nodes?: readonly string[]
  /** Each replica runs on a different node. */
  apart?: true
  /** More keys of its spec. */
  spec?: object
}

type Labels = Record<string, string>
interface Named {
  namespace: string
  name: string
}

/** YAML for `kubectl apply -f -`. */
export const toYaml = (objects: readonly Manifest[]): string => objects.map(yamlText).join('---\n')

export const namespace = (name: string, labels: Labels = {}): Manifest => ({
  apiVersion: 'v1',
  kind: 'Namespace',
  metadata: { name, labels },
})

export const tcp = (port: number, name = 'web'): Port => ({ name, containerPort: port, protocol: 'TCP' })

/** A container that listens on ports, with the name of its app. */
export const server = (name: string, program: Program, ports: Port[] = [tcp(8080)]): Container => ({
  name,
  ...program,
  ports,
})

export function template(labels: Labels, containers: readonly Container[], options: PodOptions): object {
  const { hostNetwork, nodes, apart, spec } = options
  const affinity = {
    ...(nodes === undefined ? {} : { nodeAffinity: onNodes(nodes) }),
    ...(apart === undefined ? {} : { podAntiAffinity: apartFrom(labels) }),
  }
  return {
    metadata: { labels },
    spec: {
      // These pods have nothing to finish. The default is 30 s.
      terminationGracePeriodSeconds: 1,
      ...(hostNetwork && { hostNetwork, dnsPolicy: 'ClusterFirstWithHostNet' }),
      ...(Object.keys(affinity).length === 0 ? {} : { affinity }),
      containers: containers.map((container) => ({ ...container, imagePullPolicy: 'IfNotPresent' })),
      ...spec,
    },
  }
}

const onNodes = (names: readonly string[]) => ({
  requiredDuringSchedulingIgnoredDuringExecution: {
    nodeSelectorTerms: [{ matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: names }] }],
  },
})

const apartFrom = (labels: Labels) => ({
  requiredDuringSchedulingIgnoredDuringExecution: [
    { topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: labels } },
  ],
})

export const toleratingAll = { tolerations: [{ operator: 'Exists' }] }

/** @param replicas of a Deployment. Absent: a DaemonSet */
export const controller = (
  metadata: Manifest['metadata'],
  matchLabels: Labels,
  template: object,
  replicas?: number,
) => ({
  apiVersion: 'apps/v1',
  kind: replicas === undefined ? 'DaemonSet' : 'Deployment',
  metadata,
  spec: { ...(replicas !== undefined && { replicas }), selector: { matchLabels }, template },
})

/** Its label `app` is its name. */
export function deployment(
  { namespace, name, replicas = 1, labels = {} }: Named & { replicas?: number; labels?: Labels },
  containers: readonly Container[],
  options: PodOptions = {},
): Manifest {
  const own = { app: name, ...labels }
  return controller({ name, namespace, labels: own }, { app: name }, template(own, containers, options), replicas)
}

/** A Deployment whose only container has its name, and listens on port 8080. */
export const serving = (named: Parameters<typeof deployment>[0], program: Program, options?: PodOptions): Manifest =>
  deployment(named, [server(named.name, program)], options)

/** Runs on every node, or on the nodes in `options`, with all taints tolerated. */
export function daemonSet(
  { namespace, name, labels = {} }: Named & { labels?: Labels },
  containers: readonly Container[],
  options: PodOptions = {},
): Manifest {
  const own = { app: name, ...labels }
  const pod = template(own, containers, { ...options, spec: toleratingAll })
  return controller({ name, namespace, labels: own }, { app: name }, pod)
}

export function cronJob(
  { namespace, name, schedule }: Named & { schedule: string },
  program: Program,
  ports?: Port[],
  options: PodOptions = {},
): Manifest {
  const container = { name, ...program, ...(ports && { ports }) }
  const pod = template({ app: name }, [container], { ...options, spec: { restartPolicy: 'Never' } })
  return cronJobWith({ name, namespace, labels: { app: name } }, { schedule }, pod)
}

/** Keeps its last successful Job and its last failed one. */
export function cronJobWith(metadata: Manifest['metadata'], timing: object, template: object): Manifest {
  return {
    apiVersion: 'batch/v1',
    kind: 'CronJob',
    metadata,
    spec: {
      ...timing,
      concurrencyPolicy: 'Forbid',
      successfulJobsHistoryLimit: 1,
      failedJobsHistoryLimit: 1,
      jobTemplate: { spec: { backoffLimit: 1, template } },
    },
  }
}

export interface ServicePort {
  name?: string
  port: number
  targetPort: number
  protocol?: 'TCP' | 'UDP'
  nodePort?: number
}

/** Selects pods by their label `app`. By default that is the Service's own name. */
export function service(
  { namespace, name, app = name, headless }: Named & { app?: string; headless?: true },
  ports: readonly ServicePort[],
): Manifest {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name, namespace, labels: { app } },
    spec: {
      type: ports.some((port) => port.nodePort !== undefined) ? 'NodePort' : 'ClusterIP',
      ...(headless === undefined ? {} : { clusterIP: 'None' }),
      selector: { app },
      ports: ports.map((port) => ({ name: 'web', protocol: 'TCP', ...port })),
    },
  }
}

export interface PolicySpec {
  podSelector: Selector
  policyTypes: ('Ingress' | 'Egress')[]
  ingress?: { from?: Peer[]; ports?: PolicyPort[] }[]
  egress?: { to?: Peer[]; ports?: PolicyPort[] }[]
}
export interface Selector {
  matchLabels?: Labels
  matchExpressions?: { key: string; operator: 'In'; values: string[] }[]
}
export interface Peer {
  podSelector?: Selector
  namespaceSelector?: Selector
  ipBlock?: { cidr: string; except?: string[] }
}
export interface PolicyPort {
  port: number | string
  protocol: 'TCP' | 'UDP' | 'SCTP'
}

export const policy = (namespace: string, name: string, spec: PolicySpec): Manifest => ({
  apiVersion: 'networking.k8s.io/v1',
  kind: 'NetworkPolicy',
  metadata: { name, namespace },
  spec: { ...spec },
})

export const app = (name: string): Selector => ({ matchLabels: { app: name } })
export const namespaceCalled = (name: string): Selector => ({ matchLabels: { 'kubernetes.io/metadata.name': name } })
export const tcpPort = (port: number | string): PolicyPort => ({ port, protocol: 'TCP' })
const dnsPorts: PolicyPort[] = [{ port: 53, protocol: 'UDP' }, tcpPort(53)]
/** An egress rule that allows DNS. */
export const toDns = { to: [{ namespaceSelector: namespaceCalled('kube-system') }], ports: dnsPorts }
/** An egress rule that allows the internet, but no pods and nodes. */
export const toInternet = {
  to: [{ ipBlock: { cidr: '0.0.0.0/0', except: ['169.254.169.254/32', '10.0.0.0/8', '192.168.0.0/16'] } }],
  ports: [tcpPort(443)],
}

/** CoreDNS with the labels, names and address that K3s gives it. Empty for a real K3s, which deploys its own. */
export function clusterDns(program: Program | undefined): Manifest[] {
  if (program === undefined) return []
  const labels = { 'k8s-app': 'kube-dns' }
  const ports: Port[] = [
    { name: 'dns', containerPort: 53, protocol: 'UDP' },
    { name: 'dns-tcp', containerPort: 53, protocol: 'TCP' },
  ]
  const spec = {
    priorityClassName: 'system-cluster-critical',
    tolerations: [{ key: 'CriticalAddonsOnly', operator: 'Exists' }],
    containers: [{ name: 'coredns', ...program, imagePullPolicy: 'IfNotPresent', ports }],
  }
  return [
    controller({ name: 'coredns', namespace: 'kube-system', labels }, labels, { metadata: { labels }, spec }, 1),
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'kube-dns', namespace: 'kube-system', labels },
      spec: {
        selector: labels,
        clusterIP: '10.43.0.10',
        clusterIPs: ['10.43.0.10'],
        type: 'ClusterIP',
        ports: ports.map(({ name, protocol }) => ({ name, port: 53, targetPort: 53, protocol })),
      },
    },
  ]
}
