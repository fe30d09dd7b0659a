import ipaddr from 'ipaddr.js'
import type { Finding } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { type About, about, harmTo, onEachNode, orFine } from '../../model/steps/finding.ts'
import { ciliumPodRange, ciliumPodRanges, installedPool, isOnK3sRange, k3sPodRange } from '../cilium/kept-range.ts'
import { flannelBridge, flannelVxlan } from '../flannel/names.ts'
import { backendOf } from '../flannel/network.ts'
import { wireguardPort } from './like-flannel.ts'
import { nodeRangeBits } from './values.ts'

const free = about('ranges-free', "Cilium's addresses and ports are free")

/** @param beside Cilium is installed while flannel runs, so flannel's port is taken too */
export function rangesFree(facts: Facts, inventory: Inventory, beside: boolean): Finding[] {
  const { move, tunnelPort } = inventory.cilium
  const isKept = move.kind === 'in-place'
  const backend = backendOf(facts)
  const found = onEachNode(facts, 'network', free, (network, here, node) => [
    ...(isKept ? [] : overlaps(here, node, move.podCidr, k3sPodRange(facts))),
    ...(backend === 'host-gw' ? [] : portTaken(here, network, inventory.cilium, beside)),
    ...(backend === 'wireguard-native' ? wireguardPortTaken(here, network) : []),
  ])
  const ports = {
    vxlan: `UDP ${tunnelPort}`,
    'host-gw': 'no tunnel',
    'wireguard-native': `UDP ${tunnelPort} and ${wireguardPort}`,
  }
  const all = [...otherRangeInstalled(facts, isKept), ...found, ...(isKept ? [] : machinesHidden(facts, move.podCidr))]
  const range = isKept ? `pods keep ${ciliumPodRanges(facts, move).join(' and ')}` : move.podCidr
  return orFine(all, free, `${range}, ${ports[backend]}`)
}

const sameRangeCheck = about('pod-range-same', "cilium.podCidr is Cilium's pod range")

/** A move would write its own IPAM mode into the release, and cut off every pod. */
function otherRangeInstalled(facts: Facts, isKept: boolean): Finding[] {
  const pool = installedPool(facts)
  const differs = (runs: string, podCidr: string) => [
    sameRangeCheck.blocks(`Cilium runs ${runs}`, `set cilium.podCidr in the inventory to ${podCidr}`),
  ]
  if (isKept) return pool === undefined ? [] : differs(`with a range of its own, ${pool}`, pool)
  return isOnK3sRange(facts) ? differs(`on K3s' range, ${k3sPodRange(facts)}`, 'keep') : []
}

const otherRange =
  'set another cilium.podCidr in the inventory. The pod range cannot be changed after Cilium is installed'

function overlaps(here: About, { k3s, network }: NodeFacts, podCidr: string, k3sRange: string): Finding[] {
  const used = [
    ...['cluster-cidr', 'service-cidr'].flatMap((key) =>
      (k3s.flags[key]?.value ?? '').split(',').map((cidr) => ({ cidr, what: `K3s' ${key} ${cidr}` })),
    ),
    ...network.routes
      // flannel's routes only follow from cluster-cidr.
      .filter(
        (route) => !['cilium_', 'lxc', flannelBridge, flannelVxlan].some((name) => route.includes(` dev ${name}`)),
      )
      .map((route) => ({ cidr: destination(route) ?? '', what: `the route "${route}"` })),
  ]
  // A VPN's two routes /1 are a default route.
  return used
    .filter(({ cidr }) => ipaddr.isValidCIDR(cidr) && !/\/[01]$/.test(cidr) && overlap(cidr, podCidr))
    .map(({ cidr, what }) =>
      isAround(cidr, podCidr) && isAround(cidr, k3sRange)
        ? here.warns(
            `${podCidr} lies inside ${what}, as K3s' own ${k3sRange} does`,
            `make sure that no machine behind that route has an address in ${podCidr}: nodes and pods would no longer reach that machine`,
          )
        : here.blocks(`${podCidr} overlaps ${what}`, otherRange),
    )
}

/** A machine behind the default route, or behind a wide one, shows only in the recorded flows. */
function machinesHidden(facts: Facts, podCidr: string): Finding[] {
  if (installedPool(facts) !== undefined) return []
  const networks = (facts.flows?.flows ?? [])
    .filter(({ answered }) => answered)
    .flatMap(({ client, server, host }) => [
      ...(client.kind === 'network' && isInCidr(client.name, podCidr) ? [client.name] : []),
      ...(server.kind === 'network' && isInCidr(host ?? server.name, podCidr) ? [server.name] : []),
    ])
  const what = `nodes and pods would no longer reach the machines in ${podCidr}. The recorded flows show some in these networks`
  return harmTo(free, 'network-hidden', [...new Set(networks)], what, otherRange)
}

/** The pods' own routes are longer than one around them, and win. Clouds route all of 10.0.0.0/8 to a private network. */
const isAround = (outer: string, inner: string): boolean => isInCidr(inner, outer) && !isInCidr(outer, inner)

/** A route's destination as a network. null: the default route, or none. */
function destination(route: string): string | null {
  const word = route.split(/\s+/).find((part) => ipaddr.isValidCIDR(part) || ipaddr.isValid(part))
  if (!word || route.startsWith('default')) return null
  return ipaddr.isValidCIDR(word) ? word : `${word}/${ipaddr.parse(word).kind() === 'ipv4' ? 32 : 128}`
}

const overlap = (a: string, b: string): boolean => isInCidr(a, b) || isInCidr(b, a)

function portTaken(
  here: About,
  network: NodeFacts['network'],
  cilium: Inventory['cilium'],
  beside: boolean,
): Finding[] {
  const { tunnelPort } = cilium
  // Where the node does not tell: a VXLAN is up only if its port was free.
  const hasPort = (link: string, usual: number) =>
    network.links.some(({ name, up, vxlanPort }) => name === link && (vxlanPort ?? (up && usual)) === tunnelPort)
  const isFlannels = hasPort(flannelVxlan, 8472)
  if (hasPort('cilium_vxlan', tunnelPort) || !network.udpPorts.includes(tunnelPort) || (isFlannels && !beside))
    return []
  return [
    here.blocks(
      `${isFlannels ? 'flannel' : 'another program'} uses UDP port ${tunnelPort}. Cilium's tunnel would stay down without an error`,
      `set another cilium.tunnelPort in the inventory${isFlannels && cilium.move.kind === 'restart' ? ', or use --order flannel-first' : ''}`,
    ),
  ]
}

function wireguardPortTaken(here: About, network: NodeFacts['network']): Finding[] {
  if (!network.udpPorts.includes(wireguardPort) || network.links.some((link) => link.name === 'cilium_wg0')) return []
  return [
    here.blocks(
      `another program uses UDP port ${wireguardPort}, and Cilium's WireGuard can't use another one`,
      'give that program another port',
    ),
  ]
}

const hasRoom = about('pod-range-size', "Cilium's pod range has room for every node")

export function rangeLargeEnough(facts: Facts, { cilium: { move } }: Inventory): Finding[] {
  if (move.kind === 'in-place') return []
  const { podCidr } = move
  const bits = Number(podCidr.split('/')[1])
  const nodeBits = nodeRangeBits(facts)
  const nodes = Object.keys(facts.nodes).length
  const room = bits > nodeBits ? 0 : 2 ** (nodeBits - bits)
  const detail = `${podCidr} has room for ${room} nodes (each needs a /${nodeBits}), and the cluster has ${nodes}`
  if (room < nodes)
    return [hasRoom.blocks(detail, 'set a larger cilium.podCidr in the inventory. It cannot be changed later')]
  return [
    room < nodes * 2
      ? hasRoom.warns(
          detail,
          'if you will add nodes, set a larger cilium.podCidr in the inventory. It cannot be changed later',
        )
      : hasRoom.fine(`${nodes} of ${room} nodes`),
  ]
}

/**
 * Whether the inventory's pod range contains the ranges that Cilium has given to the nodes. With native routing, packets
 * to pods outside it would leave with the node's address as their source.
 */
export function podsInRange(facts: Facts, move: Move): Finding[] {
  const podCidr = ciliumPodRange(facts, move)
  const found = facts.kube.cilium.nodes.flatMap(({ name, podCidrs }) =>
    podCidrs
      // The IPv6 range is always K3s' own.
      .filter((range) => !range.includes(':') && !isInCidr(range.split('/')[0] ?? null, podCidr))
      .map((range) =>
        sameRangeCheck
          .on(name)
          .blocks(
            `the node's pod range ${range} is outside ${podCidr}`,
            `set cilium.podCidr in the inventory to ${isOnK3sRange(facts) ? 'keep' : "the range in Cilium's release"}`,
          ),
      ),
  )
  return orFine(found, sameRangeCheck, podCidr)
}

export const rangeAndPortsFree: Rule = {
  checks: [free, sameRangeCheck, hasRoom],
  accepts: {
    'network-hidden:NETWORK': "nodes and pods lose the machines of this network, which lie in Cilium's new pod range",
  },
  about: ['installs-cilium'],
  step: 'ranges-free',
  reads: ['kube', 'unit', 'k3s', 'network'],
  onlyAtStart: true,
  find: (now, { inventory, effects }) => [
    ...rangesFree(now, inventory, effects.has('runs-beside-flannel')),
    ...rangeLargeEnough(now, inventory),
  ],
  reason:
    "Cilium's pod range can't be changed later, and hides every machine that has an address in it. If the port of its tunnel is in use, the tunnel stays down without an error.",
  remedy: 'Set another `cilium.podCidr` or `cilium.tunnelPort`.',
  restsOn: { own: 'the steps that install Cilium' },
  examples: [{ fires: { 'a1.network.udpPorts+': 8473 }, remedy: { 'inventory.cilium.tunnelPort': 8474 } }],
}
