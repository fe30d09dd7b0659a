/** Which runs a rollback undoes, and where it leads. */

import { BlockedError, InputError } from '../base/errors.ts'
import { ciliumUninstalled } from '../changes/release/uninstalled.ts'
import { parseFacts } from '../collect/schema.ts'
import type { Plan } from '../engine/model.ts'
import { beforeRun, lastInForce, rollbackCommand, rollbackTowards } from '../engine/next-commands.ts'
import type { RunStore, RunSummary } from '../engine/run-store.ts'
import { hasNoChanges, type RunState } from '../engine/state.ts'
import { traitsOf } from '../library/builtin.ts'
import type { Facts } from '../model/facts/facts.ts'
import { type Goal, goalOf } from '../rollback/rounds/goal.ts'
import { isSecondMove } from './earlier-releases/second-move.ts'

/** The value of `rollback --to` that undoes the move in place, together with the runs that have changed Cilium's values since. */
export const toFlannel = 'flannel'

export interface PlannedRun {
  runId: string
  plan: Plan
  facts: Facts
  state: RunState
}

/** null: the run is undone in reverse order. */
export const goalOfRun = (run: Pick<PlannedRun, 'plan' | 'facts'>, to: string | null): Goal | null =>
  isSecondMove(run) ? null : goalOf(run.plan, to, traitsOf)

export async function plannedRun(store: RunStore, { runId, state }: RunSummary): Promise<PlannedRun> {
  const { plan, facts } = await (await store.openRun(runId)).plan()
  const fix = 'Use the version of migrate that made the run'
  return { runId, plan, state, facts: parseFacts(facts, `the facts of run ${runId}`, fix) }
}

type Known = Pick<RunSummary, 'runId' | 'state'>
type Read<Run> = (run: Run) => Promise<Pick<PlannedRun, 'plan' | 'facts'>>

export interface WayToFlannel {
  move: string
  /** The oldest first. */
  later: readonly string[]
}

/** null: none of the runs is a move in place that can still be undone. @param runs the newest first */
export async function wayToFlannel<Run extends Known>(
  runs: readonly Run[],
  read: Read<Run>,
): Promise<WayToFlannel | null> {
  const later: string[] = []
  for (const run of runs) {
    const { runId, state } = run
    if (!state.next.includes('rollback') || (state.direction === 'forward' && hasNoChanges(state))) continue
    const { plan, facts } = await read(run)
    if (plan.steps.some(({ operation }) => operation === ciliumUninstalled.name)) return null
    if (goalOfRun({ plan, facts }, null)?.isFlannel) return { move: runId, later: [...state.takesAlong, ...later] }
    if (plan.steps.some(({ stage }) => stage !== undefined)) later.unshift(runId)
  }
  return null
}

export const wayToFlannelIn = async (store: RunStore): Promise<WayToFlannel | null> =>
  wayToFlannel(await store.runs(), (run) => plannedRun(store, run))

/** What a rollback says if the run that it is about has no change in force. */
export interface NothingToUndo {
  kind: 'nothing-to-undo'
  reason: string
  /** The commands that go further back, the shortest way first. */
  further: { goal: string; command: string }[]
}

export type RollbackChoice<Run> =
  /** `to`: a checkpoint of the run. `later`: the runs that are undone with it, the oldest first. */
  | { kind: 'run'; run: Run; to: string | undefined; later: readonly string[] }
  /** This machine has no run in force, but another machine may have begun a move. `otherwise` null: that must be so. */
  | { kind: 'cluster'; to: string | undefined; otherwise: NothingToUndo | null }
  | NothingToUndo

/**
 * Without `to`, a rollback is about the newest run, and never passes on to an earlier one (P36).
 * @param runs the newest first
 * @param to a checkpoint, `toFlannel`, or `beforeRun`
 * @throws InputError, BlockedError
 */
export async function chooseRollback<Run extends Known>(
  runs: readonly Run[],
  read: Read<Run>,
  to: string | undefined,
): Promise<RollbackChoice<Run>> {
  const [[newest], last] = [runs, lastInForce(runs)]
  const undo = (run: Run, kept?: string, later = run.state.takesAlong) =>
    ({ kind: 'run', run, to: kept, later }) as const
  const named = runs.find(({ runId }) => beforeRun(runId) === to)
  const isToFlannel = to === toFlannel && !last?.state.checkpoints.includes(to)
  if (to !== undefined && named === undefined && !isToFlannel)
    return last ? undo(last, to) : { kind: 'cluster', to, otherwise: null }
  if (to === undefined && last && !last.state.isSuperseded) return undo(last)

  const way = await wayToFlannel(runs, read)
  const move = runs.find(({ runId }) => runId === way?.move)
  if (way && move && (isToFlannel || named === move)) return undo(move, undefined, way.later)
  if (named && named === last) return undo(named)

  const further = [
    ...(last && last !== move ? [{ goal: `undo run ${last.runId}`, command: rollbackCommand(last.state) ?? '' }] : []),
    ...(way ? [{ goal: 'go back to flannel', command: rollbackTowards(toFlannel) }] : []),
  ]
  const run = isToFlannel ? await newestMove(runs, read) : (named ?? newest)
  const reason = run && whyNothing(run, run === last)
  const nothing = reason ? ({ kind: 'nothing-to-undo', reason, further } as const) : null
  const isElsewhere = (newest?.state.isTakenOver ?? true) || (last === undefined && (nothing !== null || isToFlannel))
  if (named === undefined && isElsewhere) return { kind: 'cluster', to: undefined, otherwise: nothing }
  if (nothing) return nothing
  if (run === undefined || isToFlannel)
    throw new InputError('this machine has no move in place that can be rolled back. Nothing was changed', {
      next: [...furtherText(further), withNewRun].join('. '),
    })
  throw new BlockedError(`${whyNot(run)}. Nothing was changed`, {
    next: [...furtherText(further), 'To see all runs: migrate status'].join('. '),
  })
}

const withNewRun =
  'To return to flannel with a new run, which restarts every pod: migrate plan --runbook cilium-to-flannel'

export const furtherText = (further: NothingToUndo['further']): string[] =>
  further.map(({ goal, command }) => `To ${goal}: ${command}`)

/** undefined: there is none, or a later run has changed the cluster in a way that is still in force. */
async function newestMove<Run extends Known>(runs: readonly Run[], read: Read<Run>): Promise<Run | undefined> {
  for (const run of runs) {
    if (!hasNoChanges(run.state)) return undefined
    if (goalOfRun(await read(run), null)?.isFlannel && run.state.finished === 'rolled-back') return run
  }
  return undefined
}

/** null: changes of the run are in force, or may be. */
function whyNothing({ runId, state }: Known, isLastInForce: boolean): string | null {
  if (state.finished === 'rolled-back') return `run ${runId} is rolled back already`
  if (state.isTakenOver) return null
  if (isLastInForce) return `the last run or resume changed nothing, and run ${runId} had ended before it`
  return hasNoChanges(state) ? `run ${runId} has changed nothing` : null
}

function whyNot({ runId, state }: Known): string {
  if (state.isTakenOver) return `run ${runId} was taken over by another run, so it can't be rolled back`
  if (rollbackCommand(state) === null) return `the changes of run ${runId} can't be undone`
  return `a later run is still in force, and must be undone before run ${runId}`
}
