/** Which runs a rollback undoes, and where it leads. */
import { parseFacts } from '../cluster/collect/schema.ts'
import type { Facts } from '../cluster/facts/facts.ts'
import { ciliumUninstalled } from '../cluster/release/uninstalled.ts'
import { type Goal, goalOf } from '../cluster/rollback/goal.ts'
import type { Plan } from '../engine/model.ts'
import type { RunStore, RunSummary } from '../engine/run-store.ts'
import { hasNoChanges, type RunState } from '../engine/state.ts'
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
  isSecondMove(run) ? null : goalOf(run.plan, to)

export async function plannedRun(store: RunStore, { runId, state }: RunSummary): Promise<PlannedRun> {
  const { plan, facts } = await (await store.openRun(runId)).plan()
  const fix = 'Use the version of migrate that made the run'
  return { runId, plan, state, facts: parseFacts(facts, `the facts of run ${runId}`, fix) }
}

export interface WayToFlannel {
  move: string
  /** The oldest first. */
  later: readonly string[]
}

/** null: none of the runs is a move in place that can still be undone. @param runs the newest first */
export async function wayToFlannel<Run extends Pick<RunSummary, 'runId' | 'state'>>(
  runs: readonly Run[],
  read: (run: Run) => Promise<Pick<PlannedRun, 'plan' | 'facts'>>,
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
