import { isIP } from 'node:net'
import type { KubePod } from '../../access/kube/facts.ts'
import type { PolicyPeer, PolicySpec } from '../../access/kube/policy-spec.ts'
import { rangeFinder } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { workloadTitle } from '../pods/workload.ts'
import { apiServers, externalIpsOf, gatewayOf, senderAddress, translatedPorts } from './node-addresses.ts'
import {
  atNode,
  atOwnNode,
  type Block,
  blocksIn,
  type Direction,
  type End,
  evaluatorOf,
  type Flow,
  type Policy,
} from './verdict.ts'

/** The ends of connections that a comparison of policies tries: one for everything that no policy can tell apart. */

export const isAlive = (pod: KubePod): boolean =>
  pod.ip !== null && !pod.hostNetwork && !['Succeeded', 'Failed'].includes(pod.phase)

export const peersOf = ({ ingress, egress }: PolicySpec): PolicyPeer[] => [
  ...ingress.flatMap(({ from }) => from),
  ...egress.flatMap(({ to }) => to),
]

export const blocksOf = ({ spec }: Policy): Block[] => blocksIn({ peers: peersOf(spec) })

export const rangesOf = (policies: readonly Policy[]): string[] => [
  ...new Set(policies.flatMap(blocksOf).flatMap(({ cidr, except }) => [cidr, ...except])),
]

const selectorKeys = ({ matchLabels, matchExpressions }: PolicySpec['podSelector']): string[] => [
  ...Object.keys(matchLabels),
  ...matchExpressions.map(({ key }) => key),
]

/** The labels by which a policy selects its own pods, or its peers. */
export const podLabelKeys = (spec: PolicySpec): string[] =>
  [spec.podSelector, ...peersOf(spec).flatMap(({ podSelector }) => podSelector ?? [])].flatMap(selectorKeys)

/**
 * Two pods of each group that no policy can tell apart: same namespace and ports, in the same ranges, selected by the same
 * policies, with the same values of every label that a rule uses. Two, because pods of one group may talk to each other.
 */
export function representatives(kube: Facts['kube']): KubePod[] {
  const { policies, pods } = kube
  const selectors = policies.flatMap(({ spec }) => peersOf(spec).flatMap(({ podSelector }) => podSelector ?? []))
  const keys = new Set(selectors.flatMap(selectorKeys))
  const [rangesWith, { selecting }] = [rangeFinder(rangesOf(policies)), evaluatorOf(kube)]
  const keyOf = (pod: KubePod) =>
    JSON.stringify([
      pod.namespace,
      Object.keys(pod.labels)
        .sort()
        .flatMap((key) => (keys.has(key) ? [key, pod.labels[key]] : [])),
      pod.containerPorts ?? pod.ports,
      rangesWith(pod.ip),
      selecting(pod, 'Ingress').map(({ name }) => name),
      selecting(pod, 'Egress').map(({ name }) => name),
    ])
  return [...Map.groupBy(pods.filter(isAlive), keyOf).values()].flatMap((alike) => alike.slice(0, 2))
}

/** Each node with all addresses that its processes may send from: its own, and those of flannel.1 and cni0. */
export function nodeEnds({ nodes }: Facts['kube']): Extract<End, { kind: 'node' }>[] {
  return nodes.map(({ name, internalIp, podCidr }) => {
    const base = podCidr?.split('/')[0]
    const gateways = base !== undefined && isIP(base) ? [base, gatewayOf(podCidr ?? '')] : []
    return { kind: 'node', name, addresses: [internalIp, ...gateways].filter((address) => address !== '') }
  })
}

const [outside, outside6] = ['203.0.113.1', '2001:db8::1']

/** One machine that no range names, and those at these addresses. */
const otherEnds = ({ nodes }: Facts['kube'], addresses: readonly string[]): End[] =>
  [nodes[0]?.internalIp.includes(':') ? outside6 : outside, ...addresses].map((address) => ({
    kind: 'address',
    address,
  }))

/** The addresses at which pods usually call a node. */
export function calledAddresses(facts: Facts, { name, internalIp }: Facts['kube']['nodes'][number]): string[] {
  const all = [
    internalIp,
    ...apiServers(facts).flatMap((one) => (one.name === name ? one.address : [])),
    ...externalIpsOf(facts.nodes[name]).filter((one) => isIP(one) === isIP(internalIp)),
  ]
  return [...new Set(all)].filter((address) => address !== '')
}

/**
 * Both lists have the same pods and machines at the same places. A node sends from another address than it is called at. Each is
 * called as the pod's own: Cilium reads a range for the other nodes either as kube-router does, or as for that one.
 */
export function endsOf(facts: Facts, addresses: readonly string[]): Record<Direction, End[]> {
  const { kube } = facts
  const common = [...representatives(kube).map((pod): End => ({ kind: 'pod', pod })), ...otherEnds(kube, addresses)]
  const senders = kube.nodes.map((node) => [node.name, senderAddress(facts, node)] as const)
  return {
    Ingress: [...common, ...senders.flatMap(([name, address]) => (address === '' ? [] : atNode(name, address)))],
    Egress: [
      ...common,
      ...kube.nodes.flatMap((node) => calledAddresses(facts, node).map((one) => atOwnNode(node.name, one))),
    ],
  }
}

export interface Port extends Pick<Flow, 'port' | 'protocol'> {
  /** It stands for the ports that nothing names. */
  isOther?: true
}
const isProtocol = (text: string): text is Flow['protocol'] => ['TCP', 'UDP', 'SCTP'].includes(text)
const portsIn = ({ spec }: Policy) => [...spec.ingress, ...spec.egress].flatMap(({ ports }) => ports)
const declaredBy = (pod: KubePod) => pod.containerPorts ?? pod.ports.map((port) => ({ port, protocol: 'TCP' }))

export const portKey = ({ port, protocol }: { port: number; protocol: string }): string => `${port}${protocol}`

export type PortFinder = ReturnType<typeof portFinder>

/**
 * Finds the ports to try at an end: those that it is known to serve, those that a policy names, and one for each stretch of other
 * ports that the policy's ranges mark off. A pod need not declare a port to listen on it.
 */
export function portFinder(facts: Facts) {
  const [servers, translated] = [apiServers(facts), translatedPorts(facts.kube)]
  /** Those that are not tried at a node for a policy. */
  const isTranslated = new Set(translated.map(portKey))
  const all = [
    ...facts.kube.policies.flatMap(portsIn),
    ...facts.kube.pods.flatMap(declaredBy),
    ...servers,
    ...translated,
  ]
  const named = new Set(all.map(({ port }) => port))
  const unnamedFrom = (first: number): number => {
    let port = first
    while (named.has(port)) port++
    return port
  }
  const other = unnamedFrom(1)
  const known = new Map<Policy, Port[]>()

  function namedBy(policy: Policy): Port[] {
    const ports = portsIn(policy).flatMap(({ port, endPort, protocol }): Port[] => {
      if (!isProtocol(protocol) || typeof port === 'string') return []
      if (port === null) return [{ port: other, protocol, isOther: true }]
      if (endPort === null) return [{ port, protocol }]
      const inside = Math.min(unnamedFrom(port), endPort)
      return [
        { port, protocol },
        { port: inside, protocol },
        { port: unnamedFrom(endPort + 1), protocol, isOther: true },
      ]
    })
    const others = (['TCP', 'UDP'] as const).map((protocol): Port => ({ port: other, protocol, isOther: true }))
    return [...others, ...ports.filter(({ port }) => port <= 65_535)]
  }
  function servedBy(to: End): Port[] {
    if (to.kind === 'pod')
      return declaredBy(to.pod).flatMap(({ port, protocol }) => (isProtocol(protocol) ? { port, protocol } : []))
    const ports =
      to.kind === 'node' ? [10250, ...servers.flatMap((one) => (one.name === to.name ? one.port : []))] : [443]
    return ports.map((port) => ({ port, protocol: 'TCP' }))
  }
  const ofPolicy = (policy: Policy) => known.getOrInsertComputed(policy, namedBy)
  const at = (to: End, policy: Policy) => [
    ...servedBy(to),
    ...ofPolicy(policy).filter((one) => to.kind !== 'node' || !isTranslated.has(portKey(one))),
  ]
  return { at, servedBy, ofPolicy, translated: isTranslated }
}

/** Pods are named by their owner, as their own names change. */
function nameOf(end: End): string {
  if (end.kind === 'address') return [outside, outside6].includes(end.address) ? 'other machines' : end.address
  return end.kind === 'node' ? 'nodes' : workloadTitle(end.pod)
}

/** `shop/web -> shop/db:5432/tcp` */
export const flowText = ({ from, to, port, protocol, isOther }: Flow & Port, name = nameOf(to)): string =>
  `${nameOf(from)} -> ${name}:${isOther ? 'other ports' : `${port}/${protocol.toLowerCase()}`}`
