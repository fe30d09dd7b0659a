/** What an agent makes of a node's interfaces with a set of chart values. Pure. */
import { isInCidr } from '../../model/facts/cidr.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { isOn, type Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

/*
 * Source, read and not tried: Cilium 1.19.4 pkg/datapath/linux/devices_controller.go,
 * pkg/datapath/tables/node_address.go, pkg/mtu/, and for VLANs bpf/bpf_host.c.
 *
 * Left alone, an agent takes flannel.1 for a device, and keeps its smaller MTU after it is gone (measured with 1.13.9).
 * MTU is that of the nodes' network: Cilium takes the tunnel's 50 bytes off the pods' routes only. A device drops
 * tagged frames unless the VLAN's interface is a device too or bpf.vlanBypass has its id, and with more than five ids
 * no program is built.
 */

export type Link = NodeFacts['network']['links'][number]

/** The chart takes a list, or one text with spaces or commas. */
export const wordsAt = (values: Values, path: string): string[] =>
  [valueAt(values, path) ?? []]
    .flat()
    .flatMap((one) => String(one).split(/[\s,]+/))
    .filter(Boolean)

/**
 * `eth+` is every name that begins with eth. The first pattern that matches decides, and `!` excludes (Cilium's tables/device.go).
 * undefined: none matches.
 */
export function isNamed(name: string, patterns: readonly string[]): boolean | undefined {
  const matches = (pattern: string) =>
    pattern.endsWith('+') ? name.startsWith(pattern.slice(0, -1)) : name === pattern
  const first = patterns.find((pattern) => matches(pattern.replace(/^!/, '')))
  return first === undefined ? undefined : !first.startsWith('!')
}

/** As `AreDevicesRequired` in Cilium's pkg/option/config.go. `nodePort.enabled` was part of it before 1.19. */
const workOnDevices = [
  'kubeProxyReplacement',
  'nodePort.enabled',
  'bpf.masquerade',
  'l2announcements.enabled',
  'hostFirewall.enabled',
  'encryption.enabled',
]

/** Whether Cilium does something for the packets of its devices that other interfaces then lack. */
export const needsDevices = (values: Values): boolean => workOnDevices.some((path) => isOn(values, path))

const routesOver = ({ network }: NodeFacts, { name }: Link): string[] =>
  network.routes.filter((route) => `${route} `.includes(` dev ${name} `))

/** In the main table. */
export const hasDefaultRoute = (node: NodeFacts, link: Link): boolean =>
  routesOver(node, link).some((route) => route.startsWith('default ') && !route.includes(' table '))

const notGlobal = ['127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/4', 'fe80::/10', 'ff00::/8', '::1/128']
/** As Go's IsGlobalUnicast, for which private addresses are global too. */
export const isGlobal = (address: string): boolean =>
  ['0.0.0.0/0', '::/0'].some((all) => isInCidr(address, all)) && !notGlobal.some((range) => isInCidr(address, range))

/** As `isSelectedDevice` in Cilium's pkg/datapath/linux/devices_controller.go. */
function isDetected(node: NodeFacts, link: Link, hasPatterns: boolean): boolean {
  const { name, kind, up, master, addresses } = link
  if (addresses.length === 0 || !up || master !== null || /^(cilium_|lo|lxc|cni|docker)/.test(name)) return false
  if (['bridge', 'openvswitch', 'ipoib'].includes(kind)) return false
  if (kind === 'veth' && !hasPatterns && !hasDefaultRoute(node, link)) return false
  // Routes of all tables count, and each address has one in the table `local`.
  const targets = () => routesOver(node, link).map((route) => route.split(' ', 1)[0] ?? '')
  return addresses.some(isGlobal) || targets().some(isGlobal)
}

/** The interfaces that get the agent's programs. Without flannel's: the move names its devices until they are gone. */
export function devicesOf(node: NodeFacts, values: Values): Link[] {
  const patterns = wordsAt(values, 'devices')
  const detects = patterns.length === 0 || isOn(values, 'forceDeviceDetection')
  return node.network.links.filter(
    (link) =>
      !link.name.startsWith('flannel') &&
      (isNamed(link.name, patterns) ?? (detects && isDetected(node, link, patterns.length > 0))),
  )
}

/** Devices that are ports of a bridge or bond. Their packets would pass Cilium's programs twice, or are not the node's at all. */
export function portsAmongDevices(node: NodeFacts, values: Values): Link[] {
  const isPort = ({ master }: Link) =>
    node.network.links.some(({ name, kind }) => name === master && name !== 'cni0' && kind !== 'vrf')
  return devicesOf(node, values).filter(isPort)
}

/** The device whose MTU the agent takes if the values have none (Cilium's pkg/mtu/manager.go). */
export const narrowestDevice = (node: NodeFacts, values: Values): Link | undefined =>
  devicesOf(node, values)
    .filter(({ kind }) => kind !== 'dummy')
    .toSorted((a, b) => a.mtu - b.mtu)[0]

/** What an agent without any device takes. */
const largestMtu = 65_520

/** Of the pods' interfaces on this node. The tunnel's bytes come off their routes. */
export const mtuOf = (node: NodeFacts, values: Values): number =>
  Number(values.MTU) || (narrowestDevice(node, values)?.mtu ?? largestMtu)

/** An agent that would have to let more through builds no programs. */
export const mostVlans = 5

interface VlanFilter {
  passed: Link[]
  /** VLANs, and ports of a bridge or bond, whose tagged frames belong to other interfaces or machines. */
  dropped: Link[]
}

/** What the devices' programs do with tagged frames (`vlanFilterMacros` in Cilium's pkg/datapath/linux/config/config.go). */
export function vlanFilterOf(node: NodeFacts, values: Values): VlanFilter {
  const bypass = wordsAt(values, 'bpf.vlanBypass').map(Number)
  if (bypass.includes(0)) return { passed: [], dropped: [] }
  const devices = devicesOf(node, values)
  // Facts of an older version do not say which interface a VLAN is on.
  const isOnDevice = ({ vlan }: Link) => devices.some(({ name }) => vlan === undefined || name === vlan.parent)
  const vlans = node.network.links.filter((link) => link.kind === 'vlan' && isOnDevice(link))
  const passed = vlans.filter((link) => devices.includes(link) || (link.vlan && bypass.includes(link.vlan.id)))
  return { passed, dropped: [...vlans.filter((link) => !passed.includes(link)), ...portsAmongDevices(node, values)] }
}
