/**
 * Egress policies at NodePorts, host ports and load balancers. Where the caller's own node translates a call, kube-router judges it
 * by the pod behind the port. Cilium judges it by the address and port that were called. Pure.
 */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { servesBalancersBesideKubeProxy } from '../cilium/release-table.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isOfServiceLb } from '../pods/turns.ts'
import { flowNameOf } from '../pods/workload.ts'
import { letRunCorrect, sameConnections } from './checks.ts'
import { afterMove } from './corrections.ts'
import { isAlive, representatives } from './ends.ts'
import { ciliumOn } from './enforcers.ts'
import { apiServers, externalIpsOf } from './node-addresses.ts'
import { type End, evaluatorOf, type Flow } from './verdict.ts'
import { podFor, withoutPods } from './waiting.ts'

type Call = Omit<Flow, 'from'>
type Service = Facts['kube']['services'][number]

/** A port that leads to pods. */
interface Entrance {
  name: string
  /** The calls that the caller's own node translates. */
  translated: Call[]
  /** The calls that another node translates and answers. */
  remote: Call[]
  behind: Call[]
}

const nodeAt = (name: string, address: string): End => ({ kind: 'node', name, addresses: [address] })

/** An address on a node's interface, such as one of ServiceLB or kube-vip, is that node to Cilium. */
function endsAt({ kube, nodes }: Facts, address: string): End[] {
  const holder = kube.nodes.find(
    ({ name, internalIp, internalIp6 }) =>
      [internalIp, internalIp6, ...externalIpsOf(nodes[name])].includes(address) ||
      nodes[name]?.network.links.some((link) => link.addresses.some((one) => one.startsWith(`${address}/`))),
  )
  if (holder === undefined) return [{ kind: 'address', address }]
  const own = (address.includes(':') ? holder.internalIp6 : holder.internalIp) ?? address
  const node = nodeAt(holder.name, own)
  // The pods of other nodes take a virtual address for one outside.
  return own === address ? [node] : [node, { kind: 'address', address }]
}

const callsBehind = (
  { kube }: Facts,
  service: Service,
  { protocol, port, targetPort = port }: Service['ports'][number],
) =>
  podsBehind(kube.pods, service).flatMap((pod): Call[] => {
    const own = pod.containerPorts?.find(({ name }) => name === targetPort)?.port ?? targetPort
    return typeof own === 'number' && !pod.hostNetwork
      ? [{ to: { kind: 'pod', pod }, port: own, protocol: protocol as Flow['protocol'] }]
      : []
  })

/** Cilium translates `externalIPs` itself. */
const balancers = (facts: Facts): Entrance[] =>
  facts.kube.services.flatMap((service) => {
    const addresses = (service.addresses ?? []).filter((one) => !service.externalIps?.includes(one))
    if (addresses.length === 0) return []
    const ends = addresses.flatMap((one) => endsAt(facts, one))
    return service.ports.map((one) => ({
      name: `${namespacedName(service)}:${one.port}`,
      translated: ends.map((to) => ({ to, port: one.port, protocol: one.protocol as Flow['protocol'] })),
      remote: [],
      behind: callsBehind(facts, service, one),
    }))
  })

/** @param isLocal only the nodes of the pods behind it answer another node */
function atNodes({ kube }: Facts, name: string, port: number, behind: Call[], isLocal: boolean): Entrance[] {
  const protocol = behind[0]?.protocol
  if (protocol === undefined) return []
  const withPod = new Set(behind.map(({ to }) => to.kind === 'pod' && to.pod.node))
  const serving = kube.nodes.filter((node) => !isLocal || withPod.has(node.name))
  const call = (node: string, address: string): Call => ({ to: nodeAt(node, address), port, protocol })
  return [
    {
      name: `${name}:${port}`,
      // Where two nodes serve the port, a pod that may call it reaches the same pods today, at the other node.
      translated: serving.length > 1 ? [] : serving.map((node) => call(node.name, node.internalIp)),
      remote: kube.nodes.length > 1 ? serving.map(({ internalIp }) => call('', internalIp)) : [],
      behind,
    },
  ]
}

const nodePorts = (facts: Facts): Entrance[] =>
  facts.kube.services.flatMap((service) =>
    service.ports.flatMap((one) =>
      one.nodePort
        ? atNodes(
            facts,
            namespacedName(service),
            one.nodePort,
            callsBehind(facts, service, one),
            Boolean(service.localOnly),
          )
        : [],
    ),
  )

/** Those of ServiceLB count as load balancers. */
function hostPorts(facts: Facts): Entrance[] {
  const ofPod = (pod: KubePod) =>
    (pod.containerPorts ?? []).flatMap(({ hostPort, port, protocol }) => {
      const call: Call = { to: { kind: 'pod', pod }, port, protocol: protocol as Flow['protocol'] }
      return hostPort ? { name: flowNameOf(pod), hostPort, call } : []
    })
  const all = facts.kube.pods.filter((pod) => isAlive(pod) && !isOfServiceLb(pod)).flatMap(ofPod)
  const alike = Map.groupBy(all, ({ name, hostPort, call }) => `${name} ${hostPort} ${call.protocol}`)
  return [...alike.values()].flatMap((some) => {
    const [first] = some
    return first
      ? atNodes(
          facts,
          first.name,
          first.hostPort,
          some.map(({ call }) => call),
          true,
        )
      : []
  })
}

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
export function translatedPortsSame(facts: Facts, { cilium }: Inventory): Finding[] {
  const today = evaluatorOf(facts.kube)
  // A CronJob between two runs has no pod.
  const coming = withoutPods(facts, facts.kube.policies).flatMap(({ namespace, spec }) =>
    podFor(facts, namespace, spec.podSelector),
  )
  const callers = [...representatives(facts.kube), ...coming].filter((pod) => today.selecting(pod, 'Egress').length > 0)
  if (callers.length === 0) return []
  const ofNodes = [...nodePorts(facts), ...hostPorts(facts)]
  const entrances = [...(servesBalancersBesideKubeProxy(cilium.version) ? [] : balancers(facts)), ...ofNodes]
  if (entrances.length === 0) return []
  const { facts: then, comparison } = afterMove(facts, cilium)
  const later = evaluatorOf(then.kube, ciliumOn(then, cilium))
  const changes = callers.flatMap((pod) => {
    const [from, policies] = [{ kind: 'pod', pod } as const, today.selecting(pod, 'Egress')]
    const allowing = (call: Call) => policies.filter((one) => today.admits(one, 'Egress', { ...call, from }) !== false)
    const isAllowedLater = (call: Call) => later.verdict({ ...call, from }).allowed
    const isRefused = (behind: Call[]) => behind.length > 0 && behind.every((one) => allowing(one).length === 0)
    return entrances.flatMap(({ name, translated, remote, behind }) => {
      const of = (opens: boolean, calls: Call[]) =>
        calls.flatMap((call) =>
          allowing(call).map((policy) => ({
            opens,
            policy: namespacedName(policy),
            name,
            port: `${call.port}/${call.protocol}`,
            isInUse:
              isServedByNode(facts, call) ||
              ofNodes.some((one) => one.remote.some((other) => isSamePort(call, other) && allowing(other).length > 0)),
          })),
        )
      return [
        ...of(true, isRefused(behind) ? translated.filter(isAllowedLater) : []),
        ...of(
          false,
          remote.filter((call) => allowing(call).length > 0 && !isAllowedLater(call)),
        ),
      ]
    })
  })
  const portsByPolicy = (wanted: boolean) =>
    [
      ...Map.groupBy(
        changes.filter(({ opens }) => opens === wanted),
        ({ policy }) => policy,
      ),
    ].map(([policy, some]) => [policy, firstFew([...new Set(some.map(({ name }) => name))]), some] as const)
  return [
    ...portsByPolicy(true).map(([policy, ports, opened]) =>
      sameConnections.harms(
        [`policy-opens:${policy}`],
        `${policy}: beside kube-proxy, Cilium ${cilium.version} judges a call of a load balancer, NodePort or host port by its address and port, which this policy allows. Today it refuses the pods behind them: ${ports}`,
        howToKeepClosed(opened),
      ),
    ),
    // Where the policy differs at other ports too, the comparison has the finding and the remedy.
    ...portsByPolicy(false)
      .filter(([policy]) => !comparison.differences.some((one) => one.policy === policy && one.reason === 'toNodes'))
      .map(([policy, ports]) =>
        sameConnections.harms(
          [`policy-closes:${policy}`],
          `${policy} allows these ports of other nodes by ipBlock, which matches no node under Cilium: ${ports}`,
          cilium.correctPolicies ? 'let the ranges cover all nodes, in each IP family of the cluster' : letRunCorrect,
        ),
      ),
  ]
}
