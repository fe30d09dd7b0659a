/** The addresses by which a policy's ipBlock can name a node today. Pure. */
import { isIP } from 'node:net'
import { freeAddressIn, isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { inFamilyOf, isDualStack } from '../../model/facts/ipv6.ts'
import { backendOf, flannelAddress } from '../flannel/network.ts'

type Node = Facts['kube']['nodes'][number]

export const familiesOf = (facts: Facts): Facts[] =>
  isDualStack(facts.kube) ? [facts, inFamilyOf(facts, { ipv6: true })] : [facts]

/**
 * From which address a node reaches the pods of other nodes. flannel's tunnel has the first address of the node's pod range, and
 * flannel masquerades every other source to that. Source: flannel pkg/trafficmngr/iptables/iptables.go
 */
export function senderAddress(facts: Facts, node: Node): string {
  const own = flannelAddress(node, node.internalIp.includes(':')) ?? node.internalIp
  return backendOf(facts) === 'host-gw' ? own : (node.podCidr?.split('/')[0] ?? own)
}

/** The second address of a node's pod range, which ends in .1 only if the range begins at .0. */
export const gatewayOf = (podCidr: string): string => freeAddressIn(podCidr, [podCidr.replace(/\/.*/, '')]) ?? ''

/** A move may have given the pods another range. An ipBlock that has flannel's ranges still means all pods. */
export function inFlannelRanges(facts: Facts): Facts {
  const ranges = new Map(facts.kube.nodes.map(({ name, podCidr }) => [name, podCidr]))
  const pods = facts.kube.pods.map((pod) => {
    const range = ranges.get(pod.node ?? '')
    if (!range || pod.ip === null || pod.hostNetwork || isInCidr(pod.ip, range)) return pod
    return { ...pod, ip: freeAddressIn(range, [range.replace(/\/.*/, ''), gatewayOf(range)]) }
  })
  return { ...facts, kube: { ...facts.kube, pods } }
}

/** Cilium takes these for the node too, also behind a cloud's NAT. */
export const externalIpsOf = (node: NodeFacts | undefined): string[] =>
  node?.k3s.settings?.['node-external-ip']?.split(',').map((one) => one.trim()) ?? []

/**
 * The endpoints of the Service `kubernetes`, which Cilium's entity `kube-apiserver` stands for.
 * Source: K3s pkg/cli/server/server.go
 */
export const apiServers = ({ kube, nodes }: Pick<Facts, 'kube' | 'nodes'>) =>
  kube.nodes.flatMap(({ name, internalIp, labels }) => {
    const node = nodes[name]
    if (node ? node.unit.role !== 'server' : !('node-role.kubernetes.io/control-plane' in labels)) return []
    const given = [node?.k3s.settings?.['advertise-address'] ?? [], externalIpsOf(node)].flat()
    const address = given.find((one) => isIP(one) === isIP(internalIp)) ?? internalIp
    return { name, address, port: Number(node?.k3s.flags['https-listen-port']?.value || 6443) }
  })

/**
 * The NodePorts and host ports. kube-router judges a connection to one of them by the pod behind it, so a range that has the node
 * says nothing about these.
 */
export const translatedPorts = ({ services, pods }: Facts['kube']): { port: number; protocol: string }[] => [
  ...services.flatMap(({ ports }) =>
    ports.flatMap(({ nodePort, protocol }) => (nodePort ? { port: nodePort, protocol } : [])),
  ),
  ...pods
    .filter(({ hostNetwork }) => !hostNetwork)
    .flatMap(({ containerPorts = [] }) => containerPorts)
    .flatMap(({ hostPort, protocol }) => (hostPort ? { port: hostPort, protocol } : [])),
]
