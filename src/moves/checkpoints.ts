/** Where a move in place stands, by its plan or its journal. They have the ids of its steps, which no release changes. Pure. */
import { checkpointName } from '../engine/checkpoint-name.ts'
import type { Plan, PlannedStep } from '../engine/model.ts'
import { isInForce, notUndone, type RunState } from '../engine/state.ts'
import { idAmong } from './stages/earlier-releases/former-ids.ts'

export const trialStep = 'trial'

/** The checkpoint of the switch back. People type its name, and plans and journals have the id of its step. */
export const beforeSwitch = { name: checkpointName('proved'), stepId: 'proved' } as const

/** The step that `--until` and `rollback --to` mean. A runbook's own step `before-switch` keeps its name. */
export function stepNamed(steps: readonly Pick<PlannedStep, 'stepId'>[], id: string): string {
  const ids = steps.map(({ stepId }) => stepId)
  const isSwitchBack = id === beforeSwitch.name && !ids.includes(id) && ids.includes(beforeSwitch.stepId)
  return isSwitchBack ? beforeSwitch.stepId : idAmong(ids, id)
}

/** Whether a move in place has switched, and its commit has not begun. */
export function restsInTrial({ direction, finished, checkpoints, steps }: RunState): boolean {
  const later = [...steps].slice([...steps.keys()].indexOf(trialStep) + 1)
  const hasGoneOn = later.some(([, { tasks }]) => [...tasks.values()].some((task) => notUndone(task).length > 0))
  return finished === null && direction !== 'rollback' && checkpoints.includes(trialStep) && !hasGoneOn
}

/** Whether a move in place has been switched back, and has not gone on since. */
export const restsSwitchedBack = ({ direction, finished, checkpoints, steps }: RunState): boolean =>
  finished === null &&
  direction !== 'rollback' &&
  checkpoints.at(-1) === beforeSwitch.stepId &&
  steps.get('switch')?.status === 'undone'

export const isInPlace = ({ steps }: Plan): boolean => steps.some(({ stepId }) => stepId === 'keeper')

/** Whether the nodes show that the run is in the middle of a move in place. Up to 0.14.0, only their keepers did. */
export function isUnderWay(state: RunState): boolean {
  const [first, last] = state.steps.has('origin-kept') ? ['origin-kept', 'origin-gone'] : ['keeper', 'keeper-gone']
  // A rollback can't undo `last` on a node that is down.
  const isRollingBack = [...(state.steps.get(last)?.tasks.values() ?? [])].some(({ status }) => status === 'undone')
  return (
    state.finished === null &&
    isInForce(state, first) &&
    (!isInForce(state, last) || (state.direction === 'rollback' && isRollingBack))
  )
}

export const haveKeepers = (state: RunState): boolean =>
  state.steps.get('keeper')?.status === 'done' && !isInForce(state, 'keeper-gone')

/** Whether the nodes note flows for this run now. */
export const isWatched = (state: RunState): boolean =>
  !state.isTakenOver && isInForce(state, 'flows-watched') && !isInForce(state, 'flows-unwatched')

export const hasCommitted = (state: RunState): boolean => isInForce(state, 'commit')

export const isOnlySwitched = (state: RunState): boolean => isInForce(state, 'switch') && !hasCommitted(state)

/** Whether a node still has to be prepared, although the pods have switched. */
export const catchesUp = (state: RunState): boolean =>
  state.direction === 'forward' && state.steps.get('keeper')?.status === 'started' && isInForce(state, 'switch')

export const switchBack = `To switch back to flannel in seconds: migrate rollback --to ${beforeSwitch.name}`

/** For a check that fails between the switch and the commit. */
export const safeWayBack = (state: RunState): string | null =>
  state.direction === 'forward' && state.checkpoints.includes('switch') && !hasCommitted(state)
    ? `Nothing was committed. ${switchBack}`
    : null
