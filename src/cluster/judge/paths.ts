/** The results of all kinds of probes, in one form. Pure. */
import type { Facts } from '../facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { type AttemptClass, isConclusive } from '../probes/attempts.ts'
import type { TriedDoor } from '../probes/doors.ts'
import { outside, pathsFromInside, pathsFromOutside } from '../probes/entrances.ts'
import { exitAnswers } from '../probes/exits.ts'
import type { Datagrams, Exit, ProbedState, ReachabilityFacts, TrafficPath } from '../probes/facts.ts'
import { pairText, socketText } from '../probes/pairs.ts'
import { type AnyPath, hopsOf } from '../probes/path-ends.ts'
import { keyOf } from '../probes/traffic-paths.ts'
import type { Result } from './verdict.ts'

/** The families of facts that are compared with a record. `probed` is compared with the cluster's policies instead. */
export const recordedFamilies = ['reachability', 'ways', 'entrances', 'doors', 'datagrams', 'exits'] as const
export type PathFamily = (typeof recordedFamilies)[number] | 'probed'

/** What each sort of path has besides. */
interface Sorts {
  pair: Omit<ReachabilityFacts[number], 'durationMs'>
  way: TrafficPath & Pick<TriedDoor, 'hasRepeated'>
  door: TriedDoor & { from: string }
  /** One of its sizes. */
  datagram: Datagrams & { bytes: number }
  exit: Exit
  policy: ProbedState['policies'][number]
  dns: ProbedState['dns'][number]
  'host-port': ProbedState['hostPorts'][number]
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

export const wayPath = (one: Sorts['way']): Tried<'way'> => ({
  ...one,
  sort: 'way',
  key: keyOf(one),
  result: one.from === outside && one.outcome === 'other' ? 'untried' : resultOf(one.outcome),
})

const doorPath = (one: TriedDoor): Tried<'door'> => ({
  ...one,
  from: outside,
  sort: 'door',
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

export const exitPath = (one: Exit): Tried<'exit'> => ({
  ...one,
  sort: 'exit',
  key: `exit ${one.flow ?? `pod on ${one.fromNode}`} ${socketText(one.address, one.port)}`,
  result: exitAnswers(one) ? 'answers' : isConclusive(one.outcome) ? 'silent' : 'untried',
})

type Repeated = Pick<ProbedState['policies'][number], 'id' | 'outcomes'>

export const repeatedPath = <S extends Sort, One extends Repeated>(sort: S, one: One) => {
  const isAnswered = one.outcomes.includes('ok')
  const result: Result = isAnswered ? 'answers' : one.outcomes.every(isConclusive) ? 'silent' : 'untried'
  return { ...one, sort, key: `${sort} ${one.id}`, result }
}

const readers: Record<PathFamily, (facts: Facts) => Tried[]> = {
  reachability: ({ reachability }) => (reachability ?? []).map(pairPath),
  ways: (facts) => pathsFromInside(facts).map(wayPath),
  entrances: (facts) => pathsFromOutside(facts).map(wayPath),
  doors: ({ doors = [] }) => doors.map(doorPath),
  datagrams: ({ datagrams = [] }) => datagrams.flatMap(datagramPaths),
  exits: ({ exits = [] }) => exits.map(exitPath),
  probed: ({ probed }) => [
    ...(probed?.policies ?? []).map((one) => repeatedPath('policy', one)),
    ...(probed?.dns ?? []).map((one) => repeatedPath('dns', one)),
    ...(probed?.hostPorts ?? []).map((one) => repeatedPath('host-port', one)),
  ],
}

/** Whether its client, or all pods of one of its hops, were deleted while it was tried. */
function hasEnded(path: AnyPath, facts: Facts, ended: readonly string[]): boolean {
  const podsOfHops = hopsOf(path, facts).map(({ backends }) =>
    backends.flatMap(({ end }) => (end.kind === 'pod' ? namespacedName(end.pod) : [])),
  )
  return [[path.from], ...podsOfHops].some((pods) => pods.length > 0 && pods.every((pod) => ended.includes(pod)))
}

export function pathsOf(facts: Facts, families: readonly PathFamily[]): Tried[] {
  const { ended } = facts
  return families
    .flatMap((family) => readers[family](facts))
    .map((one) =>
      ended && one.result === 'silent' && hasEnded(one, facts, ended) ? { ...one, result: 'untried' } : one,
    )
}
