/** The interface on which the pods' traffic travels between the nodes. Pure. */

import { flannelAnnotations } from '../../cluster/flannel/names.ts'
import { backendOf, flannelAddress, ipv6PodRange } from '../../cluster/flannel/network.ts'
import { clusterDevice, linkWith } from '../../cluster/host/cluster-device.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { defaultConfig } from '../../cluster/k3s/flag-edits.ts'
import type { Finding } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { type About, about, onEachNode, orFine } from '../../model/steps/finding.ts'

const check = about('pod-traffic-path', 'pod traffic keeps its route between the nodes')
const overwriteAnnotation = `${flannelAnnotations}public-ip-overwrite`

/** Nodes whose annotation sends flannel's tunnel to another address than their own. */
export function otherTunnelEnds({ kube: { nodes } }: Facts): { name: string; internalIp: string; address: string }[] {
  if (nodes.length === 1) return []
  return nodes.flatMap(({ name, internalIp, annotations }) => {
    const address = annotations[overwriteAnnotation]
    return !address || address === internalIp ? [] : [{ name, internalIp, address }]
  })
}

/** `flannel-external-ip` changes nothing where flannel reaches every node at its InternalIP, as Cilium will. */
export function idleFlags(facts: Facts): string[] {
  const { nodes } = facts.kube
  const isSame = nodes.every(
    (node) => (node.annotations[overwriteAnnotation] || flannelAddress(node)) === node.internalIp,
  )
  return isSame || nodes.length === 1 ? ['flannel-external-ip'] : []
}

/** A node on which flannel uses the address `now` of the interface `from`, and Cilium would use `later` of `to`. */
interface Detour {
  node: NodeFacts
  now: string
  later: string
  from: string | undefined
  to: string | undefined
  /** The `node-ip` that is flannel's address, in each family. */
  nodeIp: string
}

/** By the addresses that flannel has published. A tunnel of Cilium carries IPv6 inside IPv4, so only host-gw needs both. */
function detoursOf(facts: Facts, node: NodeFacts, known: Facts['kube']['nodes'][number]): Detour[] {
  const isDualStack = ipv6PodRange(facts) !== undefined
  const ipv4 = { now: flannelAddress(known), later: known.internalIp }
  const ipv6 = { now: flannelAddress(known, true), later: known.internalIp6 }
  const nodeIp = [ipv4.now, ...(isDualStack ? [ipv6.now ?? ipv6.later] : [])].join(',')
  return [ipv4, ...(isDualStack && backendOf(facts) === 'host-gw' ? [ipv6] : [])].flatMap(({ now, later }) => {
    if (!now || !later || now === later) return []
    const [from, to] = [linkWith(node, now)?.name, linkWith(node, later)?.name]
    return from !== undefined && from === to ? [] : [{ node, now, later, from, to, nodeIp }]
  })
}

/** In the form that the file which has this flag takes. */
function setting({ k3s }: NodeFacts, flag: string, value: string): string {
  const file = k3s.flags[flag]?.from ?? k3s.config ?? defaultConfig
  const isConfig = file === k3s.config || /\.ya?ml$/i.test(file)
  return `set "${isConfig ? `${flag}: ` : `--${flag}=`}${value}" in ${file}`
}

const privateRanges = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', 'fc00::/7']
const isPrivate = (address: string) => privateRanges.some((range) => isInCidr(address, range))

/** A repair is offered only if it works on every node that needs one. Otherwise the nodes would end on two networks. */
function repairsOf(facts: Facts, { node, to, nodeIp }: Detour, all: readonly Detour[]): string[] {
  // etcd knows a member by its node-ip. A public one would take the cluster's traffic off its private network.
  const takesNodeIp = ({ node, from, now, later }: Detour) =>
    from !== undefined && !node.etcd?.initialized && (isPrivate(now) || !isPrivate(later))
  const takesInterface = ({ node, to }: Detour) =>
    to !== undefined && (backendOf(facts) !== 'host-gw' || isEthernet(node, to))
  return [
    ...(all.every(takesNodeIp) ? [setting(node, 'node-ip', nodeIp)] : []),
    ...(to !== undefined && all.every(takesInterface) ? [setting(node, 'flannel-iface', to)] : []),
  ]
}

function byAddresses(facts: Facts, detour: Detour, all: readonly Detour[], here: About): Finding {
  const on = (link: string | undefined) => (link === undefined ? '' : ` on ${link}`)
  const { node, now, later, from, to } = detour
  const repairs = repairsOf(facts, detour, all)
  return here.blocks(
    `flannel sends pod traffic to ${now}${on(from)}, and Cilium would send it to ${later}${on(to)}. Cilium would use another network than flannel, which may be slower, unencrypted or closed`,
    repairs.length === 0
      ? 'stay with flannel'
      : `first let flannel and the node's address use one network, the same on every node: ${repairs.join(', or ')}. Then reboot ${node.name}. Or stay with flannel`,
  )
}

/** host-gw's routes do not work through the others. */
const isEthernet = ({ network }: NodeFacts, link: string): boolean =>
  !network.links.some(({ name, kind }) => name === link && /^(tun|wireguard)$/.test(kind))

function byFlag(facts: Facts, { name, k3s }: NodeFacts, here: About): Finding | null {
  const now = k3s.flags['flannel-iface']?.value
  const later = clusterDevice(facts, name)
  if (!now || later === null || later.name === now) return null
  return here.blocks(
    `flannel sends pod traffic through ${now}, and Cilium would send it to ${later.address} on ${later.name}: perhaps unencrypted, or not at all`,
    `give K3s the address of ${now} as node-ip first, or stay with flannel`,
  )
}

export function sameUplink(facts: Facts): Finding[] {
  const overwritten = otherTunnelEnds(facts)
  const detours: Detour[] = []
  const found = onEachNode(facts, 'k3s', check, (_, here, node) => {
    const end = overwritten.find(({ name }) => name === node.name)
    if (end !== undefined)
      return here.blocks(
        `flannel reaches ${node.name} at ${end.address}, by its annotation ${overwriteAnnotation}. Cilium would send to its InternalIP ${end.internalIp}, which other sites may not reach`,
        "first connect the sites by a VPN, give K3s the node's VPN address as node-ip, and remove the annotation. Or stay with flannel",
      )
    const known = facts.kube.nodes.find(({ name }) => name === node.name)
    // The annotations stay when flannel is off.
    const isPublished = known && flannelAddress(known) && runsFlannel(node) && facts.kube.nodes.length > 1
    if (!isPublished) return byFlag(facts, node, here)
    detours.push(...detoursOf(facts, node, known).slice(0, 1))
    return null
  })
  const ofDetours = detours.map((one) => byAddresses(facts, one, detours, check.on(one.node.name)))
  return orFine([...found, ...ofDetours], check, "flannel uses the interface of each node's address")
}

export const podTrafficKeepsPath: Rule = {
  checks: [check],
  about: ['switches-pods'],
  step: 'network-open',
  reads: ['unit', 'k3s', 'host', 'network', 'etcd', 'kube'],
  onlyAtStart: true,
  find: sameUplink,
  reason:
    "flannel can use another address or interface than the node's own. Cilium always sends to the node's InternalIP, over a network that may be slower, unencrypted or closed.",
  remedy: "Let flannel and the node's address use one network first, with `node-ip` or `flannel-iface`.",
  restsOn: { source: 'K3s v1.37.4, pkg/agent/flannel/flannel.go' },
  examples: [{ fires: { 'kube.nodes.0.annotations': { [overwriteAnnotation]: '203.0.113.9' } }, remedy: 'undo' }],
}
