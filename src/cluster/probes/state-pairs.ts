import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Facts } from '../facts/facts.ts'
import { cilium } from '../policies/enforcers.ts'
import { type End, policyVerdict } from '../policies/verdict.ts'
import type { ProbedState } from './facts.ts'
import { hostEnd } from './pair-policies.ts'
import { type Pair, pair, podName, uniquePairs } from './pairs.ts'
import { pickVaried } from './pick.ts'
import { isDns, listenersOf, representativePods, sourcesOf } from './representatives.ts'

export type StatePair = Omit<ProbedState['policies'][number], 'outcomes'>
type HostPortPair = Omit<ProbedState['hostPorts'][number], 'outcomes'>

/** For each pod this many allowed and this many denied pairs, as the destination and as the source. */
const perDestination = 2
const perSource = 1
const podsPerNamespace = 2
/** Connecting to more pods takes too long: each is a handful of connections. */
const mostServers = 200

/** Ports of pods, to be tried from their own node, which policies never stop. It shows whether anything answers there. */
export const serversToTry = (facts: Facts): Pair[] =>
  servers(facts).map((pod) => pair(`node:${pod.node}`, podName(pod), pod.ports[0] ?? 0))

/**
 * Allowed and denied pairs to every pod that answers, and from every pod. So even a policy that fails at a single pod is found.
 * @param answering `namespace/pod`
 */
export function policyPairs(facts: Facts, answering: ReadonlySet<string>): StatePair[] {
  const sources = representativePods(sourcesOf(facts), facts)
  // In this mode an ipBlock may match nodes (docs/policies.md#ipblock), so their verdict is not known.
  const nodes = facts.kube.cilium.config?.['policy-cidr-match-mode']?.includes('nodes') ? [] : Object.keys(facts.nodes)
  const all = servers(facts)
    .filter((pod) => answering.has(podName(pod)))
    .flatMap((to) => [
      ...sources.filter((from) => from !== to).flatMap((from) => toPod(facts, from, to)),
      ...nodes.filter((name) => name !== to.node).flatMap((name) => toPod(facts, name, to)),
    ])
  return uniquePairs([
    ...[...Map.groupBy(all, ({ to }) => to).values()].flatMap((list) => pickBoth(list, perDestination)),
    ...[...Map.groupBy(all, ({ from }) => from).values()].flatMap((list) => pickBoth(list, perSource)),
  ])
}

/** DNS from pods of every namespace. */
export function dnsPairs(facts: Facts): StatePair[] {
  const sources = representativePods(sourcesOf(facts), facts)
  return facts.kube.services.filter(isDns).flatMap((service) => {
    const port = service.ports.find(({ protocol }) => protocol === 'UDP')
    const backends = podsBehind(facts.kube.pods, service)
    if (!port || backends.length === 0) return []
    const target = typeof port.targetPort === 'number' ? port.targetPort : port.port
    return [...Map.groupBy(sources, ({ namespace }) => namespace).values()].flatMap((pods) => {
      const list = pods
        .filter((from) => !backends.includes(from))
        .map((from) => {
          const verdicts = backends.map((to) => verdictOf(facts, { kind: 'pod', pod: from }, to, target, 'UDP'))
          return {
            ...pair(podName(from), `dns:${podName(service)}`, port.port, 'dns'),
            fromNode: from.node ?? '',
            toNode: null,
            allowed: verdicts.every((one) => one?.allowed === true),
            allowedBefore: verdicts.every((one) => one?.allowedBefore === true),
          }
        })
      return pickBoth(list, podsPerNamespace)
    })
  })
}

/** Host ports, each from another node. On a single node there are none. */
export function hostPortPairs(facts: Facts): HostPortPair[] {
  const names = Object.keys(facts.nodes)
  return listenersOf(facts).flatMap((to) => {
    const fromNode = names[(names.indexOf(to.node ?? '') + 1) % names.length]
    if (fromNode === undefined || fromNode === to.node) return []
    return (to.containerPorts ?? []).flatMap(({ port, hostPort, protocol }): HostPortPair[] => {
      if (hostPort === null || protocol !== 'TCP') return []
      const verdict = verdictOf(facts, hostEnd(fromNode, facts), to, port, 'TCP')
      if (!verdict) return []
      const from = `node:${fromNode}`
      return [
        {
          ...pair(from, `host-port:${to.node}`, hostPort),
          ...verdict,
          fromNode,
          toNode: to.node,
          direct: pair(from, podName(to), port),
          pod: podName(to),
        },
      ]
    })
  })
}

const servers = (facts: Facts) => listenersOf(facts).slice(0, mostServers)

/** @param from a pod, or the name of a node */
function toPod(facts: Facts, from: KubePod | string, to: KubePod): StatePair[] {
  const port = to.ports[0] ?? 0
  const isNode = typeof from === 'string'
  const [name, fromNode] = isNode ? [`node:${from}`, from] : [podName(from), from.node ?? '']
  const verdict = verdictOf(facts, isNode ? hostEnd(from, facts) : { kind: 'pod', pod: from }, to, port, 'TCP')
  return verdict ? [{ ...pair(name, podName(to), port), ...verdict, fromNode, toNode: to.node }] : []
}

/** null: the verdict is not known. */
function verdictOf(facts: Facts, from: End, to: KubePod, port: number, protocol: 'TCP' | 'UDP') {
  const flow = { from, to: { kind: 'pod', pod: to }, port, protocol } as const
  const { allowed } = policyVerdict(facts.kube, flow, cilium)
  // If it depends on which of a node's addresses kube-router saw, assume that nothing changed.
  const allowedBefore = policyVerdict(facts.kube, flow).allowed ?? allowed
  return allowed === null || allowedBefore === null ? null : { allowed, allowedBefore }
}

/** Picks this many allowed and this many denied pairs. */
function pickBoth(list: readonly StatePair[], count: number): StatePair[] {
  const traits = (one: StatePair) => [
    `from ${one.from}`,
    `to ${one.to}`,
    `nodes ${one.fromNode}>${one.toNode}`,
    `namespace ${one.from.split('/')[0]}`,
  ]
  const pick = (wanted: boolean) =>
    pickVaried(
      list.filter(({ allowed }) => allowed === wanted).map((one) => ({ ...one, traits: traits(one) })),
      count,
    )
  return [...pick(true), ...pick(false)].map(({ traits: _, ...one }) => one)
}
