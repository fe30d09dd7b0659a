/** The paths on which UDP is tried, and with which sizes. Pure: docs/reference/probes.md#udp */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind, type Service, targetPortOf } from '../../access/kube/services.ts'
import { backendOf, backends } from '../../cluster/flannel/network.ts'
import { clusterDevice } from '../../cluster/host/cluster-device.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf, isDualStack } from '../../model/facts/ipv6.ts'
import type { Datagrams } from './facts.ts'
import { nextNode } from './node-paths.ts'
import { compareText } from './pick.ts'
import { podOfEachNode, sourcesOf } from './representatives.ts'

export type DatagramPath = Omit<Datagrams, 'address' | 'arrivedBytes'>
type Receiver = Datagrams['receivers'][number]

const smallBytes = 32
/** Of IP and UDP. */
const headerBytes = 28
const moreBytesOfIpv6 = 20
/** For a pod that has no UDP port. */
const discardPort = 9
const mostPorts = 16
/** Every pod behind a port must count, or its server would get our datagrams. */
const mostReceivers = 8

/**
 * With an MTU of 1500, `all` is 32, 1422 (a pod's MTU), 1440, 1472 (a node's) and 4000. `forPorts` lacks those that a node sends in one
 * piece: another node would answer "fragmentation needed", and the sender would lower its MTU for that node, and so for the
 * tunnel, for ten minutes.
 */
function sizesOf(facts: Facts): { all: number[]; forPorts: number[] } {
  const mtus = Object.keys(facts.nodes).map((name) => clusterDevice(facts, name)?.mtu ?? 1500)
  const whole = Math.min(...mtus) - headerBytes
  const ofPods = whole - backends[backendOf(facts)].overheadBytes
  const fragmented = Math.min(Math.max(4000, ...mtus.map((mtu) => mtu + 1000)), 65_000)
  return {
    all: [...new Set([smallBytes, ofPods, whole - 32, whole, fragmented])].filter((bytes) => bytes <= fragmented),
    forPorts: [smallBytes, fragmented],
  }
}

const receiverOf = (pod: KubePod, port: number): Receiver => ({ pod: namespacedName(pod), node: pod.node ?? '', port })
const udpPortsOf = ({ containerPorts = [] }: KubePod) => containerPorts.filter(({ protocol }) => protocol === 'UDP')
const sourceId = (from: string, fromNode: string): string => (from.startsWith('node:') ? from : `pod on ${fromNode}`)

function direct(facts: Facts, pods: readonly KubePod[]): DatagramPath[] {
  const names = Object.keys(facts.nodes)
  const destinations = podOfEachNode(facts, pods, 'Ingress')
  const others = pods.filter((pod) => destinations.get(pod.node ?? '') !== pod)
  const sources = new Map([...destinations, ...podOfEachNode(facts, others, 'Egress')])
  const sentBytes = sizesOf(facts).all
  return names.flatMap((fromNode) =>
    [...new Set([fromNode, nextNode(names, fromNode)])].flatMap((toNode) => {
      const [source, pod] = [sources.get(fromNode), destinations.get(toNode)]
      if (!pod) return []
      const [to, port] = [namespacedName(pod), udpPortsOf(pod)[0]?.port ?? discardPort]
      const path = (kind: Datagrams['kind'], from: string): DatagramPath => ({
        id: `${sourceId(from, fromNode)} > pod on ${toNode}`,
        kind,
        from,
        fromNode,
        to,
        what: to,
        port,
        receivers: [receiverOf(pod, port)],
        sentBytes,
      })
      const fromPod = source && source !== pod ? [path('pod-to-pod', namespacedName(source))] : []
      return [path('node-to-pod', `node:${fromNode}`), ...fromPod]
    }),
  )
}

/** Empty unless all of them can count. */
function receiversOf(
  service: Service,
  port: Service['ports'][number],
  facts: Facts,
  pods: readonly KubePod[],
): Receiver[] {
  const behind = podsBehind(facts.kube.pods, service).filter(({ phase }) => phase === 'Running')
  if (behind.length > mostReceivers || !behind.every((pod) => pods.includes(pod))) return []
  if (!behind.some(({ ready }) => ready)) return []
  return behind.map((pod) => receiverOf(pod, targetPortOf(pod, port) ?? 0))
}

type Port = Pick<DatagramPath, 'kind' | 'to' | 'what' | 'port' | 'receivers'>

/** The UDP ports of Services and pods. Those for clients outside come first. */
function portsOf(facts: Facts, pods: readonly KubePod[]): Port[] {
  const ofServices = facts.kube.services.flatMap((service) =>
    service.ports
      .filter(({ protocol }) => protocol === 'UDP')
      .flatMap((served): Port[] => {
        const receivers = receiversOf(service, served, facts, pods)
        const node = receivers[0]?.node
        const at = (kind: Port['kind'], place: string | null | undefined, what: string, port: number | null) =>
          node && place && port
            ? [{ kind, to: `${kind}:${place}`, what: `${what} of ${namespacedName(service)}`, port, receivers }]
            : []
        const hasClusterIp = service.clusterIp && service.clusterIp !== 'None'
        return [
          ...at('service', hasClusterIp ? namespacedName(service) : null, 'ClusterIP', served.port),
          ...at('node-port', node, 'NodePort', served.nodePort),
          ...at('load-balancer', service.addresses?.[0], 'external address', served.port),
        ]
      }),
  )
  // ServiceLB's pods only pass packets on.
  const ofPods = pods
    .filter((pod) => !isOfServiceLb(pod))
    .flatMap((pod) =>
      udpPortsOf(pod).flatMap(({ port, hostPort }): Port[] => {
        const [to, what] = [`host-port:${pod.node}`, `host port of ${namespacedName(pod)}`]
        return hostPort === null
          ? []
          : [{ kind: 'host-port', to, what, port: hostPort, receivers: [receiverOf(pod, port)] }]
      }),
    )
  const rank = ({ kind, port, what }: Port) => `${kind === 'service'} ${port} ${what}`
  return [...ofServices, ...ofPods].toSorted((a, b) => compareText(rank(a), rank(b))).slice(0, mostPorts)
}

/** Each from the node after its pod's: a ClusterIP from a pod there, and the others from the node itself. */
function throughPorts(facts: Facts, pods: readonly KubePod[]): DatagramPath[] {
  const sizes = sizesOf(facts)
  return portsOf(facts, pods).flatMap((port) => {
    const fromNode = nextNode(Object.keys(facts.nodes), port.receivers[0]?.node ?? '')
    const id = `${port.kind} ${port.kind === 'host-port' ? port.to : port.what} ${port.port}`
    if (port.kind !== 'service') return [{ ...port, id, from: `node:${fromNode}`, fromNode, sentBytes: sizes.forPorts }]
    const clients = pods.filter((pod) => !port.receivers.some((one) => one.pod === namespacedName(pod)))
    const source = podOfEachNode(facts, clients, 'Egress').get(fromNode)
    return source ? [{ ...port, id, from: namespacedName(source), fromNode, sentBytes: sizes.all }] : []
  })
}

function pathsOf(facts: Facts): DatagramPath[] {
  // In gVisor or Kata, the node's kernel does not deliver the pod's packets.
  const pods = sourcesOf(facts).filter(({ ownNetwork }) => ownNetwork === undefined)
  return [...direct(facts, pods), ...throughPorts(facts, pods)]
}

/** The paths to pods and dual-stack Services again. A node's ports get only the small size, because no router fragments IPv6. */
function pathsOverIpv6(both: Facts): DatagramPath[] {
  const { kube } = inFamilyOf(both, { ipv6: true })
  const services = kube.services.flatMap((one) => (one.clusterIp ? [{ ...one, addresses: [] }] : []))
  return pathsOf({ ...both, kube: { ...kube, services } }).map((path) => {
    const large = path.kind.endsWith('-port') ? [] : path.sentBytes.slice(1)
    const sentBytes = [smallBytes, ...large.map((bytes) => bytes - moreBytesOfIpv6)]
    return { ...path, id: `${path.id} over IPv6`, ipv6: true, sentBytes }
  })
}

/** The same facts give the same paths. */
export const chooseDatagrams = (facts: Facts): DatagramPath[] => [
  ...pathsOf(facts),
  ...(isDualStack(facts.kube) ? pathsOverIpv6(facts) : []),
]
