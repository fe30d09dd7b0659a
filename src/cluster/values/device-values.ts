/** The values `devices`, `MTU`, `bpf.vlanBypass` and `nodePort.addresses` that these nodes need. Pure. */

import type { CiliumSettings } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { ipv6PodRange } from '../flannel/network.ts'
import { clusterDevice } from '../host/cluster-device.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import {
  devicesOf,
  hasDefaultRoute,
  isGlobal,
  type Link,
  mostVlans,
  mtuOf,
  needsDevices,
  portsAmongDevices,
  vlanFilterOf,
  wordsAt,
} from './devices.ts'
import { type K3sValue, type NeededPath, needs } from './needs.ts'
import { isOn, type Values, withValue } from './paths.ts'
import { valueAt } from './value-checks.ts'

const nodesOf = (facts: Facts): NodeFacts[] => Object.values(facts.nodes)

const ipv4Of = ({ addresses }: Link): string[] => addresses.filter((one) => !one.includes(':') && isGlobal(one))

/** The host's own interfaces on which packets of other machines arrive. kube-proxy serves them all. */
export const outerLinks = ({ network }: NodeFacts): Link[] =>
  network.links.filter(
    (link) =>
      link.up && link.kind !== 'dummy' && ipv4Of(link).length > 0 && !/^(lo$|cilium_|lxc|cni|flannel)/.test(link.name),
  )

/** Those on which clients surely arrive: with an address of the node, its default route, or the network of a Service's address. */
function mainLinks(facts: Facts, node: NodeFacts): Link[] {
  const used = [node.address, ...facts.kube.services.flatMap(({ addresses = [] }) => addresses)]
  return outerLinks(node).filter(
    (link) =>
      link.name === clusterDevice(facts, node.name)?.name ||
      hasDefaultRoute(node, link) ||
      ipv4Of(link).some((network) => used.some((address) => isInCidr(address, network))),
  )
}

/** Whether Cilium can serve Services on the devices that these values give it. */
export const canServeWith = (facts: Facts, values: Values): boolean =>
  nodesOf(facts).every((node) => {
    const devices = devicesOf(node, values)
    return (
      mainLinks(facts, node).every((link) => devices.includes(link)) && portsAmongDevices(node, values).length === 0
    )
  })

/** Whether each agent would find the interface with its node's address. */
const findsUplinks = (facts: Facts): boolean =>
  nodesOf(facts).every((node) => devicesOf(node, {}).some(({ name }) => name === clusterDevice(facts, node.name)?.name))

/** The names of what the agents would find, and of what they must have and would not find, such as a bridge. */
export function servingDevices(facts: Facts): string[] {
  const names = nodesOf(facts).flatMap((node) => {
    const wanted = [...devicesOf(node, {}), ...mainLinks(facts, node)]
    const links = outerLinks(node).filter((link) => wanted.includes(link))
    return [clusterDevice(facts, node.name)?.name ?? [], links.map(({ name }) => name)].flat()
  })
  return [...new Set(names)].sort()
}

/** 0 is every VLAN, as without Cilium. A list of ids would have a limit, and lack the VLANs that come later. */
export const everyVlan = [0]

export const cutsVlans = (facts: Facts, values: Values): boolean =>
  nodesOf(facts).some((node) => {
    const { passed, dropped } = vlanFilterOf(node, values)
    return dropped.length > 0 || passed.length > mostVlans
  })

/** A `bpf.vlanBypass` that is there stays. */
export const withVlansKept = (facts: Facts, values: Values): Values =>
  valueAt(values, 'bpf.vlanBypass') === undefined && cutsVlans(facts, values)
    ? withValue(values, 'bpf.vlanBypass', everyVlan)
    : values

/** The `MTU` that `after` needs for pods to keep theirs. undefined: it has one, or each agent finds the same by itself. */
export function mtuToKeep(facts: Facts, before: Values, after: Values): number | undefined {
  const nodes = nodesOf(facts)
  if (after.MTU !== undefined || nodes.every((node) => mtuOf(node, before) === mtuOf(node, after))) return undefined
  return Math.min(...nodes.flatMap((node) => [mtuOf(node, before), clusterDevice(facts, node.name)?.mtu ?? []].flat()))
}

/** As `getAddressesFromDevice` in Cilium's pkg/datapath/tables/node_address.go: one address of each family, unless ranges are named. */
export function addressesLost({ kube }: Facts, { addresses }: Link, values: Values): string[] {
  const ranges = wordsAt(values, 'nodePort.addresses')
  // Cilium serves a Service's own address by itself.
  const ofServices = kube.services.flatMap(({ addresses = [] }) => addresses)
  const isOfNode = (address: string) => kube.nodes.some((node) => [node.internalIp, node.internalIp6].includes(address))
  const own = addresses
    .filter(isGlobal)
    .map((one) => one.split('/')[0] ?? '')
    .filter(
      (one) => (isOfNode(one) || !ofServices.includes(one)) && (!one.includes(':') || isOn(values, 'ipv6.enabled')),
    )
  if (ranges.length > 0) return own.filter((one) => !ranges.some((range) => isInCidr(one, range)))
  const families = [...Map.groupBy(own, (one) => one.includes(':')).values()]
  return families.filter((family) => family.length > 1).map((family) => `all but one of ${family.join(', ')}`)
}

export const linksLosingAddresses = (facts: Facts, node: NodeFacts, values: Values): Link[] =>
  outerLinks(node).filter(
    (link) => devicesOf(node, values).includes(link) && addressesLost(facts, link, values).length > 0,
  )

/** kube-proxy serves every address of a node, also one that kube-vip or keepalived moves there. */
function nodePortAddresses(facts: Facts, start: Values, end: Values): unknown {
  if (!isOn(end, 'kubeProxyReplacement')) return undefined
  if (isOn(start, 'kubeProxyReplacement') && !kubeProxyRuns(facts)) return valueAt(start, 'nodePort.addresses')
  const losesSome = nodesOf(facts).some((node) => linksLosingAddresses(facts, node, end).length > 0)
  return losesSome ? ['0.0.0.0/0', ...(ipv6PodRange(facts) === undefined ? [] : ['::/0'])] : undefined
}

/** The devices to name, if the agents would not find those that are needed. */
function devicesNotFound(facts: Facts, start: Values, own: Values): unknown {
  if (!needsDevices(own)) return findsUplinks(facts) ? undefined : start.devices
  if (canServeWith(facts, {})) return undefined
  return kubeProxyRuns(facts) ? servingDevices(facts) : start.devices
}

/**
 * What `own` lacks. Each follows from those before it. None is needed where the agents choose well by themselves.
 * @param start the values with which the pods have run so far
 */
export function deviceValues(facts: Facts, { devices, mtu }: CiliumSettings, start: Values, own: Values): K3sValue[] {
  const needed: K3sValue[] = []
  const ipv6 = ipv6PodRange(facts) !== undefined
  const end = () => needed.reduce((values, { path, value }) => withValue(values, path, value), own)
  const need = (path: NeededPath, value: unknown, why = needs[path].why) => {
    if (value !== undefined && valueAt(end(), path) === undefined) needed.push({ path, value, why })
  }
  need('devices', devices, 'cilium.devices in the inventory')
  const notFound = end().devices === undefined ? devicesNotFound(facts, start, own) : undefined
  need('devices', notFound)
  need('forceDeviceDetection', notFound === undefined ? undefined : true)
  need('MTU', mtu, 'cilium.mtu in the inventory')
  need('MTU', mtuToKeep(facts, start, end()))
  need('bpf.vlanBypass', cutsVlans(facts, end()) ? everyVlan : undefined)
  need('nodePort.addresses', nodePortAddresses(facts, start, ipv6 ? withValue(end(), 'ipv6.enabled', true) : end()))
  return needed
}
