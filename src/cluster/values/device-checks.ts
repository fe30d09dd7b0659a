/** What the devices of a set of values cut off on these nodes. Pure. */

import type { Finding } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { type About, about, type Check, firstFew, onlyWarning } from '../../model/steps/finding.ts'
import { clusterDevice } from '../host/cluster-device.ts'
import { addressesLost, linksLosingAddresses, outerLinks } from './device-values.ts'
import {
  devicesOf,
  type Link,
  mostVlans,
  mtuOf,
  narrowestDevice,
  portsAmongDevices,
  vlanFilterOf,
  wordsAt,
} from './devices.ts'
import { mtuRight } from './mtu-checks.ts'
import { isOn, type Values } from './paths.ts'

const namesOf = (links: readonly Link[]): string[] => links.map(({ name }) => name)

/** `eth1, wg0 on s1; eth1 on s2, s3`. Empty: no node has any. */
function where(facts: Facts, found: (node: NodeFacts) => readonly string[]): string {
  const nodes = Object.values(facts.nodes).map((node) => ({ name: node.name, items: found(node) }))
  const told = Map.groupBy(
    nodes.filter(({ items }) => items.length > 0),
    ({ items }) => firstFew(items),
  )
  return [...told].map(([items, those]) => `${items} on ${firstFew(those.map(({ name }) => name))}`).join('; ')
}

export const vlansReachable: Check = about('vlans-reachable', 'tagged VLANs stay reachable')

function vlansPass(facts: Facts, values: Values): Finding[] {
  const fix = "write bpf.vlanBypass: [0] in Cilium's values, which lets every VLAN through"
  const dropped = where(facts, (node) => namesOf(vlanFilterOf(node, values).dropped))
  if (dropped) return [vlansReachable.blocks(`Cilium drops the tagged frames of ${dropped}`, fix)]
  const tooMany = where(facts, (node) => {
    const { passed } = vlanFilterOf(node, values)
    return passed.length > mostVlans ? namesOf(passed) : []
  })
  if (tooMany)
    return [
      vlansReachable.blocks(
        `a Cilium agent can't build its programs for more than ${mostVlans} VLANs: ${tooMany}`,
        fix,
      ),
    ]
  const all = where(facts, ({ network }) => namesOf(network.links.filter(({ kind }) => kind === 'vlan')))
  return all ? [vlansReachable.fine(all)] : []
}

function mtuIsTheNetworks(facts: Facts, values: Values): Finding[] {
  if (Number(values.MTU)) return []
  const least = Math.min(...Object.keys(facts.nodes).flatMap((name) => clusterDevice(facts, name)?.mtu ?? []))
  const other = where(facts, (node) => {
    const mtu = mtuOf(node, values)
    return mtu === least ? [] : [`${mtu} from ${narrowestDevice(node, values)?.name ?? 'no device'}`]
  })
  if (!other || !Number.isFinite(least)) return []
  return [
    mtuRight.warns(
      `the network between the nodes has an MTU of ${least}, but Cilium's agents use ${other}`,
      `write MTU: ${least} in Cilium's values`,
    ),
  ]
}

/** Nobody arrives over a bridge without ports, such as Docker's while no container runs. */
const isInUse = ({ network }: NodeFacts, { name, kind }: Link): boolean =>
  kind !== 'bridge' || network.links.some(({ master }) => master === name)

const nodePortNames = ({ nodes }: Facts, linksOf: (node: NodeFacts) => string[]): string[] =>
  Object.values(nodes).flatMap((node) => linksOf(node).map((link) => `node-ports:${node.name}/${link}`))

const hasPortsOnNodes = ({ kube: { services, pods } }: Facts): boolean =>
  services.some(({ ports }) => ports.some(({ nodePort }) => nodePort !== null)) ||
  pods.some(({ hostNetwork, hostPorts }) => !hostNetwork && hostPorts.length > 0)

const hasServiceAddress = ({ kube }: Facts, link: Link): boolean =>
  kube.services.some(({ addresses = [] }) =>
    addresses.some((address) => link.addresses.some((network) => isInCidr(address, network))),
  )

/** The networks on these interfaces that pods were seen to call. Docker's containers answer through the node anyway. */
function calledOn({ flows, formerFlows }: Facts, links: readonly Link[]): string[] {
  const networks = links.flatMap(({ name, addresses }) => (/^(docker|br-[0-9a-f]{12}$)/.test(name) ? [] : addresses))
  return ((flows ?? formerFlows)?.flows ?? [])
    .filter(({ client, server }) => client.kind === 'workload' && server.kind === 'network' && !server.behind)
    .filter(({ answered }) => answered)
    .map(({ server }) => server.name)
    .filter((called) => networks.some((network) => isInCidr(called, network) || isInCidr(network, called)))
}

function nodePortsOnAll(facts: Facts, values: Values, here: About): Finding | false {
  const linksOf = (node: NodeFacts) => namesOf(linksLosingAddresses(facts, node, values))
  const names = nodePortNames(facts, linksOf)
  if (names.length === 0) return false
  const serves =
    wordsAt(values, 'nodePort.addresses').length > 0
      ? 'only on the addresses in nodePort.addresses. These interfaces have others'
      : 'on one IPv4 and one IPv6 address of an interface, a private one first. These interfaces have several addresses'
  const detail = `Cilium serves NodePorts and host ports ${serves}: ${where(facts, linksOf)}`
  const all = isOn(values, 'ipv6.enabled') ? '[0.0.0.0/0, "::/0"]' : '[0.0.0.0/0]'
  const fix = `write nodePort.addresses: ${all} in Cilium's values`
  return hasPortsOnNodes(facts) ? here.harms(names, detail, fix) : here.notes(detail, fix)
}

export const onAllAddresses: Check = about('services-on-all-addresses', "Services answer on all of a node's addresses")

function servedEverywhere(facts: Facts, values: Values): Finding[] {
  if (!isOn(values, 'kubeProxyReplacement')) return []
  const ports = where(facts, (node) => portsAmongDevices(node, values).map((one) => `${one.name} of ${one.master}`))
  const leftOut = (node: NodeFacts) =>
    outerLinks(node).filter((link) => isInUse(node, link) && !devicesOf(node, values).includes(link))
  const left = where(facts, (node) => namesOf(leftOut(node)))
  const hasPorts = hasPortsOnNodes(facts)
  const called = isOn(values, 'bpf.masquerade') ? calledOn(facts, Object.values(facts.nodes).flatMap(leftOut)) : []
  const harmed = [
    ...nodePortNames(facts, (node) =>
      namesOf(leftOut(node).filter((one) => hasPorts || hasServiceAddress(facts, one))),
    ),
    // Whoever has accepted an interface has read what it means for masquerading.
    ...(hasPorts ? [] : called.map((network) => `unmasqueraded:${network}`)),
  ]
  const noUplink = where(facts, (node) => {
    const uplink = clusterDevice(facts, node.name)?.name
    return uplink === undefined || namesOf(devicesOf(node, values)).includes(uplink) ? [] : [uplink]
  })
  const add = "add these interfaces to devices in Cilium's values, or to cilium.devices in the inventory"
  const masquerades = isOn(values, 'bpf.masquerade') ? ', and does not masquerade what pods send there' : ''
  const unserved = `Cilium serves no NodePort, host port or LoadBalancer address to clients behind ${left}${masquerades}`
  const serve = `if clients there need these Services, ${add}`
  const found = [
    ports &&
      onAllAddresses.blocks(
        `devices also names a port of a bridge or bond, where Cilium can't serve Services: ${ports}`,
        'give the interfaces names that mean the same on every node. Or keep kube-proxy',
      ),
    noUplink &&
      onAllAddresses.blocks(`Cilium's devices lack the interfaces with the nodes' addresses: ${noUplink}`, add),
    left &&
      !noUplink &&
      (harmed.length > 0 ? onAllAddresses.harms(harmed, unserved, serve) : onAllAddresses.warns(unserved, serve)),
    nodePortsOnAll(facts, values, onAllAddresses),
  ].filter((one) => typeof one === 'object')
  return found.length > 0 ? found : [onAllAddresses.fine(where(facts, (node) => namesOf(devicesOf(node, values))))]
}

const judged = (facts: Facts, values: Values): Finding[] =>
  [vlansPass, mtuIsTheNetworks, servedEverywhere].flatMap((check) => check(facts, values))

/** All that these values cut off. A finding's text names only the first few, and no address. */
const cutOff = (facts: Facts, values: Values): string[] =>
  Object.values(facts.nodes).flatMap((node) =>
    [
      ...namesOf(vlanFilterOf(node, values).dropped).map((name) => `the tags of ${name}`),
      ...outerLinks(node).flatMap((link) =>
        devicesOf(node, values).includes(link) ? addressesLost(facts, link, values) : link.name,
      ),
    ].map((one) => `${node.name}: ${one}`),
  )

/**
 * @param installed the values of the Cilium that runs, if any. What they cut off already only warns.
 * @param endsKubeProxy the run removes kube-proxy, which until then serves what the installed values leave out
 */
export function devicesFit(facts: Facts, values: Values, installed?: Values, endsKubeProxy = false): Finding[] {
  const already = installed === undefined ? [] : cutOff(facts, installed)
  const cutsMore = cutOff(facts, values).some((one) => !already.includes(one))
  const known = (installed === undefined || cutsMore ? [] : judged(facts, installed))
    .filter(({ id }) => !endsKubeProxy || id !== 'services-on-all-addresses')
    .map(({ detail }) => detail)
  return judged(facts, values).map((finding) =>
    finding.level === 'blocks' && known.includes(finding.detail) ? onlyWarning(finding) : finding,
  )
}
