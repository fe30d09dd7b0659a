/** What a node's rules do with the connections of pods to its own ports, today and with Cilium. Pure. */
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { flannelBridge } from '../flannel/names.ts'
import { linkWith } from '../host/cluster-device.ts'
import { nodePortsOf } from '../k3s/service-flags.ts'
import { workloadTitle } from '../pods/workload.ts'
import { ciliumDatapath, type Datapath, flannelDatapath, type Listener, type Port } from './datapath.ts'
import { type Firewall, type Refusal, refusalsOf } from './firewall.ts'
import { type Choice, type Passage, toListener, withPods } from './passages.ts'
import { valuesOf } from './rules.ts'
import { addressesIn, type Side, sidesOf } from './sides.ts'

export interface OwnPort {
  protocol: string
  /** 0 for a ping. */
  port: number
  /** Absent: every address of the node. */
  address?: string
  /** Who serves it, if that is known. */
  owner?: string
}

/** The ports that the node itself serves. */
export function ownPorts(facts: Facts, own: NodeFacts): OwnPort[] {
  const { name, network } = own
  const declared = facts.kube.pods
    .filter(({ node, hostNetwork, phase }) => node === name && hostNetwork && phase === 'Running')
    .flatMap((pod) =>
      (pod.containerPorts ?? pod.ports.map((port) => ({ port, protocol: 'TCP' }))).map(({ port, protocol }) => ({
        protocol: protocol.toLowerCase(),
        port,
        owner: workloadTitle(pod),
      })),
    )
  const servedOn =
    (protocol: string) =>
    ({ address, port }: { address: string; port: number }) => ({
      ...declared.find((one) => one.protocol === protocol && one.port === port),
      protocol,
      port,
      ...(address !== '*' && { address }),
    })
  const listening = network.tcpListeners?.map(servedOn('tcp'))
  // No pod calls a tunnel.
  const ofUdp = (network.udpListeners ?? []).filter(
    ({ port }) => !network.links.some(({ vxlanPort }) => vxlanPort === port),
  )
  const called = (facts.flows?.flows ?? []).flatMap(({ client, server, host, protocol, port, answered }) => {
    // The recording takes a node's further address for one of a network.
    const address = server.kind === 'node' ? server.address : host
    if (client.kind !== 'workload' || address === undefined || !linkWith(own, address)) return []
    if (port === null) return answered && protocol === 'icmp' ? { protocol, port: 0, address } : []
    return answered || (protocol === 'udp' && network.udpPorts.includes(port)) ? { protocol, port, address } : []
  })
  const all: OwnPort[] = [
    ...(listening ?? []),
    ...ofUdp.map(servedOn('udp')),
    ...declared.filter(({ protocol }) => protocol !== 'tcp' || listening === undefined),
    ...called,
  ]
  const same = Map.groupBy(all, ({ protocol, port, address }) => `${protocol} ${port} ${address}`)
  // The packets to a NodePort are forwarded, also where a program holds that port.
  const isNodePort = ({ protocol, port }: OwnPort) =>
    facts.kube.services.some(({ ports }) =>
      ports.some((one) => one.nodePort === port && one.protocol.toLowerCase() === protocol),
    )
  return [...same.values()].flatMap((some) => some.slice(0, 1)).filter((one) => !isNodePort(one))
}

export interface OwnNodeRules {
  /** The rule in each chain that will stop a pod of Cilium. */
  refusals(port: OwnPort): Refusal[]
  /** kube-router accepts a pod at every port of its node, ahead of the owner's rules. So may a rule for flannel's bridge. */
  isOpenToday(port: OwnPort): boolean
}

/** @param range Cilium's pod range of one family, and one of `ranges` */
export function ownNodeRules(
  facts: Facts,
  node: NodeFacts,
  firewall: Firewall,
  { range, ranges }: { range: string; ranges: readonly string[] },
): OwnNodeRules {
  const isIpv6 = range.includes(':')
  const known = facts.kube.nodes.find(({ name }) => name === node.name)
  const [usualAddress = node.address, nodeRange] = isIpv6
    ? [known?.internalIp6 ?? '::', known?.podCidr6]
    : [known?.internalIp, known?.podCidr]
  const [source = ''] = addressesIn(nodeRange ?? range)
  const [today, cilium] = [flannelDatapath(facts), ciliumDatapath({}, ranges)]
  const { first, last } = nodePortsOf(facts)
  // A rule that accepts so many packets a second lets a pod in.
  const assumed = firewall.chains
    .flatMap(({ reached }) => reached.filter(({ rule }) => rule.action.kind === 'accept'))
    .flatMap(({ conditions }) => valuesOf(conditions, 'assumed'))
    .filter((text) => /^(--limit|limit rate \d)/.test(text))

  function refusalsWith(datapath: Datapath, { protocol, port, address = usualAddress }: OwnPort): Refusal[] {
    if (address.includes(':') !== isIpv6) return []
    const strangers = { usual: [], within: () => [] }
    const side: Side = { link: '', address, family: isIpv6 ? 'ipv6' : 'ipv4', strangers }
    const passage = withPods(side, ['pods', 'nodes'], today, flannelBridge)
    const seenBy: Passage['seenBy'] = (...given) => {
      const packet = passage.seenBy(...given)
      // kube-router leaves the range of NodePorts to the owner's rules.
      return packet && port >= first && port <= last ? { ...packet, traits: [] } : packet
    }
    const named = protocol === 'icmp' && isIpv6 ? 'ipv6-icmp' : protocol
    return refusalsOf(firewall, { seenBy }, datapath, { source, assumed, protocol: named, port: `${port}` })
  }
  return {
    refusals: (port) => refusalsWith(cilium, port),
    isOpenToday: (port) => refusalsWith(today, port).length === 0,
  }
}

/**
 * Finds the rules that will keep another machine from a port at one address of a node.
 * @param link on which its packets arrive, if not on that of the address
 */
export function refusalsAt(facts: Facts, node: NodeFacts, firewall: Firewall, address: string, link?: string) {
  const side = sidesOf(facts, node, [address]).find((one) => one.address === address)
  const cilium = ciliumDatapath({}, [])
  return ({ protocol, ...port }: OwnPort & Pick<Listener, 'isTunnel'>, choice: Choice): Refusal[] => {
    if (side === undefined || (port.address ?? address) !== address || (protocol !== 'tcp' && protocol !== 'udp'))
      return []
    return refusalsOf(firewall, toListener({ ...side, link: link ?? side.link }, { ...port, protocol }), cilium, choice)
  }
}

/**
 * Finds the rules that will keep the pods of other nodes from a port. Today they arrive with their node's address, and with native
 * routing with their own.
 */
export function routedPodsRefused(facts: Facts, firewall: Firewall, range: string): (port: OwnPort) => Refusal[] {
  const [{ node }, isIpv6] = [firewall, range.includes(':')]
  const nodes = facts.kube.nodes.map((one) => ({
    name: one.name,
    address: isIpv6 ? one.internalIp6 : one.internalIp,
    pods: isIpv6 ? one.podCidr6 : one.podCidr,
  }))
  const refusals = refusalsAt(facts, node, firewall, nodes.find(({ name }) => name === node.name)?.address ?? '')
  const clients = nodes.flatMap(({ name, address, pods }) =>
    name !== node.name && address ? { address, pod: addressesIn(pods && isInCidr(pods, range) ? pods : range)[0] } : [],
  )
  const admitted = (port: OwnPort) => clients.filter(({ address }) => refusals(port, { source: address }).length === 0)
  return (port) => admitted(port).flatMap(({ pod = '' }) => refusals(port, { source: pod }))
}

/** All of them, so that the commands for them are the same on each node. */
export const nodeAddresses = ({ kube }: Facts): string[] => kube.nodes.map(({ internalIp }) => internalIp)

/**
 * The rules that keep another node from a port of Cilium.
 * @param link on which its packets arrive, if not on that of the node's address. No probe can confirm a refusal there, so a node
 *   counts as a member of every set that a rule accepts or spares
 */
export function otherNodesRefused(facts: Facts, firewall: Firewall, port: Port, link?: string): Refusal[] {
  const { node } = firewall
  const own = facts.kube.nodes.find(({ name }) => name === node.name)?.internalIp ?? ''
  const refusals = refusalsAt(facts, node, firewall, own, link)
  const sources = nodeAddresses(facts).filter((source) => source !== own)
  const assumed = (link === undefined ? [] : firewall.chains.flatMap(({ reached }) => reached)).flatMap(({ rule }) =>
    rule.conditions.flatMap(({ field, values, isNegated }) =>
      field === 'assumed' && isNegated === (rule.action.kind === 'drop') ? values : [],
    ),
  )
  return sources.flatMap((source) => refusals(port, { source, assumed }))
}
