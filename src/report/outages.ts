import type { OutageSpan, Plan } from '../engine/model.ts'
import type { JournalEntry } from '../engine/records.ts'
import type { Evidence } from '../evidence/baseline/evidence.ts'
import { expectedPairs, isIntermittent } from '../evidence/diagnosis/watched-pairs.ts'
import type { PairOutages } from '../evidence/outages/outages.ts'
import type { Facts } from '../model/facts/facts.ts'
import { editorOf } from '../traffic/judge/edits.ts'
import { pairPath } from '../traffic/judge/paths.ts'
import { isPlanned } from '../traffic/judge/verdict.ts'
import { pairId, pathOfId } from '../traffic/probes/pairs.ts'
import { isEffective } from './plan-summary.ts'

/** What was interrupted while one step ran. */
export interface StepOutage {
  /** The step, or `undoing STEP`. */
  stepId: string
  /** What the plan announced as interrupted. */
  what: string
  /** null: rollbacks announce nothing. */
  expectedMs: number | null
  /** How long it lasted, by the journal. null: the announcement is about connections between pods. */
  lasted: readonly Interruption[] | null
  /** null: not measured. */
  pairs: readonly PairOutage[] | null
}

/** One interruption of one pair. */
export interface PairOutage {
  pair: string
  ms: number
  failedAttempts: number
  /** The pair also failed before the run. */
  beforehand: boolean
  /** The pair loses single attempts so often that chance explains this many in a row. */
  byChance?: true
}

/** A pair whose destination is the Service of the Kubernetes API. */
export const toTheApi = />service:default\/kubernetes:\d+$/

/** While the API is down, only connections to its Service are expected to fail, and none between pods. */
export const expectedOf = ({ lasted, expectedMs }: StepOutage, pair: string): number | null =>
  lasted === null || toTheApi.test(pair) ? expectedMs : 0

/** Whether a pair was interrupted for longer than announced. Lost packets say nothing about a length. */
export const isOverdue = ({ ms, failedAttempts, byChance }: PairOutage, expectedMs: number | null): boolean =>
  expectedMs !== null && ms > expectedMs && failedAttempts > 1 && !byChance

/** A run probes about 40 pairs. */
const rare = 1e-4

function mayBeChance({ attempts, outages }: PairOutages, inARow: number): boolean {
  const singles = outages.filter(({ failedAttempts }) => failedAttempts === 1).length
  return inARow > 1 && attempts * (singles / attempts) ** inARow > rare
}

/** The row of interruptions that began while this step was rolled back. */
const undoing = (stepId: string) => `undoing ${stepId}`

/**
 * Compares the measured outages with the announced ones. An outage belongs to the step during which it began, or whose
 * rollback was running. Failed connections to the API during its announced outage belong to the step that announced it.
 * Steps with an outage that was not announced are in the list too, steps that never ran are not. Rolled back steps come
 * last. Without measurements,
 * `pairs` is null.
 * @param beforehand pairs that also failed before the run, so the run may not be the cause
 */
export function stepOutages(
  plan: Plan,
  journal: readonly JournalEntry[],
  pairs: readonly PairOutages[],
  beforehand: readonly string[],
): StepOutage[] {
  const starts = journal.flatMap((entry) => {
    if (entry.kind === 'step-started') return [{ name: entry.stepId, atMs: Date.parse(entry.time) }]
    return entry.kind === 'undo-intent' ? [{ name: undoing(entry.stepId), atMs: Date.parse(entry.time) }] : []
  })
  const nameAt = (atMs: number) => starts.findLast((start) => start.atMs <= atMs)?.name ?? null
  const apiDown = plan.steps.flatMap(({ stepId, outage }) =>
    outage?.lasts === undefined ? [] : interruptions(stepId, outage.lasts, journal).map((one) => ({ stepId, ...one })),
  )
  const apiDownAt = (atMs: number) =>
    apiDown.find(({ startMs, endMs }) => startMs <= atMs && (endMs === null || atMs <= endMs))?.stepId ?? null
  const measured = pairs.flatMap((pair) =>
    pair.outages.map(({ startMs, lengthMs, failedAttempts }) => {
      const { id } = pair
      const chance = mayBeChance(pair, failedAttempts) && { byChance: true as const }
      const name = (toTheApi.test(id) ? apiDownAt(startMs) : null) ?? nameAt(startMs)
      return { name, pair: id, ms: lengthMs, failedAttempts, beforehand: beforehand.includes(id), ...chance }
    }),
  )
  const pairsOf = (name: string) =>
    pairs.length === 0 ? null : measured.filter((one) => one.name === name).map(({ name: _, ...one }) => one)

  const hasRun = new Set(starts.map(({ name }) => name))
  function unannounced(stepId: string, what: string, expectedMs: number | null): StepOutage[] {
    const own = pairsOf(stepId)
    return own?.length ? [{ stepId, what, expectedMs, lasted: null, pairs: own }] : []
  }
  const forward = plan.steps.flatMap((step): StepOutage[] => {
    const announced = isEffective(step) && hasRun.has(step.stepId) ? step.outage : undefined
    if (announced === undefined) return unannounced(step.stepId, 'nothing', 0)
    const { what, expectedMs, lasts } = announced
    const lasted = lasts === undefined ? null : interruptions(step.stepId, lasts, journal)
    return [{ stepId: step.stepId, what, expectedMs, pairs: pairsOf(step.stepId), lasted }]
  })
  const backward = plan.steps.toReversed().flatMap(({ stepId }) => unannounced(undoing(stepId), '', null))
  return [...forward, ...backward]
}

/** One interruption, with the times of the journal's entries. */
export interface Interruption {
  startMs: number
  /** null: it had not ended when the journal ends. */
  endMs: number | null
  wayBack: boolean
}

/**
 * How long an outage lasted, by the journal alone. The journal is written before and after each change, so the result
 * is right even if this process was killed in between. A step that ran twice, after a rollback to a checkpoint, has two
 * interruptions.
 */
export function interruptions(stepId: string, span: OutageSpan, journal: readonly JournalEntry[]): Interruption[] {
  const found: Interruption[] = []
  let begun = new Set<string>()
  let open: Interruption | null = null
  /** Changes of the rollback's last step that are not undone yet. */
  const left = new Set<number>()
  const begin = (entry: { time: string; target: string }, wayBack: boolean) => {
    begun.add(entry.target)
    if (open !== null || begun.size < span.targets) return
    open = { startMs: Date.parse(entry.time), endMs: null, wayBack }
    found.push(open)
  }
  const end = (time: string) => {
    if (open !== null) open.endMs = Date.parse(time)
    open = null
    begun = new Set()
  }
  for (const entry of journal) {
    switch (entry.kind) {
      case 'intent':
        if (entry.stepId === stepId) begin(entry, false)
        if (entry.stepId === span.wayBack.until) left.add(entry.seq)
        break
      case 'gate-passed':
      case 'checkpoint':
        if (entry.stepId === span.until) end(entry.time)
        break
      case 'undo-intent':
        if (entry.stepId === span.wayBack.from) begin(entry, true)
        break
      case 'undone':
        if (entry.stepId !== span.wayBack.until) break
        left.delete(entry.intent)
        if (left.size === 0) end(entry.time)
        break
      case 'rollback-finished':
        if (entry.to === null) end(entry.time)
    }
  }
  return found
}

/** For `outagesOf`: the pairs that need not answer when the run has ended, by the judge's list. */
export function meantSilences(before: Facts | null, after: Facts | null): (id: string) => number | null {
  const [failed, editor] = [failedBefore(before), before && after && editorOf(before, after)]
  return (id) => {
    // If the record begins while policies are off, such a pair connects at first.
    if (failed.has(id)) return Number.POSITIVE_INFINITY
    const path = pathOfId(id)
    const edit = path && editor?.editOf(pairPath({ ...path, address: '', outcome: 'timeout' }), 'answer')
    return after && edit && isPlanned(edit) ? Date.parse(after.readAt) : null
  }
}

/** Ids of the pairs that did not connect when the run recorded them, before its first change. */
const failedBefore = (before: Pick<Facts, 'reachability'> | null): ReadonlySet<string> =>
  new Set((before?.reachability ?? []).filter(({ outcome }) => outcome !== 'ok').map(pairId))

/**
 * Pairs that already failed before a run: sometimes in the baseline, or in what the run recorded before its first
 * change.
 */
export function interruptedBeforehand(
  before: Pick<Facts, 'reachability'> | null,
  baseline: Evidence | null,
): readonly string[] {
  const watched = baseline === null ? [] : expectedPairs(baseline).filter(isIntermittent)
  return [...new Set([...failedBefore(before), ...watched.map(({ series }) => series.id)])]
}
