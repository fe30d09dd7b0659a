import type { Facts } from '../cluster/facts/facts.ts'
import { type AttemptClass, isConclusive } from '../cluster/probes/attempts.ts'
import type { ReachabilityFacts } from '../cluster/probes/facts.ts'
import { intentionsOf } from '../cluster/probes/intended.ts'
import { destinationText, type Path, pairText } from '../cluster/probes/pairs.ts'
import { followed } from '../cluster/probes/successors.ts'
import type { PairCompared } from '../evidence/baseline/compare-pairs.ts'
import type { Series } from '../evidence/baseline/evidence.ts'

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

function lookOf(outcome: AttemptClass): Look {
  switch (outcome) {
    case 'ok':
      return 'works'
    case 'refused':
    case 'unreachable':
    case 'reset':
      return 'refused'
    case 'timeout':
    case 'dns-failed':
      return outcome
    default:
      return 'unknown'
  }
}

const rank: Readonly<Record<Look, number | null>> = {
  works: 2,
  mixed: 1,
  refused: 0,
  timeout: 0,
  'dns-failed': 0,
  unknown: null,
}

/** All pairs that were tried before or after, in the order of `before`. Another way to fail is not a change. */
export function cellsOf(before: Tried, after: Tried): Cell[] {
  return [...new Set([...before.keys(), ...after.keys()])].flatMap((key): Cell[] => {
    const [then, now] = [before.get(key), after.get(key)]
    const pair = then ?? now
    if (pair === undefined) return []
    const [was, is] = [then && rank[then.seen.look], now && rank[now.seen.look]]
    const comparable = was !== undefined && was !== null && is !== undefined && is !== null
    const change = !comparable || was === is ? 'none' : is > was ? 'better' : 'worse'
    return [{ from: pair.from, to: pair.to, before: then?.seen ?? null, after: now?.seen ?? null, change, note: '' }]
  })
}

/** The same, with the verdicts of the statistics: a difference that may be chance is not a change. */
export function judgedCells(before: Tried, after: Tried, pairs: readonly PairCompared[]): Cell[] {
  const verdicts = new Map(pairs.map((pair) => [`${pair.from} ${destinationText(pair)}`, pair]))
  return cellsOf(before, after).map((cell) => {
    const pair = verdicts.get(`${cell.from} ${cell.to}`)
    if (pair === undefined) return cell
    const change = pair.verdict === 'worse' ? 'worse' : pair.verdict === 'fixed' ? 'better' : 'none'
    const p = pair.correctedP === null ? '' : ` (p ${pair.correctedP < 0.001 ? '< 0.001' : pair.correctedP.toFixed(3)})`
    return { ...cell, change, note: `${pair.note}${p}` }
  })
}

/** The cells of a run's two records. A loss that the owner meant is no change, and its note says why. */
export function recordedCells(before: Facts, after: Facts | null): Cell[] {
  const pairs = (after ? followed(before, after) : before).reachability ?? []
  const byText = new Map(pairs.map((pair) => [pairText(pair), pair]))
  const intentions = after && intentionsOf(before, after)
  return cellsOf(fromRecord(pairs), fromRecord(after?.reachability ?? [])).map((cell) => {
    const lost = cell.change === 'worse' && byText.get(`${cell.from} -> ${cell.to}`)
    const note = lost && intentions?.whyClosed(lost)
    return note ? { ...cell, change: 'none', note } : cell
  })
}
