/** A node's addresses and routes during the handover. Pure. */
import ipaddr from 'ipaddr.js'
import { z } from 'zod'
import { k3sPodRange } from '../../cluster/cilium/kept-range.ts'
import { backendNames, backendOf, backends, flannelAddress, ipv6PodRange } from '../../cluster/flannel/network.ts'
import { clusterDevice } from '../../cluster/host/cluster-device.ts'
import { ciliumOverheadBytes } from '../../cluster/values/like-flannel.ts'
import { tunnelMtu } from '../../cluster/values/values.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { kubeOverIpv6 } from '../../model/facts/ipv6.ts'
import { pathSchema } from '../../model/facts/names.ts'
import type { Network } from './facts.ts'
import type { Given, Route } from './requests.ts'

const familyOf = (range: z.ZodType<string>, address: z.ZodType<string>) =>
  z.object({
    /** The node's pod range, and those of the other nodes. */
    own: range,
    others: z.array(range),
    cluster: range,
    /** With host-gw: the addresses that flannel routes to, in the order of `others`. */
    gateways: z.array(address).exactOptional(),
  })
type Family = z.infer<ReturnType<typeof familyOf>>

export const layoutSchema = familyOf(z.cidrv4(), z.ipv4()).extend({
  /** Of packets between pods on different nodes, on flannel. */
  mtu: z.int(),
  /** Where K3s has its CNI plugins while it runs flannel. */
  pluginFolder: pathSchema,
  /** Absent: vxlan. */
  backend: z.enum(backendNames).exactOptional(),
  ipv6: familyOf(z.cidrv6(), z.ipv6()).exactOptional(),
  /** With WireGuard: the UDP port of Cilium's tunnel, whose packets must not leave by this interface. */
  fence: z.object({ device: z.string().regex(/^[\w.@:-]{1,15}$/), port: z.int() }).exactOptional(),
})
export type Layout = z.infer<typeof layoutSchema>

/** By node. undefined: the node has no range, or one of the addresses is not valid. */
function familiesIn({ nodes }: Facts['kube'], cluster: string, isIpv6: boolean, hasGateways: boolean) {
  const [range, address] = isIpv6 ? [z.cidrv6(), z.ipv6()] : [z.cidrv4(), z.ipv4()]
  const all = nodes
    .filter(({ podCidr }) => range.safeParse(podCidr).success)
    .toSorted((a, b) => a.name.localeCompare(b.name))
  const places = new Map(all.map(({ name }, at) => [name, at]))
  const ranges = all.map(({ podCidr }) => podCidr ?? '')
  const gateways = hasGateways ? all.map((node) => flannelAddress(node, isIpv6) ?? node.internalIp ?? '') : []
  const invalid = gateways.flatMap((gateway, at) => (address.safeParse(gateway).success ? [] : at))
  return (name: string): Family | undefined => {
    const at = places.get(name) ?? -1
    const own = ranges[at]
    if (own === undefined || invalid.some((one) => one !== at) || !range.safeParse(cluster).success) return undefined
    // Beginning with the next node, so that every node is the first of one other.
    const ofOthers = (list: readonly string[]) => list.slice(at + 1).concat(list.slice(0, at))
    return { own, others: ofOthers(ranges), cluster, ...(hasGateways && { gateways: ofOthers(gateways) }) }
  }
}

const besideRanges = layoutSchema.pick({ mtu: true, pluginFolder: true, backend: true, fence: true })

/** By node. null: Kubernetes has not given the node its ranges. Pre-flight blocks then. */
export function layoutsOf(facts: Facts, inventory: Inventory): (name: string) => Layout | null {
  const [backend, ipv6Range] = [backendOf(facts), ipv6PodRange(facts)]
  const ipv4Of = familiesIn(facts.kube, k3sPodRange(facts), false, backend === 'host-gw')
  const ipv6Of = ipv6Range ? familiesIn(kubeOverIpv6(facts.kube), ipv6Range, true, backend === 'host-gw') : null
  const mtu = tunnelMtu(inventory, facts) - backends[backend].overheadBytes
  return (name) => {
    const [ipv4, ipv6] = [ipv4Of(name), ipv6Of?.(name)]
    const { data: rest } = besideRanges.safeParse({
      mtu,
      pluginFolder: facts.nodes[name]?.k3s.cni.binDir,
      ...(backend !== 'vxlan' && { backend }),
      ...(backend === 'wireguard-native' && {
        fence: { device: clusterDevice(facts, name)?.name, port: inventory.cilium.tunnelPort },
      }),
    })
    return ipv4 && rest && (ipv6 || !ipv6Of) ? { ...ipv4, ...rest, ...(ipv6 && { ipv6 }) } : null
  }
}

/** The range's first address, with one bit set. Bit 0 is the highest. */
function withBit(cidr: string, bit: (length: number, all: number) => number): string {
  const [address, length] = ipaddr.parseCIDR(cidr)
  const bytes = address.toByteArray()
  const at = bit(length, bytes.length * 8)
  return String(ipaddr.fromByteArray(bytes.map((byte, index) => (index === at >> 3 ? byte | (128 >> (at & 7)) : byte))))
}

/** flannel's interface has it. */
const firstOf = (cidr: string): string => cidr.replace(/\/.*/, '')

/** The pods' gateway: the address of flannel's bridge, and of Cilium's router too. */
export const routerOf = (cidr: string): string => withBit(cidr, (_, all) => all - 1)

const halvesOf = (cidr: string): string[] =>
  [firstOf(cidr), withBit(cidr, (length) => length)].map((start) => `${start}/${ipaddr.parseCIDR(cidr)[1] + 1}`)

const familiesOf = (layout: Layout): Family[] => [layout, ...(layout.ipv6 ? [layout.ipv6] : [])]
const ciliumMtu = ({ mtu, backend = 'vxlan' }: Layout): number =>
  mtu + backends[backend].overheadBytes - ciliumOverheadBytes[backend]

function nextHop(layout: Layout, { own, others, gateways }: Family, network: Network, to: string): Omit<Route, 'to'> {
  const { backend = 'vxlan' } = layout
  if (to === own) return { device: network === 'cilium' ? 'cilium_host' : 'cni0', source: routerOf(own) }
  const gateway = gateways?.[others.indexOf(to)]
  if (gateway !== undefined) return { via: gateway }
  if (network === 'cilium') return { device: 'cilium_host', source: routerOf(own), mtu: ciliumMtu(layout) }
  const device = backends[backend].links?.[Number(to.includes(':'))] ?? ''
  return backend === 'vxlan' ? { via: firstOf(to), device, isOnLink: true } : { device }
}

/** The protocol of our routes, and our table. */
const ours = 197
const byKernel = 2

/** flannel and Cilium both write a route for each node's range, and the last one wins. Ours are twice as specific. */
export const pinnedRoutes = (layout: Layout, network: Network): Route[] =>
  familiesOf(layout).flatMap((family) =>
    [family.own, ...family.others].flatMap((to) =>
      halvesOf(to).map((half) => ({ to: half, protocol: ours, ...nextHop(layout, family, network, to) })),
    ),
  )

/** A plan has these for every node, so all of them would grow with the square of the nodes. */
const mostShown = 16

/** The pinned routes to the node's own range and to the first others, for the plan. */
export function pinnedRoutesText(layout: Layout, network: Network): string {
  const few = <One extends Family>(family: One): One => ({ ...family, others: family.others.slice(0, mostShown) })
  const lines = pinnedRoutes({ ...few(layout), ...(layout.ipv6 && { ipv6: few(layout.ipv6) }) }, network).map(routeText)
  const more = layout.others.length - mostShown
  return `${[...lines, ...(more > 0 ? [`# the same for ${more} more ${more === 1 ? 'node' : 'nodes'}`] : [])].join('\n')}\n`
}

/**
 * Cilium's pinned routes, where it may route natively: a rollback must not lead packets into a tunnel that is gone.
 * @param present the node's routes, as `ip route` prints them
 */
export function asRoutedNow(pinned: readonly Route[], layout: Layout, present: readonly string[]): Route[] {
  const direct = new Map(
    present.flatMap((route) => {
      const [, to = '', via = '', device = ''] = /^(\S+) via (\S+) dev (\S+) proto kernel\b/.exec(route) ?? []
      const isOthers = familiesOf(layout).some(({ others }) => others.includes(to))
      return isOthers && ipaddr.isValid(via) && device !== 'cilium_host'
        ? halvesOf(to).map((half) => [half, via] as const)
        : []
    }),
  )
  return pinned.map((route) => {
    const via = direct.get(route.to)
    return via === undefined ? route : { to: route.to, protocol: ours, via }
  })
}

/** As `ip -batch` would take it. */
export function routeText({ to, protocol, table, via, device, source, mtu, isOnLink }: Route): string {
  const words = { proto: protocol === byKernel ? 'kernel' : protocol, table, via, dev: device, src: source, mtu }
  const given = Object.entries(words).filter(([, value]) => value !== undefined)
  return ['route replace', to, ...given.flat(), ...(isOnLink ? ['onlink'] : [])].join(' ')
}

/** The routes that the kernel and flannel had, and that Cilium's agent replaces. */
export function flannelRoutes(layout: Layout): Route[] {
  // In IPv6 the kernel's route has another metric than Cilium's. With WireGuard, flannel has one for the whole cluster.
  const own = { to: layout.own, protocol: byKernel, ...nextHop(layout, layout, 'flannel', layout.own) }
  const others = (layout.backend === 'wireguard-native' ? [] : familiesOf(layout)).flatMap((family) =>
    family.others.map((to) => ({ to, ...nextHop(layout, family, 'flannel', to) })),
  )
  return [own, ...others]
}

/** Each node tries its tunnel to so many others. WireGuard has keys for each pair, so it is tried to all. */
const mostPeers = 8

export function standByRequest(layout: Layout, network: Network, tried = ''): Given<'stand-by'> {
  const { mtu, backend = 'vxlan', fence } = layout
  const [flannelLink] = backends[backend].links ?? []
  const peers = layout.gateways ? [] : layout.others.slice(0, fence ? undefined : mostPeers)
  // Only the node's own pings look at this table, so they can try the tunnel before anything depends on it.
  const pings = peers.map((peer) => ({
    to: `${routerOf(peer)}/32`,
    protocol: ours,
    table: ours,
    device: 'cilium_host',
  }))
  return {
    network,
    settings: {
      families: familiesOf(layout).map(({ own, cluster }) => ({ router: routerOf(own), own, cluster })),
      flannelMtu: mtu,
      ciliumMtu: ciliumMtu(layout),
      ...(flannelLink && { flannelLink }),
      ...(fence && { fence }),
    },
    flannelRoutes: [...pinnedRoutes(layout, 'flannel'), ...pings],
    ciliumRoutes: pinnedRoutes(layout, 'cilium'),
    peers: peers.map((peer) => ({ router: routerOf(peer), flannel: firstOf(peer) })),
    tried,
  }
}
