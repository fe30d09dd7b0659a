import { checkpointName } from './checkpoint-name.ts'
import { changesInForce, hasNoChanges, isInForce, isUntouched, type RunState } from './state.ts'

/**
 * The commands with which a run can continue. Errors and `status` name only these: a rollback that would be refused is not
 * among them.
 */
export function nextCommands(state: RunState): string[] {
  return state.next.flatMap((verb) => (verb === 'resume' ? ['migrate resume'] : (rollbackCommand(state) ?? [])))
}

/** The same for the end of an error: `migrate resume (or: migrate rollback)`. */
export function nextCommandText(state: RunState): string {
  const [first = 'migrate status', ...others] = nextCommands(state)
  return others.length === 0 ? first : `${first} (or: ${others.join(', ')})`
}

/** The latest step with a change in force that can't be undone. undefined: there is none. */
const lastIrreversibleStep = (state: RunState) =>
  [...state.steps.keys()].findLast((stepId) => changesInForce(state, stepId).some(({ canUndo }) => !canUndo))

/** The checkpoints that a rollback can return to. */
export function reachableCheckpoints(state: RunState): readonly string[] {
  const step = lastIrreversibleStep(state)
  if (step === undefined) return state.checkpoints
  const index = state.checkpoints.indexOf(step)
  return index === -1 ? [] : state.checkpoints.slice(index)
}

export const toListCheckpoints = 'To list its checkpoints: migrate status'

/**
 * The newest run of which a rollback has something to undo. An ended one whose changes can't be undone is passed over, or it would
 * bar the way to the runs before it.
 */
export const lastInForce = <Run extends { state: RunState }>(runs: readonly Run[]): Run | undefined =>
  runs.find(
    ({ state }) =>
      state.next.includes('rollback') &&
      !isUntouched(state) &&
      (state.finished === null || (!hasNoChanges(state) && rollbackCommand(state) !== null)),
  )

/** What follows for each run from the others. @param runs the newest first */
export function amongOthers<Run extends { runId: string; state: RunState }>(runs: readonly Run[]): Run[] {
  const taken = runs.flatMap(({ state }) => state.takesAlong)
  return runs.map((run, index) => {
    const { runId, state } = run
    // One that a rollback has taken along continues only as a part of it. An older one without a change has a plan that is out of date.
    if (taken.includes(runId) || (index > 0 && isUntouched(state))) return { ...run, state: { ...state, next: [] } }
    return index > 0 && state.finished === 'done' ? { ...run, state: { ...state, isSuperseded: true } } : run
  })
}

/** The value of `rollback --to` that undoes this run, and no earlier one. */
export const beforeRun = (runId: string | null): string => `before-${runId}`

/** The command that undoes as much as can be undone. null: nothing can be. */
export function rollbackCommand(state: RunState): string | null {
  if (lastIrreversibleStep(state) === undefined)
    return rollbackTowards(state.isSuperseded ? beforeRun(state.runId) : null)
  const [to] = reachableCheckpoints(state)
  if (to === undefined) return null
  const ids = [...state.steps.keys()]
  return ids.slice(ids.indexOf(to) + 1).some((stepId) => isInForce(state, stepId)) ? rollbackTowards(to) : null
}

/** @param to the checkpoint that is kept. null: none */
export const rollbackTowards = (to: string | null): string =>
  `migrate rollback${to === null ? '' : ` --to ${checkpointName(to)}`}`
