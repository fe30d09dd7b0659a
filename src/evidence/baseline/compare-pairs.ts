import { z } from 'zod'
import { editorOf } from '../../traffic/judge/edits.ts'
import { pairPath } from '../../traffic/judge/paths.ts'
import { isPlanned, whyOf } from '../../traffic/judge/verdict.ts'
import { type AttemptClass, isConclusive } from '../../traffic/probes/attempts.ts'
import type { ReachabilityFacts } from '../../traffic/probes/facts.ts'
import { attemptClasses } from '../../traffic/probes/facts.ts'
import { pairSchema, pairSorts } from '../../traffic/probes/pairs.ts'
import { compareShares, holm } from '../statistics/comparisons.ts'
import { countSchema, type Proportion, probabilitySchema, proportionSchema } from '../statistics/intervals.ts'
import type { Evidence, Series } from './evidence.ts'
import {
  burstSummarySchema,
  burstsOf,
  clustering,
  latencyModeSchema,
  latencyModes,
  type SeriesAttempt,
  summarizeBursts,
} from './patterns.ts'

/** `changed-kind`: still blocked, but in another way (rejected before, dropped now). `not-comparable`: `note` says why. */
export const pairVerdicts = ['worse', 'fixed', 'changed-kind', 'same', 'not-comparable'] as const
export type PairVerdict = (typeof pairVerdicts)[number]

/** A pair's attempts in one of the two periods. */
const sideSchema = z.object({
  attempts: countSchema,
  /** Attempts with a bad result: see isBad. */
  bad: proportionSchema,
  /** The most frequent outcome of the attempts that did not connect. null: all connected. */
  usualFailure: z.enum(attemptClasses).nullable(),
  bursts: burstSummarySchema.nullable(),
  /** Probability that bad attempts are this close together by chance. null: there are none, or all are bad. */
  clusteredP: probabilitySchema.nullable(),
  /** Of the attempts that connected. */
  modes: z.array(latencyModeSchema),
})
export type PairSide = z.infer<typeof sideSchema>

export const pairComparedSchema = z.object({
  ...pairSchema.omit({ kind: true }).shape,
  sort: z.enum(pairSorts),
  /** By the policies of the first period. null: unknown. */
  allowed: z.boolean().nullable(),
  before: sideSchema.nullable(),
  after: sideSchema.nullable(),
  verdict: z.enum(pairVerdicts),
  /** Of the difference in bad attempts. null: the periods cannot be compared. */
  p: probabilitySchema.nullable(),
  /** The same, corrected for the number of comparisons. */
  correctedP: probabilitySchema.nullable(),
  note: z.string(),
  /** Of one that fails more often: its name for `flows.accept`, and why it is meant to, or null. */
  loss: z.object({ name: z.string(), intended: z.string().nullable() }).exactOptional(),
})
export type PairCompared = z.infer<typeof pairComparedSchema>

/** If nothing changed, at most 5 % of comparisons say that something did. */
export const level = 0.05
/** A connection that takes this long lost its first SYN (RFC 6298: the SYN is sent again after 1 s). */
const lateMs = 1000

export const isMeasured = ([, , outcome]: SeriesAttempt) => isConclusive(outcome)

/** If policies forbid the pair: a connection. Otherwise: a failure, or a connection that took a second or more. */
export const isBad =
  (allowed: boolean | null) =>
  ([, durationMs, outcome]: SeriesAttempt): boolean =>
    allowed === false ? outcome === 'ok' : outcome !== 'ok' || durationMs >= lateMs

const notComparable = { verdict: 'not-comparable', p: null, correctedP: null } as const

/** Compares each pair in two periods, by name because addresses may change. `judgePairs` gives the verdicts. */
export function comparePairs(before: Evidence, after: Evidence): PairCompared[] {
  const was = new Map(before.series.map((one) => [one.id, one]))
  const is = new Map(after.series.map((one) => [one.id, one]))
  const { editOf, nameOf } = editorOf(before.facts, after.facts)
  return [...new Set([...was.keys(), ...is.keys()])].flatMap((id): PairCompared[] => {
    const [one, other] = [was.get(id), is.get(id)]
    const named = one ?? other
    if (!named) return []
    const pair = comparePair(named, one, other)
    if (!pair.before || !pair.after || pair.after.bad.share <= pair.before.bad.share) return [pair]
    const [should, outcome] =
      pair.allowed === false ? (['stay closed', 'ok'] as const) : (['answer', 'timeout'] as const)
    const path = pairPath({ ...endsOf(pair), outcome })
    const edit = editOf(path, should)
    const loss = should === 'answer' && {
      loss: { name: nameOf(path, should), intended: edit && isPlanned(edit) ? whyOf(edit) : null },
    }
    return [{ ...pair, ...loss, ...(edit && { ...notComparable, note: whyOf(edit) }) }]
  })
}

/** A pair's addresses may change within a period. */
const endsOf = ({ from, to, port, ipv6 }: PairCompared) => ({ from, to, port, ...(ipv6 && { ipv6 }), address: '' })

/** A line that loses 2 % of its packets makes up to a sixth of all attempts fail or come late. */
const lossyShare = 0.25

/** Whether so many more attempts are bad that lost packets do not explain it. No lost packet opens a forbidden pair. */
const isBeyondLosses = ({ before, after, allowed }: PairCompared): boolean =>
  before !== null && after !== null && (allowed === false || after.bad.interval[0] > before.bad.share + lossyShare)

/** Each period as one record for the judge. A pair has another outcome in the second only if the statistics confirm that. */
export function asRecords(pairs: readonly PairCompared[]): Record<'before' | 'now', ReachabilityFacts> {
  const both = pairs.flatMap((pair) => {
    const { before, after, allowed, verdict, loss } = pair
    if (!before?.attempts) return []
    const failing = (side: PairSide): AttemptClass => side.usualFailure ?? 'timeout'
    const worked = allowed === false ? before.bad.share === 1 : before.bad.share < 1
    const was = worked ? 'ok' : failing(before)
    const hasChanged =
      verdict === 'worse' || (loss !== undefined && verdict === 'not-comparable' && isBeyondLosses(pair))
    const is = !after?.attempts ? null : !hasChanged ? was : allowed === false ? 'ok' : failing(after)
    return { ends: { ...endsOf(pair), durationMs: 0 }, was, is }
  })
  return {
    before: both.map(({ ends, was }) => ({ ...ends, outcome: was })),
    now: both.flatMap(({ ends, is }) => (is === null ? [] : { ...ends, outcome: is })),
  }
}

function comparePair({ id, from, to, port, ipv6, sort, allowed }: Series, one?: Series, other?: Series): PairCompared {
  const [was = [], is = []] = [one, other].map((series) => series?.attempts.filter(isMeasured))
  const { before, after, p } = compareShares(was.map(isBad(allowed)), is.map(isBad(allowed)))
  const sides = { before: one ? sideOf(was, before, allowed) : null, after: other ? sideOf(is, after, allowed) : null }
  const pair = { id, from, to, port, ...(ipv6 && { ipv6 }), sort, allowed, ...sides }
  if (was.length > 0 && is.length > 0) return { ...pair, verdict: 'same', p, correctedP: null, note: '' }
  if (!other)
    return { ...pair, ...notComparable, note: 'not tried now: its source or its destination no longer exists' }
  const note = one ? `could not be tried ${was.length === 0 ? 'before' : 'now'}` : 'not tried before'
  return { ...pair, ...notComparable, note }
}

function sideOf(attempts: readonly SeriesAttempt[], bad: Proportion, allowed: boolean | null): PairSide {
  const failures = Map.groupBy(
    attempts.map(([, , outcome]) => outcome).filter((outcome) => outcome !== 'ok'),
    (outcome) => outcome,
  )
  const [usual] = [...failures].toSorted(([, a], [, b]) => b.length - a.length)
  return {
    attempts: attempts.length,
    bad,
    usualFailure: usual?.[0] ?? null,
    bursts: summarizeBursts(burstsOf(attempts, isBad(allowed))),
    clusteredP: clustering(attempts.map(isBad(allowed))),
    modes: latencyModes(attempts.flatMap(([, durationMs, outcome]) => (outcome === 'ok' ? [durationMs] : []))),
  }
}

/**
 * The comparisons of the whole cluster come first and get this share of the level. If they were corrected together with some
 * forty pairs, even a cluster that lost every fifth connection, and then none, would count as the same.
 */
const shareOfWhole = 1 / 3

/**
 * Gives each pair its verdict, worst first. If nothing changed, the chance that any verdict says otherwise is at most 5 %.
 * There are two families, the whole cluster and the pairs, each corrected by Holm. If all of the whole cluster's comparisons
 * show a change, the pairs also get that share of the level (parallel gatekeeping: Dmitrienko, Offen and Westfall,
 * Statistics in Medicine 22, 2003).
 * @param whole p-values of the comparisons of the whole cluster
 * @returns `whole`: the same p-values, corrected
 */
export function judgePairs(
  compared: readonly PairCompared[],
  whole: readonly number[],
): { pairs: PairCompared[]; whole: number[] } {
  const pairValues = compared.flatMap(({ p }) => (p === null ? [] : [p]))
  const correct = (pValues: readonly number[], share: number) => holm(pValues).map((p) => Math.min(1, p / share))
  const correctedWhole = correct(whole, pairValues.length === 0 ? 1 : shareOfWhole)
  const allChanged = correctedWhole.every((p) => p < level)
  const corrected = correct(pairValues, allChanged ? 1 : 1 - shareOfWhole).values()
  const pairs = compared
    .map((one) => ({ ...one, ...judge(one, one.p === null ? null : (corrected.next().value ?? null)) }))
    .toSorted((a, b) => pairVerdicts.indexOf(a.verdict) - pairVerdicts.indexOf(b.verdict))
  return { pairs, whole: correctedWhole }
}

type Judged = Pick<PairCompared, 'verdict' | 'correctedP' | 'note'>

function judge(one: PairCompared, correctedP: number | null): Judged {
  const { before, after, allowed, p } = one
  if (!before || !after || p === null) return { verdict: one.verdict, correctedP: null, note: one.note }
  const [was, is] = [before.bad.share, after.bad.share]
  if (correctedP !== null && correctedP < level) {
    if (is > was && !isBeyondLosses(one))
      return { verdict: 'same', correctedP, note: 'more attempts fail, but no more than a lossy line explains' }
    return { verdict: is > was ? 'worse' : 'fixed', correctedP, note: changeText(allowed, is > was, after) }
  }
  const kind = changedKind(before, after, allowed)
  if (kind !== null) return { verdict: 'changed-kind', correctedP, note: kind }
  const chance =
    was === is ? '' : `${is > was ? 'more' : 'fewer'} failed or late attempts than before, but that may be chance`
  return { verdict: 'same', correctedP, note: chance }
}

function changeText(allowed: boolean | null, isWorse: boolean, after: PairSide): string {
  if (allowed === false)
    return isWorse ? 'connects now, although policies forbid it' : 'no longer connects; policies forbid it'
  if (!isWorse) return after.bad.hits === 0 ? 'every attempt connects in time now' : 'fewer attempts fail'
  if (after.bad.hits < after.bad.tries) return 'more attempts fail'
  return after.usualFailure === null ? 'every attempt takes a second or more now' : 'no attempt connects now'
}

/** An error that was sent back, or silence. */
const kindOf = (outcome: AttemptClass | null) =>
  outcome === 'timeout' ? 'silence' : outcome === null || outcome === 'dns-failed' ? null : 'error'

/** For a pair that never connects: how the failure changed. null: it did not. */
function changedKind(before: PairSide, after: PairSide, allowed: boolean | null): string | null {
  const never = ({ attempts, bad }: PairSide) => bad.share === (allowed === false ? 0 : 1) && attempts > 0
  const [was, is] = [kindOf(before.usualFailure), kindOf(after.usualFailure)]
  if (!never(before) || !never(after) || was === null || is === null || was === is) return null
  const outcomes = `${before.usualFailure} before, ${after.usualFailure} now`
  return was === 'error' && allowed === false
    ? `${outcomes}: expected, because kube-router rejects and Cilium drops`
    : outcomes
}
