import type { PairCompared } from '../evidence/baseline/compare-pairs.ts'
import type { Series } from '../evidence/baseline/evidence.ts'
import type { Facts } from '../model/facts/facts.ts'
import { judge, ofSort } from '../traffic/judge/judge.ts'
import { followed } from '../traffic/judge/successors.ts'
import { whyOf } from '../traffic/judge/verdict.ts'
import { type AttemptClass, isConclusive } from '../traffic/probes/attempts.ts'
import type { ReachabilityFacts } from '../traffic/probes/facts.ts'
import { destinationText, type Path, pairText } from '../traffic/probes/pairs.ts'
import { probability } from './numbers.ts'

/** The result of a pair at one time. `mixed`: some attempts worked and some did not. */
export type Look = 'works' | 'mixed' | 'refused' | 'timeout' | 'dns-failed' | 'unknown'

/** A pair at one time. */
export interface Seen {
  look: Look
  /** In numbers: `600 of 600 attempts`, `refused`. */
  text: string
}

/** A pair before and after. null: not tried at that time. */
export interface Cell {
  from: string
  /** With its port. */
  to: string
  before: Seen | null
  after: Seen | null
  change: 'none' | 'better' | 'worse'
  /** A remark about the change, or empty. */
  note: string
}

export type Tried = ReadonlyMap<string, { from: string; to: string; seen: Seen }>

const triedBy = <P extends Path>(pairs: readonly P[], seen: (pair: P) => Seen): Tried =>
  new Map(pairs.map((one) => [pairText(one), { from: one.from, to: destinationText(one), seen: seen(one) }]))

export const fromRecord = (attempts: ReachabilityFacts): Tried =>
  triedBy(attempts, ({ outcome }) => ({ look: lookOf(outcome), text: outcome }))

export const fromSeries = (series: readonly Series[]): Tried =>
  triedBy(series, ({ attempts }) => seenOf(attempts.map(([, , outcome]) => outcome)))

function seenOf(outcomes: readonly AttemptClass[]): Seen {
  const tried = outcomes.filter(isConclusive)
  const worked = tried.filter((outcome) => outcome === 'ok').length
  const counts = [...Map.groupBy(tried, (outcome) => outcome)].toSorted(([, a], [, b]) => b.length - a.length)
  const failed = counts.filter(([outcome]) => outcome !== 'ok')
  const text = `${worked} of ${tried.length} attempts worked${failed.map(([outcome, list]) => `, ${list.length} ${outcome}`).join('')}`
  if (tried.length === 0) return { look: 'unknown', text: 'not tried' }
  if (worked === tried.length) return { look: 'works', text }
  if (worked > 0) return { look: 'mixed', text }
  return { look: lookOf(failed[0]?.[0] ?? 'other'), text }
}

const looks: Partial<Record<AttemptClass, Look>> = {
  ok: 'works',
  refused: 'refused',
  unreachable: 'refused',
  reset: 'refused',
  timeout: 'timeout',
  'dns-failed': 'dns-failed',
}
const lookOf = (outcome: AttemptClass): Look => looks[outcome] ?? 'unknown'

const cellOf = ({ from, to }: { from: string; to: string }, before: Seen | null, after: Seen | null): Cell => ({
  from,
  to,
  before,
  after,
  change: 'none',
  note: '',
})

/** The pairs of two periods, with the verdicts of the statistics: a difference that may be chance is not a change. */
export function judgedCells(before: Tried, after: Tried, pairs: readonly PairCompared[]): Cell[] {
  const verdicts = new Map(pairs.map((pair) => [pairText(pair), pair]))
  return [...new Map([...before, ...after])].map(([key, ends]) => {
    const [cell, pair] = [cellOf(ends, before.get(key)?.seen ?? null, after.get(key)?.seen ?? null), verdicts.get(key)]
    if (pair === undefined) return cell
    const change = pair.verdict === 'worse' ? 'worse' : pair.verdict === 'fixed' ? 'better' : 'none'
    const p = pair.correctedP === null ? '' : ` (${probability(pair.correctedP)})`
    return { ...cell, change, note: `${pair.note}${p}` }
  })
}

/** The pairs of a run's two records, with the judge's verdicts. A loss that was planned is no change, and its note says why. */
export function recordedCells(before: Facts, after: Facts | null): Cell[] {
  const recorded = fromRecord((after ? followed(before, after) : before).reachability ?? [])
  if (!after?.reachability) return [...recorded.values()].map((one) => cellOf(one, one.seen, null))
  const tried = fromRecord(after.reachability)
  return ofSort(judge(before, after), 'pair').map((pair): Cell => {
    const { should, result, verdict, edit } = pair
    const [then, now] = [recorded, tried].map((side) => side.get(pairText(pair))?.seen ?? null)
    const cell = cellOf({ from: pair.from, to: destinationText(pair) }, then ?? null, now ?? null)
    if (verdict === 'broken') return { ...cell, change: 'worse' }
    if (should === 'stay closed' && result === 'answers') return { ...cell, change: 'better' }
    return should === 'answer' && edit ? { ...cell, note: whyOf(edit) } : cell
  })
}
