import type { ApiObject } from '../context.ts'

/** Label keys that never become part of an identity: Cilium's default label filter, as its agent logs it. */
const ignored = [
  /^io\.kubernetes/,
  /^kubernetes\.io/,
  /^.*beta\.kubernetes\.io/,
  /^k8s\.io/,
  /^pod-template-generation/,
  /^pod-template-hash/,
  /^controller-revision-hash/,
  /^statefulset\.kubernetes\.io\/pod-name/,
  /^batch\.kubernetes\.io\/(controller-uid|job-completion-index)/,
  /^annotation.*/,
  /^etcd_node/,
]

const namespaceKey = 'io.kubernetes.pod.namespace'
const namespaceLabelPrefix = 'io.cilium.k8s.namespace.labels.'
const clusterPrefix = 'io.cilium.k8s.'

/** `key=value` labels of a pod's identity, sorted, without their source prefix `k8s:`. */
export function identityLabels(pod: ApiObject, namespaceLabels: Record<string, string>): Record<string, string> {
  const own = Object.entries(pod.metadata.labels ?? {}).filter(([key]) => !ignored.some((pattern) => pattern.test(key)))
  const labels: [string, string][] = [
    ...own,
    ...Object.entries(namespaceLabels).map(([key, value]): [string, string] => [
      `${namespaceLabelPrefix}${key}`,
      value,
    ]),
    [`${clusterPrefix}policy.cluster`, 'default'],
    [`${clusterPrefix}policy.serviceaccount`, String(pod.spec?.serviceAccountName ?? 'default')],
    [namespaceKey, pod.metadata.namespace ?? 'default'],
  ]
  return Object.fromEntries(labels.sort(([a], [b]) => (a < b ? -1 : 1)))
}

export interface NamedPort {
  name: string
  port: number
  protocol: string
}

/** Identities that Cilium has for what is no pod. */
export const reserved = { host: 1, world: 2, health: 4, init: 5, remoteNode: 6 } as const

/** What the API says of a local pod. `labels` are those of its identity. */
export interface Identified {
  identity: number
  labels: Record<string, string>
  namedPorts: NamedPort[]
  uid: string
  podLabels: Record<string, string>
}

/** What policies know of a pod, wherever in the cluster it runs. */
export interface Peer extends Pick<Identified, 'identity' | 'labels' | 'namedPorts'> {
  namespace: string
  namespaceLabels: Record<string, string>
  address: string
  /** Its node's address. Absent: it runs here. */
  node?: string
}

export function peerOf({ identity, labels, namedPorts }: Omit<Identified, 'uid' | 'podLabels'>, address: string): Peer {
  const ofNamespace = Object.entries(labels).filter(([key]) => key.startsWith(namespaceLabelPrefix))
  const namespaceLabels = Object.fromEntries(
    ofNamespace.map(([key, value]) => [key.slice(namespaceLabelPrefix.length), value]),
  )
  return { identity, labels, namedPorts, namespace: labels[namespaceKey] ?? '', namespaceLabels, address }
}

/** Of a CiliumEndpoint. null: its identity or address is not known yet. */
export function peerFromObject({ status }: ApiObject): Peer | null {
  const address: string | undefined = status?.networking?.addressing?.[0]?.ipv4
  const lines: string[] | undefined = status?.identity?.labels
  if (address === undefined || lines === undefined) return null
  const labels = Object.fromEntries(lines.map((line) => line.replace(/^k8s:/, '').split('=')))
  const known = { identity: status.identity.id, labels, namedPorts: status['named-ports'] ?? [] }
  return { ...peerOf(known, address), node: status.networking.node }
}

export function namedPorts(pod: ApiObject): NamedPort[] {
  const containers: { ports?: { name?: string; containerPort: number; protocol?: string }[] }[] =
    pod.spec?.containers ?? []
  return containers.flatMap(({ ports }) =>
    (ports ?? []).flatMap(({ name, containerPort, protocol }) =>
      name === undefined ? [] : [{ name, port: containerPort, protocol: protocol ?? 'TCP' }],
    ),
  )
}
