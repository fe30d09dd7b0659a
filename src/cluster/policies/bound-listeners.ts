/** Programs that listen at a further address of a node, which Cilium takes for the node and kube-router does not. Pure. */
import { isIP } from 'node:net'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { mostListeners } from '../host/network.ts'
import type { Link } from '../values/devices.ts'
import { blocksOf, type Port, portFinder } from './ends.ts'
import type { Enforcer } from './enforcers.ts'
import { addressesOf, linksOfHost } from './identities.ts'
import { apiServers, gatewayOf, translatedPorts } from './node-addresses.ts'

export interface BoundListener {
  node: string
  address: string
  port: number
  protocol: 'TCP' | 'UDP'
  /** The node's InternalIP, and a server's address for the API. */
  usual: string[]
  /** The program also listens at one of the `usual` addresses. */
  isShared: boolean
  /** The node's list of listeners is missing or cut off, so a program may listen at this port. */
  guess?: Port
}

/** tailscaled listens at one port that it picks, for other members of its network. Of several, nobody knows which it is. */
function withoutPeerApi({ name }: Link, ports: readonly number[], shared: ReadonlySet<number>): readonly number[] {
  const picked = ports.filter((port) => port >= 32_768 && !shared.has(port))
  return name.startsWith('tailscale') && picked.length === 1 ? ports.filter((port) => port !== picked[0]) : ports
}

export const boundListeners = (facts: Facts, later: Enforcer): BoundListener[] =>
  (['TCP', 'UDP'] as const).flatMap((protocol) => listenersOn(protocol, facts, later))

/** One port for all that the egress policies with ranges can't tell apart. */
function portsToGuess(facts: Facts, protocol: BoundListener['protocol']): Port[] {
  const portsAt = portFinder(facts).at
  const ports = facts.kube.policies
    .filter((policy) => policy.spec.egress.length > 0 && blocksOf(policy).length > 0)
    .flatMap((policy) => portsAt({ kind: 'address', address: '' }, policy))
    .filter((one) => one.protocol === protocol)
  return [...new Map(ports.map((one) => [one.port, one])).values()]
}

function listenersOn(protocol: BoundListener['protocol'], facts: Facts, later: Enforcer): BoundListener[] {
  const { kube, nodes } = facts
  const servers = apiServers(facts)
  let toGuess: Port[] | undefined
  const isOfService = (address: string, port: number) =>
    kube.services.some(
      ({ clusterIp, addresses = [], ports }) =>
        [clusterIp, ...addresses].includes(address) &&
        ports.some((one) => one.port === port && one.protocol === protocol),
    )
  return kube.nodes.flatMap(({ name, internalIp, podCidr }) => {
    const node = nodes[name]
    if (node === undefined) return []
    const translated = translatedPorts({ ...kube, pods: kube.pods.filter((pod) => pod.node === name) })
    const isTranslated = (port: number) => translated.some((one) => one.port === port && one.protocol === protocol)
    const api = servers.filter((one) => one.name === name)
    const isOfFamily = (address: string) => isIP(address) === isIP(internalIp)
    const usual = [internalIp, ...api.map(({ address }) => address)].filter(isOfFamily)
    const listeners = node.network[protocol === 'TCP' ? 'tcpListeners' : 'udpListeners'] ?? []
    const atUsual = listeners.filter(({ address }) => address === '*' || usual.some((one) => isInCidr(address, one)))
    const tried = new Set([...atUsual, ...api].map(({ port }) => port))
    // `ss` may write an IPv4 address as ::ffff:192.0.2.1.
    const portsAt = (address: string) =>
      new Set(listeners.flatMap((one) => (one.address === '*' || isInCidr(one.address, address) ? one.port : [])))
    // NodeLocal DNSCache has a check of its own.
    const links = linksOfHost(node, later.devicesOf).filter((link) => link.name !== 'nodelocaldns')
    const furtherOf = (link: Link) =>
      addressesOf(link).filter((one) => isOfFamily(one) && !usual.includes(one) && !isInCidr(one, podCidr ?? ''))
    const further = links.flatMap((link) =>
      furtherOf(link).flatMap((address) =>
        withoutPeerApi(link, [...portsAt(address)], tried).map((port) => ({ address, port })),
      ),
    )
    // The pods' gateway stays the node's. Every node has it, so only what listens there alone counts.
    const atGateway = listeners.filter(({ address }) => isInCidr(address, podCidr ?? ''))
    const isWhole = node.host.commands.ss !== false && listeners.length < mostListeners
    if (!isWhole) toGuess ??= portsToGuess(facts, protocol)
    // The kubelet and the API listen at the usual address, and no other program would take their ports.
    if (!isWhole && protocol === 'TCP') for (const port of [10_250, ...servers.map((one) => one.port)]) tried.add(port)
    const unlisted = isWhole ? [] : [...links.flatMap(furtherOf), ...(podCidr ? [gatewayOf(podCidr)] : [])]
    const guesses = unlisted.flatMap((address) => {
      const known = portsAt(address)
      return (toGuess ?? []).flatMap((guess) =>
        known.has(guess.port) && !guess.isOther ? [] : { address, port: guess.port, guess },
      )
    })
    return [...further, ...atGateway, ...guesses]
      .filter(({ address, port }) => !isOfService(address, port) && !isTranslated(port))
      .map((one) => ({ ...one, node: name, protocol, usual, isShared: tried.has(one.port) }))
  })
}
