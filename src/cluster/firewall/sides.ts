/** Where strangers reach a node, and addresses that stand for them. Nothing is ever sent to these. Pure. */
import ipaddr from 'ipaddr.js'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { hasDefaultRoute, isGlobal } from '../values/devices.ts'

/** The values that one field of a packet can have. */
export interface Freedom {
  usual: readonly string[]
  /** Some that lie in what a rule names. */
  within(named: string): string[]
}

/** One address of a node, on an interface that is not of pods. */
export interface Side {
  link: string
  address: string
  family: 'ipv4' | 'ipv6'
  strangers: Freedom
}

/** The last address but one of a range, which few rules treat specially, and the first. */
export function addressesIn(range: string): string[] {
  if (!ipaddr.isValidCIDR(range)) return ipaddr.isValid(range) ? [range] : []
  const kind = range.includes(':') ? ipaddr.IPv6 : ipaddr.IPv4
  const last = kind.broadcastAddressFromCIDR(range).toByteArray()
  const late = ipaddr.fromByteArray(last.with(-1, (last.at(-1) ?? 0) & 0xfe))
  return [late, kind.networkAddressFromCIDR(range)].map(String).filter((one) => isInCidr(one, range))
}

/** Not of the ranges for documentation, which lists of bogons drop. */
const faraway = { ipv4: '11.22.33.44', ipv6: '2a0f:1122::3344' }
const notRouted = ['127.0.0.0/8', '224.0.0.0/3', '::/64', 'fe80::/10', 'ff00::/8']
const inner = /^(lo$|cni0$|flannel|cilium|lxc(?!br)|veth|kube-|nodelocaldns)/
const ofContainers = /^(docker|br-[0-9a-f]{12}$|lxcbr)/

/** The sides at which a node serves its ports. Cilium leaves out the bridges of Docker and LXC. */
export const sidesOf = (facts: Facts, node: NodeFacts, podRanges: readonly string[]): Side[] =>
  routedSidesOf(facts, node, podRanges).filter(({ link }) => !ofContainers.test(link))

/**
 * The sides to which a node forwards its pods' packets.
 * @param podRanges before and after. Without an IPv6 range, Cilium leaves IPv6 alone
 */
export function routedSidesOf({ kube }: Facts, node: NodeFacts, podRanges: readonly string[]): Side[] {
  const { links } = node.network
  const ofNodes = new Set(kube.nodes.flatMap(({ internalIp, internalIp6 }) => [internalIp, internalIp6]))
  return links
    .filter(({ name, up }) => up && !inner.test(name))
    .flatMap((link) => {
      const elsewhere = links.filter((other) => other !== link).flatMap(({ addresses }) => addresses)
      const taken = [
        ...notRouted,
        ...podRanges,
        ...elsewhere.filter((range) => !link.addresses.some((own) => isInCidr(own, range))),
      ]
      // Behind a bridge of virtual machines, say, there are only neighbours.
      const isLocal = link.kind === 'bridge' && !hasDefaultRoute(node, link)
      return link.addresses.filter(isGlobal).flatMap((network): Side[] => {
        const [address = ''] = network.split('/')
        const isOfFamily = (other: string) => other.includes(':') === address.includes(':')
        if (!podRanges.some(isOfFamily)) return []
        const family = address.includes(':') ? 'ipv6' : 'ipv4'
        const isStranger = (one: string) =>
          isOfFamily(one) && one !== address && !ofNodes.has(one) && !taken.some((range) => isInCidr(one, range))
        const within = (range: string) => addressesIn(range).filter(isStranger).slice(0, 1)
        const usual = [...(isLocal ? [] : [faraway[family]]), ...within(network)]
        return [{ link: link.name, address, family, strangers: { usual, within } }]
      })
    })
}
