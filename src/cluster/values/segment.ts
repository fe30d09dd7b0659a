/** Which nodes are in one network segment. Pure. */
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { ipv6PodRange } from '../flannel/network.ts'

/** An address from DHCPv6 is a /128, and only a route says which network it is in. */
const isOnLink = (routes: readonly string[], address: string): boolean =>
  address.includes(':') && routes.some((route) => isInCidr(address, /^(\S+) dev /.exec(route)?.[1] ?? ''))

/** The other nodes that are in none of this node's networks, each as `name (address)`. */
export function nodesBehindGateway(facts: Facts, { name, network }: NodeFacts): string[] {
  const own = network.links
    .filter((link) => !/^(cilium_|lxc|cni|flannel)/.test(link.name))
    .flatMap((link) => link.addresses)
  return facts.kube.nodes
    .filter((other) => other.name !== name)
    .flatMap((other) =>
      [other.internalIp, ...(ipv6PodRange(facts) && other.internalIp6 ? [other.internalIp6] : [])]
        .filter((address) => !own.some((network) => isInCidr(address, network)) && !isOnLink(network.routes, address))
        .map((address) => `${other.name} (${address})`),
    )
}
