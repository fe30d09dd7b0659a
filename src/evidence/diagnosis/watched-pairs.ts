import { isPod } from '../../traffic/probes/pairs.ts'
import type { Evidence, Series } from '../baseline/evidence.ts'
import { blockLength, blocksOf } from '../statistics/blocks.ts'
import { type Proportion, proportionOfBlocks } from '../statistics/intervals.ts'
import type { Figure } from './diagnosis.ts'

/** One attempt that failed. */
export type Failure = WatchedPair['failures'][number]

/** A pair, and how its attempts ended while the cluster was watched. */
export type WatchedPair = ReturnType<typeof watchedPair>

/** A REJECT on the same node answers within microseconds. A busy machine may take longer. */
const instantMs = 500

export function watchedPair(series: Series) {
  // Without the source's network namespace, no connection was tried.
  const attempts = series.attempts.filter(([, , outcome]) => outcome !== 'no-netns')
  const failures = attempts
    .filter(([, , outcome]) => outcome !== 'ok')
    .map(([atMs, durationMs, outcome]) => ({ atMs, durationMs, outcome }))
  return { series, tried: attempts.length, failures }
}

/** Pairs that should connect: no policy denies them. */
export const expectedPairs = ({ series }: Evidence): WatchedPair[] =>
  series
    .filter(({ allowed }) => allowed !== false)
    .map(watchedPair)
    .filter(({ tried }) => tried > 0)

export const deniedPairs = ({ series }: Evidence): WatchedPair[] =>
  series.filter(({ allowed }) => allowed === false).map(watchedPair)

/** Connects sometimes. A pair that never connects has another cause: nothing listens, or there is no route. */
export const isIntermittent = ({ tried, failures }: WatchedPair): boolean =>
  failures.length > 0 && failures.length < tried

/** The attempt got an error back, at once or when the SYN was sent again. The kernel sends one ICMP error a second. */
export const gotError = ({ outcome }: Failure): boolean => outcome === 'refused' || outcome === 'unreachable'

export const gotErrorAtOnce = (failure: Failure): boolean => gotError(failure) && failure.durationMs < instantMs

export const tally = (pairs: readonly WatchedPair[]) => ({
  tried: pairs.reduce((sum, { tried }) => sum + tried, 0),
  failed: pairs.reduce((sum, { failures }) => sum + failures.length, 0),
})

/** Connects to an address, so DNS has no part in it. */
export const isByAddress = ({ series }: WatchedPair): boolean => series.kind !== 'dns' && series.sort !== 'dns'

/** Both ends are in the pod network. External addresses and the API servers fail for reasons of their own. */
export const isInCluster = ({ series }: WatchedPair): boolean => series.sort !== 'api' && series.sort !== 'external'

/** The pods of a pair that a policy selects in the pair's direction. */
export const selectedPods = ({ series }: WatchedPair): string[] => [
  ...(series.fromSelected && isPod(series.from) ? [series.from] : []),
  ...(series.toSelected && isPod(series.to) ? [series.to] : []),
]

export const isSelected = ({ series }: WatchedPair): boolean => series.fromSelected || series.toSelected

/** The nodes whose policy rules a connection of this pair passes. */
export const selectedNodes = ({ series }: WatchedPair): string[] => [
  ...(series.fromSelected ? [series.fromNode] : []),
  ...(series.toSelected && series.toNode !== null ? [series.toNode] : []),
]

/**
 * When the failures began. null: before the cluster was watched. Failures come in bursts, so a quiet time at the start
 * counts only if it is more than twice as long as the longest pause after it.
 */
export function beganMs(
  pairs: readonly WatchedPair[],
  { fromMs, untilMs }: Pick<Evidence, 'fromMs' | 'untilMs'>,
): number | null {
  const times = pairs.flatMap(({ failures }) => failures.map(({ atMs }) => atMs)).toSorted((a, b) => a - b)
  const [first] = times
  if (first === undefined) return null
  const pauses = times.map((at, index) => (times[index + 1] ?? untilMs) - at)
  const longest = pauses.reduce((most, pause) => Math.max(most, pause), 0)
  return first - fromMs > 2 * longest ? first : null
}

/** Whether each attempt failed, of all pairs together, in order of time. */
const failedInOrder = (pairs: readonly WatchedPair[]): boolean[] =>
  pairs
    .flatMap(({ series }) => series.attempts)
    .filter(([, , outcome]) => outcome !== 'no-netns')
    .toSorted(([a], [b]) => a - b)
    .map(([, , outcome]) => outcome !== 'ok')

/** Share of attempts that failed. Failures come in bursts that hit many attempts, which widens the interval. */
export function failureShare(pairs: readonly WatchedPair[]): Proportion {
  const failed = failedInOrder(pairs)
  return proportionOfBlocks(blocksOf(failed, blockLength([failed])))
}

/** With fewer independent tries than this, the interval would be nearly 0 to 100 % and is left out. */
const fewestForInterval = 3

/** Share of attempts that failed, in percent, with its interval if the cluster was watched for long enough. */
export function failureRate(what: string, pairs: readonly WatchedPair[]): Figure {
  const { share, interval, tries, effectiveTries } = failureShare(pairs)
  const figure: Figure = { what, value: tenths(100 * share), unit: '%' }
  return tries === 0 || effectiveTries < fewestForInterval
    ? figure
    : { ...figure, interval: [tenths(100 * interval[0]), tenths(100 * interval[1])] }
}

/** `47 of 120 (39.2 %)` */
export const shareText = ({ failed, tried }: ReturnType<typeof tally>): string =>
  `${failed} of ${tried}${tried === 0 ? '' : ` (${tenths((100 * failed) / tried)} %)`}`

export const tenths = (value: number) => Math.round(value * 10) / 10
