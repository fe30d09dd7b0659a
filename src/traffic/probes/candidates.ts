/** Every pair that can be chosen, with what policies say of it. Pure. */

import { isIP } from 'node:net'
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import { blocksOf } from '../../cluster/policies/ends.ts'
import { ciliumOf, type Enforcer, kubeRouter } from '../../cluster/policies/enforcers.ts'
import { type End, evaluatorOf, type Flow, type Verdict } from '../../cluster/policies/verdict.ts'
import { k3sEnforcesPolicies } from '../../cluster/values/range-matching.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf, isDualStack } from '../../model/facts/ipv6.ts'
import { commonVerdict } from './pair-policies.ts'
import {
  destinationText,
  externalEnd,
  overIpv6,
  type Pair,
  type PairSort,
  type Path,
  type ProbeKind,
  pair,
} from './pairs.ts'
import { apiBackends, backendsOf, hostEnd, nodeEnd, nodeOf } from './path-ends.ts'
import { compareText } from './pick.ts'
import { isDns, isShortLived, listenersOf, representativePods, sourcesOf } from './representatives.ts'
import { looksLikeHttp } from './spared.ts'

/** A pair with the nodes of its ends and what policies say about it. `toNode` is null unless one pod or node answers. */
export type ChosenPair = Pair & Verdict & { sort: PairSort; fromNode: string; toNode: string | null }

/**
 * What answers at a `destinationText`, tried from the pod's own node, which policies never stop. null: nothing.
 * A port that is missing here was not tried.
 */
export type Answering = ReadonlyMap<string, { http: boolean } | null>

/** At most this many ports of each pod, and this many hostNetwork pods. */
const portsOfPod = 2
const mostHostPods = 12

/** A pair that can be chosen. */
export interface Candidate extends ChosenPair {
  /** What the chosen pairs should differ in. */
  traits: readonly string[]
  /** A policy means to allow a hostNetwork pod on the source node, but its selector does not match such pods. */
  meant?: boolean
  /** Of a pod's host port: the same pod, by its own address. */
  direct?: Pair
  /** Only an ipBlock for pods or nodes allows it. */
  byRange?: true
}

export const withoutTraits = ({ traits: _, meant: __, direct: ___, byRange: ____, ...one }: Candidate): ChosenPair =>
  one

/** The ports of pods that can be destinations. It must be tried first whether anything answers there. */
export function portsToAsk(facts: Facts): Pair[] {
  const portsOf = (pod: KubePod) =>
    pod.ports.slice(0, portsOfPod).map((port) => {
      const to = namespacedName(pod)
      return pair(`node:${pod.node}`, to, port, looksLikeHttp(facts, { to, port }) ? 'http' : 'tcp')
    })
  const ofPods = representativePods(listenersOf(facts), facts).flatMap(portsOf)
  // Many servers listen on IPv4 alone.
  return [...ofPods, ...hostServers(facts).flatMap(portsOf), ...(isDualStack(facts.kube) ? ofPods.map(overIpv6) : [])]
}

interface Known {
  externalTargets: readonly string[]
  answering?: Answering
  /** Their pods are among those that stand for a large cluster. */
  recorded?: readonly Path[]
  /** Default: those that stand for the cluster. */
  servers?: readonly KubePod[]
  /** Default: the one in charge. */
  enforcer?: Enforcer
}

export function candidates(facts: Facts, known: Known): Candidate[] {
  const view = viewOf(facts, known, {})
  const view6 = isDualStack(facts.kube) ? viewOf(facts, known, { ipv6: true }) : null
  return [
    ...toPods(view),
    ...toServices(view),
    ...toHostPorts(view),
    ...toHostNetwork(view),
    ...toExternal(view, known.externalTargets),
    ...(view6 ? [...toPods(view6), ...toServices(view6)].map(overIpv6) : []),
  ]
}

/** The cluster over one address family. */
type View = ReturnType<typeof viewOf>

function viewOf(both: Facts, known: Known, family: Pick<Pair, 'ipv6'>) {
  const { answering, recorded = [], enforcer = enforcerOf(both) } = known
  const facts = inFamilyOf(both, family)
  const judge = evaluatorOf(facts.kube, enforcer)
  const withoutRanges = evaluatorOf(facts.kube, { ...enforcer, matches: () => false })
  const hasRanges = facts.kube.policies.flatMap(blocksOf).length > 0
  const recordedAs = (end: 'from' | 'to') => recorded.map((one) => one[end])
  return {
    facts,
    sources: representativePods(sourcesOf(facts), facts, recordedAs('from')),
    servers: known.servers ?? representativePods(listenersOf(facts), facts, recordedAs('to')),
    answerAt: (pod: KubePod, port: number) =>
      answering?.get(destinationText({ to: namespacedName(pod), port, ...family })),
    verdictOf(flow: Flow): Verdict & Pick<Candidate, 'byRange'> {
      const verdict = judge.verdict(flow)
      return hasRanges && verdict.allowed && !withoutRanges.verdict(flow).allowed
        ? { ...verdict, byRange: true }
        : verdict
    },
  }
}

function candidate(
  one: Pair,
  rest: Omit<ChosenPair, keyof Pair> & Pick<Candidate, 'byRange'>,
  traits: readonly string[],
): Candidate {
  return { ...one, ...rest, traits: [`from ${one.from}`, `to ${one.to}`, ...traits] }
}

/** Ports of pods where something answers, or was not tried. */
function destinations(pods: readonly KubePod[], answerAt: View['answerAt']) {
  return pods.flatMap((pod) =>
    pod.ports.slice(0, portsOfPod).flatMap((port) => {
      const answer = answerAt(pod, port)
      return answer === null ? [] : [{ pod, port, kind: answer?.http ? ('http' as const) : ('tcp' as const) }]
    }),
  )
}

function toPods({ facts, answerAt, sources, servers, verdictOf }: View): Candidate[] {
  const hostPods = facts.kube.pods.filter((pod) => pod.hostNetwork && pod.phase === 'Running')
  return destinations(servers, answerAt).flatMap(({ pod, port, kind }) => {
    const verdictFrom = (from: End) => verdictOf({ from, to: { kind: 'pod', pod }, port, protocol: 'TCP' })
    const toNode = pod.node
    const fromPods = sources.flatMap((from) => {
      if (from === pod) return []
      const verdict = verdictFrom({ kind: 'pod', pod: from })
      const sort = from.node === toNode ? ('same-node' as const) : ('cross-node' as const)
      return candidate(
        pair(namespacedName(from), namespacedName(pod), port, kind),
        { fromNode: from.node ?? '', toNode, sort, ...verdict },
        [`nodes ${from.node}>${toNode}`, `namespaces ${from.namespace}>${pod.namespace}`],
      )
    })
    const fromNodes = nodeNames(facts).map((name) => {
      const verdict = verdictFrom(nodeEnd(name, facts))
      const isMeant =
        verdict.toSelected &&
        verdictFrom(nodeEnd(name, facts, withoutPods)).allowed === false &&
        hostPods.some(
          (host) => host.node === name && verdictFrom({ kind: 'pod', pod: { ...host, hostNetwork: false } }).allowed,
        )
      const one = candidate(
        pair(`node:${name}`, namespacedName(pod), port, kind),
        { fromNode: name, toNode, sort: 'node', ...verdict },
        [`nodes ${name}>${toNode}`, name === toNode ? 'own node' : 'other node'],
      )
      return { ...one, meant: isMeant }
    })
    return [...fromPods, ...fromNodes]
  })
}

/** `allowed` is null for a Service without pods, and if policies allow only some of them. */
function toServices({ facts, answerAt, sources, verdictOf }: View): Candidate[] {
  return facts.kube.services.flatMap((service) => {
    const name = namespacedName(service)
    const sort = isDns(service) ? ('dns' as const) : name === 'default/kubernetes' ? ('api' as const) : 'service'
    const protocol = sort === 'dns' ? 'UDP' : 'TCP'
    const port = service.ports.find((one) => one.protocol === protocol)
    if (!service.clusterIp || service.clusterIp === 'None' || !port) return []
    const backends = sort === 'api' ? apiBackends(facts) : backendsOf(service, port, facts)
    const answers = backends.map(({ end, port }) => (end.kind === 'pod' ? answerAt(end.pod, port) : undefined))
    if (sort === 'service' && answers.includes(null)) return []
    const isHttp = answers.length > 0 && answers.every((one) => one?.http)
    const kind: ProbeKind = sort === 'dns' ? 'dns' : isHttp ? 'http' : 'tcp'
    const [first, second] = backends
    const toNode = first && !second ? nodeOf(first.end) : null
    return sources.flatMap((from) => {
      // A pod's connection to itself proves nothing, and sets off a fault of Cilium 1.20.
      if (podsBehind([from], service).length > 0) return []
      const verdicts = backends.map((one) =>
        verdictOf({ from: { kind: 'pod', pod: from }, to: one.end, port: one.port, protocol }),
      )
      const verdict = { ...verdicts[0], ...commonVerdict(verdicts) }
      const to = sort === 'dns' ? `dns:${name}` : `service:${name}`
      return candidate(
        pair(namespacedName(from), to, port.port, kind),
        { fromNode: from.node ?? '', toNode, sort, ...verdict },
        [`node ${from.node}`, `namespace ${from.namespace}`],
      )
    })
  })
}

/** Host ports, each from the other nodes. */
function toHostPorts({ facts, verdictOf }: View): Candidate[] {
  return listenersOf(facts).flatMap((pod) =>
    (pod.containerPorts ?? []).flatMap(({ port, hostPort, protocol }) => {
      if (hostPort === null || protocol !== 'TCP' || pod.node === null) return []
      const toNode = pod.node
      return nodeNames(facts).flatMap((name) => {
        if (name === toNode) return []
        const verdict = verdictOf({ from: hostEnd(name, facts), to: { kind: 'pod', pod }, port, protocol: 'TCP' })
        // ServiceLB's pods forward to a Service, whose pods may have policies of their own.
        const allowed = isOfServiceLb(pod) && verdict.allowed ? null : verdict.allowed
        const one = candidate(
          pair(`node:${name}`, `host-port:${toNode}`, hostPort),
          { fromNode: name, toNode, sort: 'host-port', ...verdict, allowed },
          [`nodes ${name}>${toNode}`],
        )
        return { ...one, direct: pair(one.from, namespacedName(pod), port) }
      })
    }),
  )
}

/**
 * Requests to hostNetwork pods, from other nodes. One of them may be a proxy, such as an ingress controller. If it cannot
 * reach its backends, its answers take longer.
 */
function toHostNetwork({ facts, answerAt }: View): Candidate[] {
  // No policy selects a hostNetwork pod.
  const verdict = { fromSelected: false, toSelected: false, allowed: true }
  return destinations(hostServers(facts), answerAt).flatMap(({ pod, port, kind }) =>
    nodeNames(facts).flatMap((name) => {
      if (name === pod.node) return []
      return candidate(
        pair(`node:${name}`, `host-port:${pod.node}`, port, kind),
        { fromNode: name, toNode: pod.node, sort: 'host-port', ...verdict },
        [`nodes ${name}>${pod.node}`, kind],
      )
    }),
  )
}

function toExternal({ sources, verdictOf }: View, externalTargets: readonly string[]): Candidate[] {
  return externalTargets.flatMap((target) => {
    const end = externalEnd(target)
    if (end === null) return []
    const { host, port } = end
    return sources.map((from) => {
      const to: End = { kind: 'address', address: host }
      const verdict = verdictOf({ from: { kind: 'pod', pod: from }, to, port, protocol: 'TCP' })
      // The addresses behind a DNS name are not known here.
      const allowed = isIP(host) !== 0 || !verdict.fromSelected ? verdict.allowed : null
      return candidate(
        pair(namespacedName(from), `external:${host}`, port),
        { fromNode: from.node ?? '', toNode: null, sort: 'external', ...verdict, allowed },
        [`node ${from.node}`],
      )
    })
  })
}

const nodeNames = (facts: Facts) => Object.keys(facts.nodes).toSorted(compareText)
const hostServers = (facts: Facts) =>
  facts.kube.pods
    .filter((pod) => pod.hostNetwork && pod.phase === 'Running' && pod.ready && !isShortLived(pod))
    .toSorted((a, b) => compareText(namespacedName(a), namespacedName(b)))
    .slice(0, mostHostPods)

/** kube-router enforces policies as long as a server has it switched on. */
export const enforcerOf = (facts: Facts): Enforcer =>
  facts.kube.cilium.daemonSet !== null && !k3sEnforcesPolicies(facts) ? ciliumOf(facts) : kubeRouter

/** The name of no node. Policies then see a node without pods. */
const withoutPods = ''
