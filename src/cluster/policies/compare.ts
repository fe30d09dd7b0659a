import { podsBehind } from '../../access/kube/services.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { type BoundListener, boundListeners } from './bound-listeners.ts'
import { doubtfulPeers } from './doubtful-peers.ts'
import {
  blocksOf,
  endsOf,
  flowText,
  type Port,
  type PortFinder,
  peersOf,
  podLabelKeys,
  portFinder,
  portKey,
} from './ends.ts'
import { type Enforcer, kubeRouter } from './enforcers.ts'
import { triedExceptions } from './exceptions.ts'
import { apiServers, familiesOf } from './node-addresses.ts'
import {
  atOwnNode,
  type Direction,
  directions,
  type End,
  type Evaluator,
  evaluatorOf,
  type Flow,
  type Policy,
  typesOf,
} from './verdict.ts'

const habits = ['bothWays', 'narrowestDecides', 'unknownPortOpens', 'sctp', 'matches', 'seenAs', 'seesLabel'] as const
type Habit = (typeof habits)[number]

/**
 * The habit in which the two programs differ, or `several` together. reasons.ts has the words. Of `matches`: `inRange`, `toNodes` and
 * `fromNodes`. Of `seenAs`: `newRange` and `otherFamily` for pods, and `sender`, `wholeNode` and `exceptsNode` for nodes. `unlisted`:
 * a difference at a node's further address, if a program listens there, which is not known.
 */
export type Reason =
  | Exclude<Habit, 'matches' | 'seenAs'>
  | ('inRange' | 'toNodes' | 'fromNodes')
  | ('newRange' | 'otherFamily' | 'sender' | 'wholeNode' | 'exceptsNode')
  | ('unlisted' | 'several')

/** What one policy means under Cilium, and does not mean today. */
export interface PolicyDifference {
  /** `namespace/name` */
  policy: string
  /** `opens`: refused today, allowed under Cilium. */
  effect: 'opens' | 'closes'
  reason: Reason
  /** `from -> to:port/protocol`, by workload. Those to a port that the server declares come first. */
  connections: string[]
  /** One of them is to the cluster's DNS. */
  hasDns?: true
}

export interface PolicyComparison {
  differences: PolicyDifference[]
  /** Connections that a policy restricts, and that are decided alike. */
  unchanged: number
  /** Namespaces with more pods, policies or exceptions than can be compared in a few seconds. */
  incomplete: string[]
}

/**
 * Judging a connection takes a step for each policy that may open its port. So many steps of one namespace take some seconds: its owner could
 * create pods and policies that take hours.
 */
const mostSteps = 3_000_000

/** Whether the two can read a policy differently at all. */
function isSuspect({ spec }: Policy, later: Enforcer): boolean {
  if (later.skipsCorrections) return true
  const peers = peersOf(spec)
  const ports = [...spec.ingress, ...spec.egress].flatMap((rule) => rule.ports)
  return (
    peers.some(({ ipBlock }) => ipBlock !== null) ||
    (typesOf(spec).length > 1 && spec.ingress.length + spec.egress.length > 0) ||
    podLabelKeys(spec).some((key) => !later.seesLabel(key)) ||
    ports.some(({ port, protocol }) => typeof port === 'string' || protocol === 'SCTP')
  )
}

/**
 * Compares what kube-router does today with what Cilium will do, for every connection that a policy can decide. Pods and
 * addresses that no policy can tell apart are tried once.
 * @param today another than kube-router, such as the Cilium that runs
 */
export function comparePolicies(facts: Facts, later: Enforcer, today: Enforcer = kubeRouter): PolicyComparison {
  // Only ranges tell the families apart.
  const hasRange = facts.kube.policies.flatMap(blocksOf).length > 0
  const all = (hasRange ? familiesOf(facts) : [facts]).map((family) => compareFamily(family, later, today))
  const differences = all.flatMap((one) => one.differences)
  return {
    differences: [...Map.groupBy(differences, keyOf).values()].flatMap((alike) => alike.slice(0, 1)),
    unchanged: all.reduce((sum, { unchanged }) => sum + unchanged, 0),
    incomplete: [...new Set(all.flatMap(({ incomplete }) => incomplete))],
  }
}

const keyOf = ({ policy, effect, reason }: Omit<PolicyDifference, 'connections'>) => `${policy} ${effect} ${reason}`

function compareFamily(facts: Facts, later: Enforcer, today: Enforcer): PolicyComparison {
  const { policies } = facts.kube
  const exceptions = triedExceptions(facts)
  const [ends, ports, servers] = [endsOf(facts, exceptions.addresses), portFinder(facts), apiServers(facts)]
  const evaluators = { today: evaluatorOf(facts.kube, today), later: evaluatorOf(facts.kube, later) }
  const reasonOf = reasonFinder(facts, later, today)
  const steps = new Map<string, number>()
  const tried = new Set<string>()
  const found = new Map<string, Omit<PolicyDifference, 'connections'> & { all: Differing[] }>()
  let [alike, unlike] = [0, 0]

  const isToApi = ({ to, port, protocol }: Flow) =>
    to.kind === 'node' && protocol === 'TCP' && servers.some((one) => one.name === to.name && one.port === port)
  const dns = facts.kube.services.find((one) => namespacedName(one) === 'kube-system/kube-dns')
  const dnsPods = new Set(dns && podsBehind(facts.kube.pods, dns))

  const note = (differing: Differing) => {
    const { opens, reason, deciders } = differing
    for (const policy of deciders) {
      const one = { policy: namespacedName(policy), effect: opens ? 'opens' : 'closes', reason } as const
      found.getOrInsert(keyOf(one), { ...one, all: [] }).all.push(differing)
    }
  }

  function noteFlow(flow: Flow & Port, opens: boolean): void {
    const { to, port } = flow
    const text = isToApi(flow) ? flowText(flow, 'the API servers') : flowText(flow)
    const isServed = ports.servedBy(to).some((one) => portKey(one) === portKey(flow))
    const isDns = port === 53 && to.kind === 'pod' && dnsPods.has(to.pod)
    for (const direction of differingEnds(evaluators, flow)) {
      const [reason, deciders] = [reasonOf(flow, direction), decidersAt(evaluators, flow, direction)]
      note({ text, opens, reason, deciders, isServed, isDns })
    }
  }

  const sides = sidesOf(facts, ends, evaluators)
  for (const policy of policies) {
    for (const { flow, key } of flowsOf(policy, sides.byPolicy.get(policy) ?? [], ends, ports)) {
      if (tried.has(key)) continue
      tried.add(key)
      const weight = Math.max(1, involvedIn(evaluators, flow).length)
      const spent = (steps.get(policy.namespace) ?? 0) + 2 * weight
      steps.set(policy.namespace, spent)
      if (spent > mostSteps) break
      const then = evaluators.later.verdict(flow).allowed
      if (evaluators.today.verdict(flow).allowed === then) alike++
      else {
        unlike++
        // To find the reason, each habit is tried.
        steps.set(policy.namespace, spent + 12 * weight)
        noteFlow(flow, then === true)
      }
    }
  }
  let atListeners = 0
  const listeners = boundListeners(facts, later)
  for (const from of ends.Egress) {
    if (from.kind !== 'pod') continue
    const withRanges = evaluators.later.selecting(from.pod, 'Egress').filter((policy) => blocksOf(policy).length > 0)
    if (withRanges.length === 0) continue
    for (const listener of listeners) {
      const { length } = evaluators.later.opening(from.pod, 'Egress', listener.port)
      const spent = (steps.get(from.pod.namespace) ?? 0) + 4 * Math.max(1, length)
      steps.set(from.pod.namespace, spent)
      if (spent > mostSteps) break
      const differing = atListener(evaluators, reasonOf, from, listener, withRanges)
      if (differing === null) atListeners++
      else note(differing)
    }
  }
  const tooLarge = [...steps].filter(([, spent]) => spent > mostSteps).map(([namespace]) => namespace)
  return {
    differences: [...found.values()]
      .map(({ all, ...one }): PolicyDifference => {
        const texts = (isServed: boolean) => all.flatMap((own) => (own.isServed === isServed ? own.text : [])).sort()
        const connections = [...new Set([...texts(true), ...texts(false)])]
        return { ...one, connections, ...(all.some(({ isDns }) => isDns) && { hasDns: true }) }
      })
      .sort((a, b) => (a.effect === b.effect ? (a.policy < b.policy ? -1 : 1) : a.effect === 'opens' ? -1 : 1)),
    // What was cut off is not known to be unchanged.
    unchanged: atListeners + (tooLarge.length > 0 ? alike : countFlows(sides.all, ends, ports) - unlike),
    incomplete: [...new Set([...tooLarge, ...exceptions.incomplete])],
  }
}

/** One connection that the two decide differently. */
interface Differing {
  text: string
  opens: boolean
  reason: Reason
  deciders: Iterable<Policy>
  /** The server is known to have that port. */
  isServed: boolean
  isDns: boolean
}

/** Judges a pod as if it ran on the listener's node, where it may start next. null: both decide alike. */
function atListener(
  evaluators: Evaluators,
  reasonOf: ReturnType<typeof reasonFinder>,
  from: End,
  { node, address, port, protocol, isShared, guess }: BoundListener,
  policies: readonly Policy[],
): Differing | null {
  const flow: Flow = { from, to: atOwnNode(node, address), port, protocol }
  const opens = evaluators.later.verdict(flow).allowed === true
  if (opens === evaluators.today.verdict(flow).allowed) return null
  // A rule for the whole internet does not mean a port that it refuses at the node's usual address. A recorded call still blocks.
  const isNamed = policies.flatMap(blocksOf).some(({ cidr }) => !cidr.endsWith('/0') && isInCidr(address, cidr))
  if (isShared && (opens || !isNamed)) return null
  return {
    text: flowText({ ...flow, ...guess }, address),
    opens,
    reason: guess ? 'unlisted' : reasonOf(flow, 'Egress'),
    deciders: decidersAt(evaluators, flow, 'Egress'),
    isServed: guess === undefined,
    isDns: false,
  }
}

export interface Evaluators {
  today: Evaluator
  later: Evaluator
}

/** The policies that select the ends of a connection for either program, without those that can't matter at its port. */
function involvedIn(
  { today, later }: Evaluators,
  { from, to, port }: Flow,
): { policy: Policy; direction: Direction }[] {
  const of = (end: End, direction: Direction) => {
    if (end.kind !== 'pod') return []
    const [one, other] = [today.selecting(end.pod, direction), later.selecting(end.pod, direction)]
    const isSame = one.length === other.length && one.every((policy, at) => policy === other[at])
    const policies = isSame ? today.opening(end.pod, direction, port) : [...new Set([...one, ...other])]
    return policies.map((policy) => ({ policy, direction }))
  }
  return [...of(from, 'Egress'), ...of(to, 'Ingress')]
}

/** The ends whose policies together decide differently. */
export const differingEnds = ({ today, later }: Evaluators, flow: Flow): Direction[] =>
  directions.filter((direction) => today.allows(direction, flow) !== later.allows(direction, flow))

function decidersAt(evaluators: Evaluators, flow: Flow, direction: Direction): Policy[] {
  const { today, later } = evaluators
  const end = direction === 'Ingress' ? flow.to : flow.from
  if (end.kind !== 'pod') return []
  const involved = involvedIn(evaluators, flow).flatMap((one) => (one.direction === direction ? one.policy : []))
  const deciding = involved.filter(
    (policy) =>
      today.selects(policy, end.pod, direction) !== later.selects(policy, end.pod, direction) ||
      today.admits(policy, direction, flow) !== later.admits(policy, direction, flow),
  )
  // A correction of Cilium's own kind has decided, for these policies.
  return deciding.length > 0 ? deciding : [...later.selecting(end.pod, direction)]
}

/** The policies because of which the two decide differently. */
export const decidersOf = (evaluators: Evaluators, flow: Flow): Set<Policy> =>
  new Set(differingEnds(evaluators, flow).flatMap((direction) => decidersAt(evaluators, flow, direction)))

/** A pod that policies select in one direction, for either program. Places are those in the list of ends. */
interface Side {
  place: number
  direction: Direction
  policies: Policy[]
  /** The places of the peers that are worth judging. */
  peers(): number[]
}

function sidesOf({ kube }: Facts, ends: Record<Direction, readonly End[]>, { today, later }: Evaluators) {
  const common = ends.Ingress.filter(({ kind }) => kind !== 'node')
  const doubtful = doubtfulPeers(kube, common, [today, later])
  const suspects = new Set(kube.policies.filter((policy) => isSuspect(policy, later.enforcer)))
  const all = directions.flatMap((direction) => {
    const nodes = [...ends[direction].keys()].slice(common.length)
    return common.flatMap((end, place): Side[] => {
      if (end.kind !== 'pod') return []
      const policies = [...new Set([...today.selecting(end.pod, direction), ...later.selecting(end.pod, direction)])]
      const ofNodes = policies.some((policy) => suspects.has(policy)) ? nodes : []
      const peers = () => [...doubtful(place, direction), ...ofNodes]
      return policies.length === 0 ? [] : [{ place, direction, policies, peers }]
    })
  })
  const byPolicy = new Map<Policy, Side[]>()
  for (const side of all) for (const policy of side.policies) byPolicy.getOrInsert(policy, []).push(side)
  return { all, byPolicy }
}

/** The connections of a policy's pods that are worth judging. */
function* flowsOf(
  policy: Policy,
  sides: readonly Side[],
  ends: Record<Direction, readonly End[]>,
  ports: PortFinder,
): Generator<{ flow: Flow & Port; key: string }> {
  for (const { place, direction, peers } of sides) {
    for (const peer of peers()) {
      const pair = direction === 'Ingress' ? [peer, place] : [place, peer]
      const [from, to] = pair.map((one) => ends[direction][one])
      if (from === undefined || to === undefined) continue
      for (const port of ports.at(to, policy)) yield { flow: { from, to, ...port }, key: `${pair} ${portKey(port)}` }
    }
  }
}

/** How many connections `flowsOf` would make with all peers. Each has a port of its receiver, or of its sender's policies. */
function countFlows(sides: readonly Side[], ends: Record<Direction, readonly End[]>, ports: PortFinder): number {
  const portsOf = (direction: Direction) =>
    new Map(
      sides
        .filter((side) => side.direction === direction)
        .map(({ place, policies }) => [place, new Set(policies.flatMap(ports.ofPolicy).map(portKey))]),
    )
  const [receivers, senders] = [portsOf('Ingress'), portsOf('Egress')]
  const called = [...senders.values()].flatMap((some) => [...some])
  const callers = Map.groupBy(called, (port) => port)
  let count = 0
  for (const [place, to] of ends.Egress.entries()) {
    const own = new Set([...ports.servedBy(to).map(portKey), ...(receivers.get(place) ?? [])])
    count += own.size * (receivers.has(place) ? ends.Ingress.length - 1 : senders.size - Number(senders.has(place)))
    const notAgain = to.kind === 'node' ? own.union(ports.translated) : own
    count += called.length - (senders.get(place)?.difference(own).size ?? 0)
    for (const port of notAgain) count -= callers.get(port)?.length ?? 0
  }
  return count
}

/** Finds the one habit because of which an end's policies decide differently: today's program with only this habit of the other. */
export function reasonFinder({ kube }: Facts, later: Enforcer, today: Enforcer = kubeRouter) {
  const before = evaluatorOf(kube, today)
  const mixed = habits.map((habit) => ({ habit, evaluator: evaluatorOf(kube, { ...today, [habit]: later[habit] }) }))
  return (flow: Flow, direction: Direction): Reason => {
    const was = before.allows(direction, flow)
    const habit = mixed.find(({ evaluator }) => evaluator.allows(direction, flow) !== was)?.habit ?? 'several'
    if (habit !== 'matches' && habit !== 'seenAs') return habit
    const peer = direction === 'Ingress' ? flow.from : flow.to
    if (peer.kind === 'pod' && !peer.pod.hostNetwork) {
      const address = peer.pod.ip ?? ''
      if (habit === 'matches') return 'inRange'
      return later.seenAs({ role: 'pod', address }).includes(address) ? 'otherFamily' : 'newRange'
    }
    if (direction === 'Ingress') return habit === 'matches' ? 'fromNodes' : 'sender'
    return habit === 'matches' ? 'toNodes' : was ? 'exceptsNode' : 'wholeNode'
  }
}
