import type { Lab } from '../../src/lab/lab.ts'
import { ipv6Of, network } from '../../src/lab/layout.ts'
import type { Pod } from './api.ts'
import { isNewcomer, latecomer, ports, sidesOf } from './workload.ts'

export const multicastGroup = '239.77.0.1'

/** What sockets.py tries. Several with one name are shown as one row. */
export interface Path {
  name: string
  kind: 'connect' | 'held' | 'forbidden' | 'dns' | 'udp' | 'multicast'
  /** A place: `outside`, or the name of a node or a pod. */
  from: string
  address: string
  port: number
  /** The socket is bound to this link. */
  device?: string
  /** The place that joins the multicast group. */
  member?: string
  /** The socket is made in the cgroup of the client's pod, which must last. Only then do Cilium's programs on sockets see it. */
  isInCgroup?: true
}

export interface ServiceAddresses {
  far: string
  several: string
  dns: string
  /** Only in a dual-stack lab. */
  far6: string | undefined
  several6: string | undefined
  /** The one address at which to try the LoadBalancer Service. null: it has none. Absent: it is tried at two nodes. */
  balancer?: string | null
}

export const controlPath = 'control: node to node'
export const followedPath = 'LoadBalancer, published address'
export const newcomerIds = (pod: string) => ({ reaches: `${pod} out`, reached: `${pod} in`, refuses: `${pod} shut` })

/** A Service picks a backend by chance, so one connection that survives shows little. */
const heldThroughSeveral = 9

/**
 * The paths that last, by their ids. A pod that is missing has the place and address '', and its paths fail.
 * @param pods of the workload: the last that ran of each app
 */
export function lastingPaths(lab: Lab, pods: readonly Pod[], services: ServiceAddresses): Record<string, Path> {
  const { here, there } = sidesOf(lab)
  const place = (app: string) => pods.findLast((pod) => pod.app === app)?.name ?? ''
  const at = (app: string) => pods.findLast((pod) => pod.app === app)?.address ?? ''
  const one = (kind: Path['kind'], name: string, from: string, address: string, port = ports.echo): Path => {
    return { kind, name, from, address, port }
  }
  const both = (name: string, from: string, address: string, port = ports.echo, held = 1): Path[] => [
    one('connect', name, from, address, port),
    ...Array.from({ length: held }, () => one('held', name, from, address, port)),
  ]
  const client = place('client')
  const at6 = (app: string) => pods.findLast((pod) => pod.app === app)?.address6 ?? ''
  const overIpv6 = ({ far6 = '', several6 = '' }: ServiceAddresses) => [
    ...both('IPv6: pod to pod, same node', client, at6('near')),
    ...both('IPv6: pod to pod, other node', client, at6('far')),
    ...both('IPv6: node to pod, other node', here.name, at6('door')),
    ...both('IPv6: Service, three backends', client, several6, ports.echo, heldThroughSeveral),
    ...both('IPv6: pod to outside', client, ipv6Of(network.operator)),
    ...both('IPv6: NodePort, other node', 'outside', ipv6Of(here.address), ports.node),
    ...both('IPv6: host port', 'outside', ipv6Of(there.address), ports.host),
    one('udp', 'IPv6: UDP flow, other node', client, at6('far')),
    one('forbidden', 'IPv6: ingress, same node', place('stranger'), at6('near')),
    one('forbidden', 'IPv6: ingress, by a Service', place('stranger'), far6),
    one('forbidden', 'IPv6: egress, other node', place('caged'), at6('door')),
  ]
  const ofNewNode = ({ address }: { address: string }) => [
    ...both('new node: pod to pod', place(latecomer), at('door')),
    ...both('new node: pod from pod', client, at(latecomer)),
    ...both('new node: pod from node', here.name, at(latecomer)),
    ...both('new node: pod to outside', place(latecomer), network.operator),
    one('dns', 'new node: DNS', place(latecomer), services.dns, 53),
    ...both('new node: LoadBalancer', 'outside', address, ports.loadBalancer),
    ...both('new node: NodePort', 'outside', address, ports.node),
    ...both('new node: host port', 'outside', address, ports.host),
    one('forbidden', 'new node: ingress of another node', place(latecomer), at('far')),
    one('forbidden', 'new node: egress of another node', place('caged'), at(latecomer)),
  ]
  function toBalancer({ balancer }: ServiceAddresses): Path[] {
    if (balancer === null) return []
    if (balancer !== undefined) return both(followedPath, 'outside', balancer, ports.loadBalancer)
    return [
      ...both("LoadBalancer, pod's node", 'outside', there.address, ports.loadBalancer),
      ...both('LoadBalancer, other node', 'outside', here.address, ports.loadBalancer),
    ]
  }
  const newNode = lab.nodes.find(({ name }) => pods.some((pod) => pod.app === latecomer && pod.node === name))
  const paths = [
    ...(newNode === undefined ? [] : ofNewNode(newNode)),
    ...(services.far6 === undefined ? [] : overIpv6(services)),
    ...both(controlPath, here.name, there.address),
    ...both('pod to pod, same node', client, at('near')),
    ...both('pod to pod, other node', client, at('far')),
    ...both('node to pod, other node', here.name, at('door')),
    ...both('pod with egress policy to pod', place('caged'), at('near')),
    ...both('Service, one backend', client, services.far),
    ...both('Service, three backends', client, services.several, ports.echo, heldThroughSeveral),
    one('dns', 'DNS', client, services.dns, 53),
    ...both('pod to outside', client, network.operator),
    ...toBalancer(services),
    ...both("NodePort, pod's node", 'outside', there.address, ports.node),
    ...both('NodePort, other node', 'outside', here.address, ports.node),
    ...both('host port', 'outside', there.address, ports.host),
    one('udp', 'UDP flow, other node', client, at('far')),
    ...both('client bound to eth0', client, at('far')).map((path) => ({ ...path, device: 'eth0' })),
    ...both('server bound to eth0', client, at('door'), ports.bound),
    {
      ...one('multicast', 'multicast, same node', place('talker'), multicastGroup, ports.group),
      member: place('listener'),
    },
    ...pods.flatMap(({ app, name }) => (app === 'fill' ? one('udp', 'each pod of a full node', name, at('door')) : [])),
    one('forbidden', 'ingress, same node', place('stranger'), at('near')),
    one('forbidden', 'ingress, other node', place('stranger'), at('far')),
    one('forbidden', 'ingress, by a Service', place('stranger'), services.far),
    one('forbidden', 'egress, other node', place('caged'), at('door')),
  ]
  const alike = Map.groupBy(paths, ({ kind, name }) => `${kind} ${name}`)
  return Object.fromEntries([...alike].flatMap(([id, some]) => some.map((path, count) => [`${id} ${count}`, path])))
}

/** The same paths, with the clients of Services in their cgroups. */
export function inCgroups(paths: Record<string, Path>, { far, several, dns }: ServiceAddresses): Record<string, Path> {
  const inCgroup = (path: Path): Path =>
    [far, several, dns].includes(path.address) ? { ...path, isInCgroup: true } : path
  return Object.fromEntries(Object.entries(paths).map(([id, path]) => [id, inCgroup(path)]))
}

/** Each pod that comes and goes must reach, be reached, and refuse the stranger. If dual-stack, the last two over IPv6. */
export function newcomerPaths(pods: readonly Pod[]): Record<string, Path> {
  const [client, stranger, far] = ['client', 'stranger', 'far'].map((app) => pods.findLast((pod) => pod.app === app))
  const paths = pods
    .filter(({ app }) => isNewcomer(app))
    .flatMap((pod) => {
      const { reaches, reached, refuses } = newcomerIds(pod.name)
      const path = (name: string, kind: Path['kind'], from?: Pod, to?: Pod): [string, Path] => [
        name,
        {
          name,
          kind,
          from: from?.name ?? '',
          address: (to === pod ? to?.address6 : undefined) ?? to?.address ?? '',
          port: ports.echo,
        },
      ]
      return [
        path(reaches, 'connect', pod, far),
        path(reached, 'connect', client, pod),
        path(refuses, 'forbidden', stranger, pod),
      ]
    })
  return Object.fromEntries(paths)
}
