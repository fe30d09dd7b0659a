/**
 * Egress policies at NodePorts, host ports and load balancers. Where the caller's own node translates a call, kube-router judges it
 * by the pod behind the port. Cilium judges it by the address and port that were called. Pure.
 */

import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { servesBalancersBesideKubeProxy } from '../cilium/release-table.ts'
import { linkWith } from '../host/cluster-device.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { sameConnections } from './checks.ts'
import { comparedWith } from './differences.ts'
import { representatives } from './ends.ts'
import { type CiliumSettings, ciliumOn } from './enforcers.ts'
import { apiServers, externalIpsOf } from './node-addresses.ts'
import { whyDifferent } from './reasons.ts'
import { type Call, callOf, callsBehind, portsOfNodes } from './translation.ts'
import { atNode, atOwnNode, type End, evaluatorOf } from './verdict.ts'
import { podFor, withoutPods } from './waiting.ts'

/** A port that leads to pods. */
interface Entrance {
  name: string
  /** The calls that the caller's own node translates. */
  translated: Call[]
  /** The calls that another node translates and answers. */
  remote: Call[]
  behind: Call[]
}

/** An address on a node's interface, such as one of ServiceLB or kube-vip, is that node to Cilium. */
function endsAt({ kube, nodes }: Facts, address: string): End[] {
  const holder = kube.nodes.find(
    ({ name, internalIp, internalIp6 }) =>
      [internalIp, internalIp6, ...externalIpsOf(nodes[name])].includes(address) || linkWith(nodes[name], address),
  )
  if (holder === undefined) return [{ kind: 'address', address }]
  const own = (address.includes(':') ? holder.internalIp6 : holder.internalIp) ?? address
  const node = atNode(holder.name, own)
  // The pods of other nodes take a virtual address for one outside.
  return own === address ? [node] : [node, { kind: 'address', address }]
}

/** Cilium translates `externalIPs` itself. */
const balancers = (facts: Facts): Entrance[] =>
  facts.kube.services.flatMap((service) => {
    const addresses = (service.addresses ?? []).filter((one) => !service.externalIps?.includes(one))
    if (addresses.length === 0) return []
    const ends = addresses.flatMap((one) => endsAt(facts, one))
    return service.ports.map((one) => ({
      name: `${namespacedName(service)}:${one.port}`,
      translated: ends.map((to) => callOf(to, one)),
      remote: [],
      behind: callsBehind(facts.kube, service, [one]).filter(({ to }) => !to.pod.hostNetwork),
    }))
  })

const atNodes = ({ kube }: Facts): Entrance[] =>
  portsOfNodes(kube).map(({ name, isLocal, behind, ...called }) => {
    const withPod = new Set(behind.map(({ to }) => to.pod.node))
    const serving = kube.nodes.filter((node) => !isLocal || withPod.has(node.name))
    return {
      name: `${name}:${called.port}`,
      // Where two nodes serve the port, a pod that may call it reaches the same pods today, at the other node.
      translated:
        serving.length > 1 ? [] : serving.map((node) => callOf(atOwnNode(node.name, node.internalIp), called)),
      remote: kube.nodes.length > 1 ? serving.map(({ internalIp }) => callOf(atNode('', internalIp), called)) : [],
      behind,
    }
  })

const isSamePort = (one: Call, other: Call): boolean => one.port === other.port && one.protocol === other.protocol

/** Whether the API, or another program of a node, answers at the port of this call. */
function isServedByNode(facts: Facts, { port, protocol }: Call): boolean {
  const listeners = Object.values(facts.nodes).flatMap(
    ({ network }) => (protocol === 'TCP' ? network.tcpListeners : network.udpListeners) ?? [],
  )
  return [...listeners, ...(protocol === 'TCP' ? apiServers(facts) : [])].some((one) => one.port === port)
}

/** An edit holds at once. So the nodes are taken out of a rule only at ports at which it lets no connection to a node through today. */
function howToKeepClosed(opened: readonly { port: string; isInUse: boolean }[]): string {
  const allow = 'if the pods may reach them, allow the pods behind them too, at their own ports'
  if (opened.some(({ isInUse }) => isInUse))
    return `${allow}. Do not take the nodes out of the rule: today it lets the pods reach a node at such a port`
  const ports = [...new Set(opened.map(({ port }) => port))].join(', ')
  return `${allow}. Otherwise move ${ports} to a rule of its own, with an ipBlock that excepts the nodes and the load balancers' addresses. Leave the other ports as they are, because the pods may need them for the API or a node`
}

/** For a move. */
export function translatedPortsSame(facts: Facts, cilium: CiliumSettings): Finding[] {
  const today = evaluatorOf(facts.kube)
  // A CronJob between two runs has no pod.
  const coming = withoutPods(facts, facts.kube.policies).flatMap(({ namespace, spec }) =>
    podFor(facts, namespace, spec.podSelector),
  )
  const callers = [...representatives(facts.kube), ...coming].filter((pod) => today.selecting(pod, 'Egress').length > 0)
  if (callers.length === 0) return []
  const ofNodes = atNodes(facts)
  const entrances = [...(servesBalancersBesideKubeProxy(cilium.version) ? [] : balancers(facts)), ...ofNodes]
  if (entrances.length === 0) return []
  const later = evaluatorOf(facts.kube, ciliumOn(facts, cilium))
  const byPolicy = () => new Map<string, { name: string; port: string; isInUse: boolean }[]>()
  const [opened, closed] = [byPolicy(), byPolicy()]
  for (const pod of callers) {
    const [from, policies] = [{ kind: 'pod', pod } as const, today.selecting(pod, 'Egress')]
    const allowing = (call: Call) => policies.filter((one) => today.admits(one, 'Egress', { ...call, from }) !== false)
    const isAllowed = (call: Call) => allowing(call).length > 0
    const isAllowedLater = (call: Call) => later.verdict({ ...call, from }).allowed
    const note = (changes: typeof opened, name: string, call: Call) => {
      const isInUse =
        isServedByNode(facts, call) ||
        ofNodes.some(({ remote }) => remote.some((one) => isSamePort(call, one) && isAllowed(one)))
      for (const policy of allowing(call))
        changes.getOrInsert(namespacedName(policy), []).push({ name, port: `${call.port}/${call.protocol}`, isInUse })
    }
    for (const { name, translated, remote, behind } of entrances) {
      if (behind.length > 0 && !behind.some(isAllowed))
        for (const call of translated.filter(isAllowedLater)) note(opened, name, call)
      for (const call of remote) if (isAllowed(call) && !isAllowedLater(call)) note(closed, name, call)
    }
  }
  // Where the policy differs at other ports too, the comparison has the finding and the remedy.
  for (const { policy, reason } of comparedWith(facts, cilium).differences)
    if (reason === 'toNodes') closed.delete(policy)
  const named = (ports: readonly { name: string }[]) => firstFew([...new Set(ports.map(({ name }) => name))])
  return [
    ...[...opened].map(([policy, ports]) =>
      sameConnections.harms(
        [`policy-opens:${policy}`],
        `${policy}: beside kube-proxy, Cilium ${cilium.version} judges a call of a load balancer, NodePort or host port by its address and port, which this policy allows. Today it refuses the pods behind them: ${named(ports)}`,
        howToKeepClosed(ports),
      ),
    ),
    ...[...closed].map(([policy, ports]) =>
      sameConnections.harms(
        [`policy-closes:${policy}`],
        `${policy} allows these ports of other nodes by ipBlock, which this Cilium does not match with nodes: ${named(ports)}`,
        whyDifferent('toNodes').fix,
      ),
    ),
  ]
}
