/** The ports at which a node passes clients on to pods. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { linkWith } from '../host/cluster-device.ts'
import { namespacedName } from '../pods/namespaced-name.ts'

export interface ServedPort {
  what: string
  protocol: string
  port: number
  /** null: every address of a node. */
  address: string | null
  /** null: every node. */
  node: string | null
  pods: readonly KubePod[]
  podPort: number
  /** Only to pods of the same node, and with the client's own address. */
  isLocal: boolean
}

export function servedPorts({ kube }: Facts): ServedPort[] {
  const ofServices = kube.services.flatMap((service) => {
    const { addresses = [], localOnly: isLocal = false } = service
    const ports = service.ports.filter(({ nodePort }) => nodePort !== null || addresses.length > 0)
    return ports.flatMap(({ protocol, port, nodePort, targetPort = port }): ServedPort[] => {
      const pods = podsBehind(kube.pods, service)
      const named = pods[0]?.containerPorts?.find(({ name }) => name === targetPort)?.port
      const podPort = typeof targetPort === 'number' ? targetPort : (named ?? port)
      const common = { protocol: protocol.toLowerCase(), node: null, pods, podPort, isLocal }
      const name = namespacedName(service)
      return [
        ...addresses.map((address) => ({ ...common, what: `external address of ${name}`, address, port })),
        ...(nodePort === null ? [] : [{ ...common, what: `NodePort of ${name}`, address: null, port: nodePort }]),
      ]
    })
  })
  const ofPods = kube.pods
    .filter(({ hostNetwork, phase }) => !hostNetwork && phase === 'Running')
    .flatMap((pod) =>
      (pod.containerPorts ?? []).flatMap(({ protocol, port: podPort, hostPort, hostIp = null }): ServedPort[] => {
        if (hostPort === null) return []
        const where = { protocol: protocol.toLowerCase(), port: hostPort, address: hostIp, node: pod.node }
        return [{ ...where, what: `host port in ${pod.namespace}`, pods: [pod], podPort, isLocal: true }]
      }),
    )
  return [...ofServices, ...ofPods]
}

const isOfNode = ({ nodes, kube }: Facts, address: string): boolean =>
  kube.nodes.some(({ internalIp }) => internalIp === address) ||
  Object.values(nodes).some((node) => node.address === address || linkWith(node, address))

/** Those that clients can call at one address of a node. Where ServiceLB has a host port too, its Service comes first. */
export function servedAt(facts: Facts, all: readonly ServedPort[], node: string, own: string): ServedPort[] {
  const isHere = ({ address, node: only }: ServedPort) =>
    address === null ||
    address === own ||
    (only === null && address.includes(':') === own.includes(':') && !isOfNode(facts, address))
  const here = all.filter((one) => (one.node ?? node) === node && isHere(one))
  const bySocket = Map.groupBy(here, ({ address, port, protocol }) => `${address ?? own} ${port} ${protocol}`)
  return [...bySocket.values()].flatMap((same) => same.slice(0, 1))
}

/** The name by which the person accepts that a port opens. One name stands for all nodes and both families. */
export const openingName = (
  facts: Facts,
  { address, port, protocol }: Pick<ServedPort, 'address' | 'port' | 'protocol'>,
): string => `outside -> open:${address === null || isOfNode(facts, address) ? 'nodes' : address}:${port}/${protocol}`
