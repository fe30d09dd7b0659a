/** The results of all kinds of probes, in one form. Pure. */

import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type AttemptClass, isConclusive } from '../probes/attempts.ts'
import { hasPassed, type LargePath } from '../probes/directions.ts'
import { egressAnswers } from '../probes/egress.ts'
import { outside, pathsFromInside, pathsFromOutside } from '../probes/exposed-ports.ts'
import type { Datagrams, Egress, NewPod, ProbedState, ReachabilityFacts, TrafficPath } from '../probes/facts.ts'
import type { TriedFirewalledPort } from '../probes/firewalled-ports.ts'
import { type Path, pairText, socketText } from '../probes/pairs.ts'
import { type AnyPath, hopsOf } from '../probes/path-ends.ts'
import { keyOf } from '../probes/traffic-paths.ts'
import type { JudgedFlow } from './flows.ts'
import type { Result } from './verdict.ts'

/** The families of facts that hold the results of probes. A record has them all, and a check reads them all. */
export const probeFamilies = ['reachability', 'ways', 'entrances', 'doors', 'datagrams', 'exits', 'probed'] as const
type ProbeFamily = (typeof probeFamilies)[number]

const newPodOn = 'new pod on '

/** The families by which a check asks for a new pod on each of these nodes, and the nodes that it has asked for. */
export const newPodsOn = (nodes: readonly string[]) => nodes.map((node) => `${newPodOn}${node}` as const)
export const changedIn = (families: readonly string[]): string[] =>
  families.flatMap((name) => (name.startsWith(newPodOn) ? name.slice(newPodOn.length) : []))

/** What each sort of path has besides. */
interface Sorts {
  pair: Omit<ReachabilityFacts[number], 'durationMs'>
  'north-south': TrafficPath & Pick<TriedFirewalledPort, 'hasRepeated'>
  firewalled: TriedFirewalledPort & { from: string }
  /** One of its sizes. */
  datagram: Datagrams & { bytes: number }
  egress: Egress
  policy: ProbedState['policies'][number]
  dns: ProbedState['dns'][number]
  'host-port': ProbedState['hostPorts'][number]
  /** Large packets from one node to another. */
  large: Path & LargePath
  tunnel: AnyPath & NonNullable<ProbedState['tunnels']>[number]
  /** `flow` is the name of its start. `how`: why it got no network, or how an attempt ended. */
  'new-pod': AnyPath & { fromNode: string; how: string }
  /** What the nodes saw of a recorded flow. `from` and `to` are workloads or networks. */
  flow: Path & { seen: JudgedFlow; text: string }
}
export type Sort = keyof Sorts

/** A path as it was tried at one time. `key`: the same in every record. */
export type Tried<Of extends Sort = Sort> = { [S in Of]: Sorts[S] & { sort: S; key: string; result: Result } }[Of]

const resultOf = (outcome: AttemptClass): Result =>
  outcome === 'ok' ? 'answers' : outcome === 'no-netns' ? 'untried' : 'silent'

export const pairPath = (one: Sorts['pair']): Tried<'pair'> => ({
  ...one,
  sort: 'pair',
  key: `pair ${pairText(one)}`,
  result: resultOf(one.outcome),
})

export const northSouthPath = (one: Sorts['north-south']): Tried<'north-south'> => ({
  ...one,
  sort: 'north-south',
  key: keyOf(one),
  result: one.from === outside && one.outcome === 'other' ? 'untried' : resultOf(one.outcome),
})

const firewalledPath = (one: TriedFirewalledPort): Tried<'firewalled'> => ({
  ...one,
  from: outside,
  sort: 'firewalled',
  key: `door ${socketText(one.address, one.port)}`,
  result: one.outcome === 'open' ? 'answers' : one.outcome === 'other' ? 'untried' : 'silent',
})

const datagramPaths = (one: Datagrams): Tried<'datagram'>[] =>
  one.sentBytes.map((bytes) => ({
    ...one,
    bytes,
    sort: 'datagram',
    key: `datagram ${one.id} ${bytes}`,
    result: one.arrivedBytes === null ? 'untried' : one.arrivedBytes.includes(bytes) ? 'answers' : 'silent',
  }))

export const egressPath = (one: Egress): Tried<'egress'> => ({
  ...one,
  sort: 'egress',
  key: `exit ${one.flow ?? `pod on ${one.fromNode}`} ${socketText(one.address, one.port)}`,
  result: egressAnswers(one) ? 'answers' : isConclusive(one.outcome) ? 'silent' : 'untried',
})

type Repeated = Pick<ProbedState['policies'][number], 'id' | 'outcomes'>

export const repeatedPath = <S extends Sort, One extends Repeated>(sort: S, one: One) => {
  const isAnswered = one.outcomes.includes('ok')
  const result: Result = isAnswered ? 'answers' : one.outcomes.every(isConclusive) ? 'silent' : 'untried'
  return { ...one, sort, key: `${sort} ${one.id}`, result }
}

function largePath(one: LargePath): Tried<'large'> {
  const isStuck = one.results.some(({ result }) => result === 'stuck')
  const ends = { from: `node:${one.fromNode}`, to: `node:${one.toNode}`, port: 0 }
  const result = hasPassed(one) ? 'answers' : isStuck ? 'silent' : 'untried'
  return { ...one, ...ends, sort: 'large', key: `large ${one.fromNode} ${one.toNode}`, result }
}

const tunnelPath = (one: NonNullable<ProbedState['tunnels']>[number]): Tried<'tunnel'> => ({
  ...one,
  from: `node:${one.fromNode}`,
  to: `node:${one.toNode}`,
  sentBytes: [],
  sort: 'tunnel',
  key: `tunnel ${one.fromNode} ${one.toNode}`,
  result: one.isOpen ? 'answers' : 'silent',
})

/** `from` of the paths of a new pod, and the name of its start in `accept`. */
const [newPod, newPodStart] = ['new-pod', 'new-pod -> sandbox/cni']

function newPodPaths({ node, untried, failure, paths }: NewPod): Tried<'new-pod'>[] {
  const own = { from: newPod, fromNode: node, sort: 'new-pod' } as const
  const start = { ...own, to: `node:${node}`, port: 0, flow: newPodStart, key: `new-pod ${node}` }
  if (untried !== null) return [{ ...start, how: untried, result: 'untried' }]
  if (failure !== null) return [{ ...start, how: failure, result: 'silent' }]
  return paths.map(({ to, port, outcome }) => {
    const result = outcome === 'other' ? 'untried' : resultOf(outcome)
    return to === 'itself'
      ? { ...start, how: `its node can't connect to it (${outcome})`, result }
      : { ...own, to, port, key: `new-pod ${node} ${to}`, how: outcome, result }
  })
}

const readers: Record<ProbeFamily | 'newPods', (facts: Facts) => Tried[]> = {
  reachability: ({ reachability }) => (reachability ?? []).map(pairPath),
  ways: (facts) => pathsFromInside(facts).map(northSouthPath),
  entrances: (facts) => pathsFromOutside(facts).map(northSouthPath),
  doors: ({ doors = [] }) => doors.map(firewalledPath),
  datagrams: ({ datagrams = [] }) => datagrams.flatMap(datagramPaths),
  exits: ({ exits = [] }) => exits.map(egressPath),
  probed: ({ probed }) => [
    ...(probed?.policies ?? []).map((one) => repeatedPath('policy', one)),
    ...(probed?.dns ?? []).map((one) => repeatedPath('dns', one)),
    ...(probed?.hostPorts ?? []).map((one) => repeatedPath('host-port', one)),
    ...(probed?.large ?? []).map(largePath),
    ...(probed?.tunnels ?? []).map(tunnelPath),
  ],
  newPods: ({ newPods = [] }) => newPods.flatMap(newPodPaths),
}

/** Whether its client, or all pods of one of its hops, were deleted while it was tried. */
function hasEnded(path: AnyPath, facts: Facts, ended: readonly string[]): boolean {
  const podsOfHops = hopsOf(path, facts).map(({ backends }) =>
    backends.flatMap(({ end }) => (end.kind === 'pod' ? namespacedName(end.pod) : [])),
  )
  return [[path.from], ...podsOfHops].some((pods) => pods.length > 0 && pods.every((pod) => ended.includes(pod)))
}

export type PathFamily = keyof typeof readers

export function pathsOf(facts: Facts, families: readonly PathFamily[]): Tried[] {
  const { ended } = facts
  return families
    .flatMap((family) => readers[family](facts))
    .map((one) =>
      ended && one.result === 'silent' && hasEnded(one, facts, ended) ? { ...one, result: 'untried' } : one,
    )
}
