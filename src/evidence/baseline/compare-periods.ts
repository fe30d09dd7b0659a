import { z } from 'zod'
import { type Block, merged } from '../statistics/blocks.ts'
import { compareCounts, sumsOf } from '../statistics/comparisons.ts'
import {
  bothProportions,
  countSchema,
  type Proportion,
  probabilitySchema,
  proportionSchema,
  type Rate,
  rateOfParts,
  rateSchema,
} from '../statistics/intervals.ts'
import {
  comparePairs,
  isBad,
  isMeasured,
  judgePairs,
  level,
  type PairCompared,
  type PairVerdict,
  pairComparedSchema,
  pairVerdicts,
} from './compare-pairs.ts'
import type { Evidence } from './evidence.ts'
import { compareWorkloads, workloadChangeSchema } from './observed/compare.ts'

/** One figure of the whole cluster in two periods. */
const comparedSchema = <T>(figure: z.ZodType<T>) =>
  z.object({
    before: figure,
    after: figure,
    /** Corrected for all comparisons of these periods. */
    p: probabilitySchema,
    /** Whether the confidence intervals overlap. */
    overlap: z.boolean(),
    /** `fixed`: at most 1 % is left, and the intervals do not overlap. */
    change: z.enum(['fixed', 'better', 'same', 'worse']),
  })
export type Compared<T> = z.infer<ReturnType<typeof comparedSchema<T>>>
export type Change = Compared<unknown>['change']

/** A remaining share this small counts as none: a restarting pod or a busy node is enough for it. */
const hardlyAny = 0.01

type Found<T> = Pick<Compared<T>, 'before' | 'after' | 'p'>

/** Of the pods that started during a period, those whose first allowed connection failed. */
const newPodsSchema = z.object({ tried: countSchema, failed: countSchema })

export const periodsComparedSchema = z.object({
  /** The connections that failed before, and those of the workloads themselves that fail now. */
  workloads: z.array(workloadChangeSchema),
  pairs: z.array(pairComparedSchema),
  verdicts: z.record(z.enum(pairVerdicts), countSchema),
  /** Failed or late attempts of all pairs that policies do not forbid. null: no pair was tried in both periods. */
  failures: comparedSchema(proportionSchema).nullable(),
  /** Packets that kube-router rejected, per hour. null: not counted in both periods. */
  rejects: comparedSchema(rateSchema).nullable(),
  /** Only counted: they are too few for a verdict. Absent unless pods started in both periods. */
  newPods: z.object({ before: newPodsSchema, after: newPodsSchema }).exactOptional(),
  notMeasured: z.array(z.string()),
})
export type PeriodsCompared = z.infer<typeof periodsComparedSchema>

/** Attempts and packets are counted in parts of this length. */
const partMs = 1000

export function comparePeriods(before: Evidence, after: Evidence): PeriodsCompared {
  const compared = comparePairs(before, after)
  const failures = compareFailures(before, after, compared)
  const rejects = compareRejects(before, after)
  const { pairs, whole } = judgePairs(
    compared,
    [failures, rejects].flatMap((one) => one?.p ?? []),
  )
  const corrected = whole.values()
  const newPods = { before: newPodsOf(before), after: newPodsOf(after) }
  const count = (verdict: PairVerdict) => pairs.filter((one) => one.verdict === verdict).length
  return {
    workloads: compareWorkloads(before, after),
    pairs,
    verdicts: Object.fromEntries(pairVerdicts.map((one) => [one, count(one)])) as Record<PairVerdict, number>,
    failures: failures && judged(failures, corrected.next().value ?? 1, ({ share }) => share),
    rejects: rejects && judged(rejects, corrected.next().value ?? 1, ({ perHour }) => perHour),
    ...(newPods.before.tried > 0 && newPods.after.tried > 0 && { newPods }),
    notMeasured: [
      ...before.notMeasured.map((what) => `before: ${what}`),
      ...after.notMeasured.map((what) => `now: ${what}`),
    ],
  }
}

const newPodsOf = ({ freshPods = [] }: Evidence): z.infer<typeof newPodsSchema> => ({
  tried: new Set(freshPods.map(({ pod }) => pod)).size,
  failed: new Set(freshPods.flatMap(({ pod, attempts }) => (attempts[0]?.[2] === 'ok' ? [] : pod))).size,
})

/** What breaks one pair also breaks others at the same moment. So all pairs are counted together, second by second. */
function compareFailures(before: Evidence, after: Evidence, pairs: readonly PairCompared[]): Found<Proportion> | null {
  const open = new Set(pairs.filter(({ allowed, p }) => allowed !== false && p !== null).map(({ id }) => id))
  const [was, is] = [before, after].map((evidence) => failuresBySecond(evidence, open))
  if (!was || !is || was.length === 0 || is.length === 0) return null
  const hits = (parts: readonly Block[]) => parts.map((part) => part.hits)
  const { p, length } = compareCounts(hits(was), hits(is))
  const [first, second] = bothProportions(merged(was, length), merged(is, length))
  return { before: first, after: second, p }
}

function failuresBySecond(evidence: Evidence, ids: ReadonlySet<string>): Block[] {
  const parts = Array.from({ length: partsOf(evidence) }, () => ({ hits: 0, tries: 0 }))
  const bad = isBad(true)
  for (const { id, attempts } of evidence.series) {
    if (!ids.has(id)) continue
    for (const attempt of attempts) {
      const part = parts[Math.floor((attempt[0] - evidence.fromMs) / partMs)]
      if (!part || !isMeasured(attempt)) continue
      part.tries++
      if (bad(attempt)) part.hits++
    }
  }
  return parts.filter(({ tries }) => tries > 0)
}

const partsOf = ({ fromMs, untilMs }: Evidence, lengthMs = partMs) =>
  Math.max(0, Math.floor((untilMs - fromMs) / lengthMs))

function compareRejects(before: Evidence, after: Evidence): Found<Rate> | null {
  const [was, is] = [rejectsBySecond(before), rejectsBySecond(after)]
  if (!was || !is) return null
  const { p, length } = compareCounts(was, is)
  const rate = (parts: readonly number[], leastDispersion = 1) =>
    rateOfParts(sumsOf(parts, length), length * partMs, leastDispersion)
  const first = rate(was)
  return { before: first, after: rate(is, first.dispersion), p }
}

/** null: no node was sampled. */
function rejectsBySecond(evidence: Evidence): number[] | null {
  const sampled = evidence.rejects.filter(({ samplesMs }) => samplesMs.length > 1)
  const increments = sampled.flatMap(({ rejects }) => rejects.flatMap((pod) => pod.increments))
  return sampled.length === 0 || partsOf(evidence) === 0 ? null : countsIn(evidence, increments, partMs)
}

/** The packets that were rejected in each part of a period. The last part also gets the rest. */
export function countsIn(
  evidence: Evidence,
  increments: readonly (readonly [number, number])[],
  lengthMs: number,
): number[] {
  const parts = new Array<number>(Math.max(1, partsOf(evidence, lengthMs))).fill(0)
  for (const [atMs, packets] of increments) {
    const part = Math.min(parts.length - 1, Math.max(0, Math.floor((atMs - evidence.fromMs) / lengthMs)))
    parts[part] = (parts[part] ?? 0) + packets
  }
  return parts
}

function judged<T extends { interval: readonly [number, number] }>(
  { before, after }: Found<T>,
  p: number,
  figureOf: (one: T) => number,
): Compared<T> {
  const overlap = before.interval[0] <= after.interval[1] && after.interval[0] <= before.interval[1]
  const [was, is] = [figureOf(before), figureOf(after)]
  const isGone = is <= hardlyAny * was && !overlap
  const change: Change = p >= level ? 'same' : is > was ? 'worse' : isGone ? 'fixed' : 'better'
  return { before, after, p, overlap, change }
}
