/** A node's addresses and routes during the handover. Pure. */
import ipaddr from 'ipaddr.js'
import { z } from 'zod'
import type { Facts } from '../facts/facts.ts'
import { pathSchema } from '../facts/names.ts'
import type { Network } from './facts.ts'

const range = z.cidrv4()

export const layoutSchema = z.object({
  /** The node's pod range, and those of the other nodes. */
  own: range,
  others: z.array(range),
  cluster: range,
  /** Of packets between pods on different nodes. */
  mtu: z.int(),
  /** Where K3s has its CNI plugins while it runs flannel. */
  pluginFolder: pathSchema,
})
export type Layout = z.infer<typeof layoutSchema>

/** What VXLAN adds to a packet. */
const tunnelBytes = 50

/** null: Kubernetes has not given the node an IPv4 range. Pre-flight blocks then. */
export function layoutOf(facts: Facts, name: string, cluster: string, uplinkMtu: number): Layout | null {
  const ranges = facts.kube.nodes
    .filter(({ podCidr }) => range.safeParse(podCidr).success)
    .toSorted((a, b) => a.name.localeCompare(b.name))
  const at = ranges.findIndex((node) => node.name === name)
  const layout = layoutSchema.safeParse({
    own: ranges[at]?.podCidr,
    // Beginning with the next node, so that every node is the first of one other.
    others: [...ranges.slice(at + 1), ...ranges.slice(0, at)].map(({ podCidr }) => podCidr),
    cluster,
    mtu: uplinkMtu - tunnelBytes,
    pluginFolder: facts.nodes[name]?.k3s.cni.binDir,
  })
  return layout.data ?? null
}

function addressAt(cidr: string, offset: number): string {
  const number = ipaddr.IPv4.networkAddressFromCIDR(cidr).octets.reduce((sum, octet) => sum * 256 + octet) + offset
  return [24, 16, 8, 0].map((shift) => (number >>> shift) & 255).join('.')
}

/** The pods' gateway: the address of flannel's bridge, and of Cilium's router too. */
export const routerOf = (cidr: string): string => addressAt(cidr, 1)

function halvesOf(cidr: string): string[] {
  const bits = ipaddr.IPv4.parseCIDR(cidr)[1] + 1
  return [0, 2 ** (32 - bits)].map((offset) => `${addressAt(cidr, offset)}/${bits}`)
}

function nextHop({ own, mtu }: Layout, network: Network, to: string): string {
  if (network === 'cilium') return `dev cilium_host src ${routerOf(own)}${to === own ? '' : ` mtu ${mtu}`}`
  return to === own ? `dev cni0 src ${routerOf(own)}` : `via ${addressAt(to, 0)} dev flannel.1 onlink`
}

/** For `ip -batch`. node/install.sh removes them by their protocol number. */
export const pinnedRoutes = (layout: Layout, network: Network): string =>
  [layout.own, ...layout.others]
    .flatMap((to) => halvesOf(to).map((half) => `route replace ${half} proto 197 ${nextHop(layout, network, to)}`))
    .join('\n')

/** For `ip -batch`: the routes that the kernel and flannel had, and that Cilium's agent replaces. */
export const flannelRoutes = (layout: Layout): string =>
  [layout.own, ...layout.others]
    .map((to) => `route replace ${to}${to === layout.own ? ' proto kernel' : ''} ${nextHop(layout, 'flannel', to)}`)
    .join('\n')

/** Each node tries its tunnel to so many others. */
const mostPeers = 8

/** The arguments of `stand-by` in node/main.sh, after the network. */
export function standByArguments(layout: Layout): string[] {
  const peers = layout.others.slice(0, mostPeers)
  // Only the node's own pings look at this table, so they can try the tunnel before anything depends on it.
  const pings = peers.map((peer) => `route replace ${routerOf(peer)} proto 197 table 197 dev cilium_host`)
  return [
    `${routerOf(layout.own)} ${layout.own} ${layout.mtu} ${layout.cluster}`,
    [pinnedRoutes(layout, 'flannel'), ...pings].join('\n'),
    pinnedRoutes(layout, 'cilium'),
    peers.map((peer) => `${routerOf(peer)} ${addressAt(peer, 0)}`).join('\n'),
  ]
}
