/**
 * The addresses by which Cilium's ipBlocks see a pod or a node. A range matches an identity if it has any of its addresses, and no
 * exception has one. Pure.
 *
 * Source: Cilium v1.20.6, pkg/policy/types/selector.go; pkg/endpoint/endpoint.go for pods, which have one identity for both
 * families; pkg/ipcache/metadata.go and daemon/cmd/hostips-sync.go for the one that all addresses of a pod's own node share.
 */
import type { Move } from '../../inventory/move.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { isGlobal, type Link } from '../values/devices.ts'
import { apiServers, externalIpsOf, familiesOf, gatewayOf, senderAddress } from './node-addresses.ts'

/** The other end of a connection, for the pod that a policy selects. */
export type Peer =
  | { role: 'pod' | 'other' | 'calling-node' | 'called-node'; address: string }
  | { role: 'own-node'; address: string; node: string }

export type SeenAs = (peer: Peer) => readonly string[]
type DevicesOf = (node: NodeFacts) => Link[]

/** Their addresses are the node's, and no longer those of other machines. */
export function linksOfHost(node: NodeFacts, devicesOf?: DevicesOf): Link[] {
  const devices = devicesOf?.(node) ?? []
  return node.network.links.filter((link) => link.name === 'lo' || link.kind === 'dummy' || devices.includes(link))
}

/** Those that a pod can call. IPv6's link-local addresses don't leave their link, and IPv4's do. */
export const addressesOf = ({ addresses }: Link): string[] =>
  addresses.map((one) => one.replace(/\/.*/, '')).filter((one) => isGlobal(one) || isInCidr(one, '169.254.0.0/16'))

const isIpv6 = (address: string): boolean => address.includes(':')

/** The addresses of `cilium_host`. A move in place gives it the pods' gateway, and otherwise it gets any of the new range. */
function routersOf({ nodes }: Facts, { name, podCidr, podCidr6 }: Facts['kube']['nodes'][number], move: Move) {
  const running = nodes[name]?.network.links.filter((link) => link.name === 'cilium_host').flatMap(addressesOf) ?? []
  if (running.length > 0) return running
  return move.kind === 'restart'
    ? [move.podCidr]
    : [podCidr, podCidr6].flatMap((range) => (range ? gatewayOf(range) : []))
}

function ownAddresses(facts: Facts, name: string, move: Move, devicesOf?: DevicesOf): string[] {
  const [node, host] = [facts.kube.nodes.find((one) => one.name === name), facts.nodes[name]]
  if (node === undefined) return []
  const all = [
    ...[node.internalIp, node.internalIp6 ?? []].flat(),
    ...externalIpsOf(host),
    ...apiServers(facts).flatMap((one) => (one.name === name ? one.address : [])),
    ...routersOf(facts, node, move),
    ...(host ? linksOfHost(host, devicesOf).flatMap(addressesOf) : []),
  ]
  return all.filter((address) => node.podCidr6 !== undefined || isIpv6(address) === isIpv6(node.internalIp))
}

/** By the address from which each node calls the pods of other nodes on flannel. */
function senders(facts: Facts, move: Move, isNative: boolean): Map<string, string> {
  return new Map(
    familiesOf(facts).flatMap((family) =>
      family.kube.nodes.flatMap((node) => {
        const router = routersOf(facts, node, move).find((one) => isIpv6(one) === isIpv6(node.internalIp))
        const seen = isNative ? node.internalIp : router
        return seen ? [[senderAddress(family, node), seen] as const] : []
      }),
    ),
  )
}

const twinsOf = ({ kube }: Facts): Map<string, string[]> =>
  new Map(
    kube.pods
      .flatMap(({ ip, ip6 }) => (ip && ip6 ? [ip, ip6].map((one) => [one, [ip, ip6]] as const) : []))
      .map(([one, both]) => [one, [...both]]),
  )

/** @param isNative without a tunnel */
export function seenByCilium(facts: Facts, move: Move, isNative: boolean, devicesOf?: DevicesOf): SeenAs {
  // Callers make one for each connection, and most connections need none of these.
  const own = new Map<string, string[]>()
  let sending: Map<string, string> | undefined
  let twins: Map<string, string[]> | undefined
  return (peer) => {
    const { address } = peer
    switch (peer.role) {
      case 'pod':
        twins ??= twinsOf(facts)
        return move.kind === 'restart' ? [move.podCidr] : (twins.get(address) ?? [address])
      case 'own-node':
        return [address, ...own.getOrInsertComputed(peer.node, (name) => ownAddresses(facts, name, move, devicesOf))]
      case 'calling-node':
        sending ??= senders(facts, move, isNative)
        return [sending.get(address) ?? address]
      default:
        return [address]
    }
  }
}
