import { combinationln } from 'jstat'
import { z } from 'zod'
import { runsOf } from '../statistics/blocks.ts'
import { countSchema, proportion, proportionSchema } from '../statistics/intervals.ts'
import type { Series } from './evidence.ts'

export type SeriesAttempt = Series['attempts'][number]

/** Consecutive attempts that failed. A burst lasts until the next good attempt began, or until the last failed one ended. */
export const burstsOf = (attempts: readonly SeriesAttempt[], isBad: (attempt: SeriesAttempt) => boolean) =>
  runsOf(attempts.map(isBad)).map(([first, next]) => {
    const [startMs = 0] = attempts[first] ?? []
    const [lastMs = 0, durationMs = 0] = attempts[next - 1] ?? []
    return { startMs, lengthMs: (attempts[next]?.[0] ?? lastMs + durationMs) - startMs }
  })

export const burstSummarySchema = z.object({
  bursts: countSchema,
  longestMs: z.number(),
  medianMs: z.number(),
  /** From the end of one burst to the start of the next. null: there is only one. */
  medianGapMs: z.number().nullable(),
})
export type BurstSummary = z.infer<typeof burstSummarySchema>

export function summarizeBursts(bursts: ReturnType<typeof burstsOf>): BurstSummary | null {
  if (bursts.length === 0) return null
  const lengths = bursts.map(({ lengthMs }) => lengthMs)
  const gaps = bursts.slice(1).map(({ startMs }, index) => {
    const before = bursts[index]
    return before ? startMs - before.startMs - before.lengthMs : 0
  })
  return {
    bursts: bursts.length,
    longestMs: Math.max(...lengths),
    medianMs: median(lengths),
    medianGapMs: gaps.length === 0 ? null : median(gaps),
  }
}

/** The middle number, or the lower of the two in the middle. */
function median(numbers: readonly number[]): number {
  const sorted = numbers.toSorted((a, b) => a - b)
  return sorted[Math.floor((sorted.length - 1) / 2)] ?? Number.NaN
}

/**
 * The probability that hits are this close together by chance: the runs test of Wald and Wolfowitz, one-sided and exact.
 * null: all are hits, or none.
 */
export function clustering(hits: readonly boolean[]): number | null {
  const some = hits.filter(Boolean).length
  const others = hits.length - some
  if (some === 0 || others === 0) return null
  const runs = hits.filter((hit, at) => at === 0 || hit !== hits[at - 1]).length
  let p = 0
  for (let count = 2; count <= runs; count++) p += probabilityOfRuns(count, some, others)
  return Math.min(1, p)
}

/** The probability of exactly so many runs in a random order of `a` hits and `b` misses. */
function probabilityOfRuns(runs: number, a: number, b: number): number {
  const half = Math.floor(runs / 2)
  const all = choose(a + b, a)
  const orders = (ofA: number, ofB: number) => Math.exp(choose(a - 1, ofA - 1) + choose(b - 1, ofB - 1) - all)
  return runs % 2 === 0 ? 2 * orders(half, half) : orders(half, half + 1) + orders(half + 1, half)
}

/** ln C(n, k), or -Infinity if that is 0. */
const choose = (n: number, k: number) => (k < 0 || k > n ? Number.NEGATIVE_INFINITY : combinationln(n, k))

/** A group of similar durations, apart from all others. */
export const latencyModeSchema = z.object({
  medianMs: z.number(),
  fromMs: z.number(),
  untilMs: z.number(),
  share: proportionSchema,
})
export type LatencyMode = z.infer<typeof latencyModeSchema>

/** Two groups are apart if the gap is this wide, and the upper one begins at twice the end of the lower one. */
const gapMs = 100
const gapFactor = 2
/** Fewer durations than this are outliers and no group. */
const leastCount = 3

/**
 * Groups of durations, fastest first. A healthy path has one. "Fast or 5 s" has two. SYNs that are sent again after 1 s, 3 s
 * and 7 s add more. Shares are of all durations, with outliers.
 */
export function latencyModes(durationsMs: readonly number[]): LatencyMode[] {
  const groups: number[][] = []
  let last: number | undefined
  for (const duration of durationsMs.toSorted((a, b) => a - b)) {
    const apart = last === undefined || (duration - last >= gapMs && duration >= gapFactor * last)
    if (apart) groups.push([duration])
    else groups.at(-1)?.push(duration)
    last = duration
  }
  return groups
    .filter((group) => group.length >= leastCount)
    .map((group) => ({
      medianMs: median(group),
      fromMs: group[0] ?? Number.NaN,
      untilMs: group.at(-1) ?? Number.NaN,
      share: proportion(group.length, durationsMs.length),
    }))
}
