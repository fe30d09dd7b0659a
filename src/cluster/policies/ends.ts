import { isIP } from 'node:net'
import type { KubePod } from '../../access/kube/facts.ts'
import type { PolicyPeer, PolicySpec } from '../../access/kube/policy-spec.ts'
import { isInCidr } from '../facts/cidr.ts'
import type { Facts } from '../facts/facts.ts'
import { workloadTitle } from '../pods/workload.ts'
import { type End, type Flow, type Policy, policiesOf } from './verdict.ts'

/** The ends of connections that a comparison of policies tries: one for everything that no policy can tell apart. */

export const isAlive = (pod: KubePod): boolean =>
  pod.ip !== null && !pod.hostNetwork && !['Succeeded', 'Failed'].includes(pod.phase)

export const peersOf = ({ ingress, egress }: PolicySpec): PolicyPeer[] => [
  ...ingress.flatMap(({ from }) => from),
  ...egress.flatMap(({ to }) => to),
]

export const blocksOf = ({ spec }: Policy): NonNullable<PolicyPeer['ipBlock']>[] =>
  peersOf(spec).flatMap(({ ipBlock }) => (ipBlock ? [ipBlock] : []))

export const selectorKeys = ({ matchLabels, matchExpressions }: PolicySpec['podSelector']): string[] => [
  ...Object.keys(matchLabels),
  ...matchExpressions.map(({ key }) => key),
]

/**
 * Two pods of each group that no policy can tell apart: same namespace and ports, in the same ranges, selected by the same
 * policies, with the same values of every label that a rule uses. Two, because pods of one group may talk to each other.
 */
function representatives({ policies, pods }: Facts['kube']): KubePod[] {
  const keys = new Set(
    policies.flatMap(({ spec }) =>
      peersOf(spec).flatMap(({ podSelector }) => (podSelector === null ? [] : selectorKeys(podSelector))),
    ),
  )
  const ranges = [...new Set(policies.flatMap(blocksOf).flatMap(({ cidr, except }) => [cidr, ...except]))]
  const keyOf = (pod: KubePod) =>
    JSON.stringify([
      pod.namespace,
      [...keys].map((key) => pod.labels[key] ?? null),
      pod.containerPorts ?? pod.ports,
      ranges.map((cidr) => Number(isInCidr(pod.ip, cidr))).join(''),
      policiesOf(policies, pod, 'Ingress').map(({ name }) => name),
      policiesOf(policies, pod, 'Egress').map(({ name }) => name),
    ])
  return [...Map.groupBy(pods.filter(isAlive), keyOf).values()].flatMap((alike) => alike.slice(0, 2))
}

/** Each node with all addresses that its processes may send from: its own, and those of flannel.1 and cni0. */
export function nodeEnds({ nodes }: Facts['kube']): Extract<End, { kind: 'node' }>[] {
  return nodes.map(({ name, internalIp, podCidr }) => {
    const base = podCidr?.split('/')[0]
    const gateways = base !== undefined && isIP(base) ? [base, base.replace(/\d*$/, '1')] : []
    return { kind: 'node', name, addresses: [internalIp, ...gateways].filter((address) => address !== '') }
  })
}

const [outside, outside6] = ['203.0.113.1', '2001:db8::1']
/** Of more ranges, not every exception is tried. */
const mostRanges = 50

/** One machine that no range names, and one in each exception of a range. */
function otherEnds({ policies, nodes }: Facts['kube']): End[] {
  const exceptions = new Set(policies.flatMap(blocksOf).flatMap(({ except }) => except))
  const isOfCluster = (cidr: string) =>
    nodes.some(({ internalIp, podCidr }) => isInCidr(internalIp, cidr) || isInCidr(podCidr, cidr))
  const inside = [...exceptions].filter((cidr) => !isOfCluster(cidr)).slice(0, mostRanges)
  return [
    nodes[0]?.internalIp.includes(':') ? outside6 : outside,
    ...inside.flatMap((cidr) => cidr.split('/')[0] ?? []),
  ].map((address) => ({
    kind: 'address',
    address,
  }))
}

export const endsOf = ({ kube }: Facts): End[] => [
  ...representatives(kube).map((pod): End => ({ kind: 'pod', pod })),
  ...nodeEnds(kube),
  ...otherEnds(kube),
]

type Port = Pick<Flow, 'port' | 'protocol'>
const isProtocol = (text: string): text is Flow['protocol'] => ['TCP', 'UDP', 'SCTP'].includes(text)
const isServer = (facts: Facts, name: string) => facts.nodes[name]?.unit.role === 'server'

/** The ports to try at an end: those that its containers declare, else those that the policy names. */
export function portsAt(facts: Facts, to: End, { spec }: Policy): Port[] {
  const ofPolicy = [...spec.ingress, ...spec.egress]
    .flatMap(({ ports }) => ports)
    .flatMap(({ port, protocol }) => (typeof port === 'number' ? [{ port, protocol }] : []))
  const ofPod =
    to.kind === 'pod'
      ? (to.pod.containerPorts ?? to.pod.ports.map((port) => ({ port, protocol: 'TCP' })))
      : to.kind === 'node'
        ? [10250, ...(isServer(facts, to.name) ? [6443] : [])].map((port) => ({ port, protocol: 'TCP' }))
        : [{ port: 443, protocol: 'TCP' }]
  const all = to.kind === 'pod' && ofPod.length > 0 ? ofPod : [...ofPod, ...ofPolicy]
  const unique = new Map(all.map(({ port, protocol }) => [`${port}/${protocol}`, { port, protocol }]))
  return [...unique.values()].flatMap(({ port, protocol }) => (isProtocol(protocol) ? [{ port, protocol }] : []))
}

/** Pods are named by their owner, as their own names change. */
function nameOf(facts: Facts, end: End, port: number | null): string {
  if (end.kind === 'address') return [outside, outside6].includes(end.address) ? 'other machines' : end.address
  if (end.kind === 'node') return port === 6443 && isServer(facts, end.name) ? 'the API servers' : 'nodes'
  return workloadTitle(end.pod)
}

/** `shop/web -> shop/db:5432/tcp` */
export const flowText = (facts: Facts, { from, to, port, protocol }: Flow): string =>
  `${nameOf(facts, from, null)} -> ${nameOf(facts, to, port)}:${port}/${protocol.toLowerCase()}`
