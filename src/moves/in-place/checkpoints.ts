/** The two checkpoints of a move in place that people name. Pure. */
import { checkpointName } from '../../engine/checkpoint-name.ts'
import type { PlannedStep } from '../../engine/model.ts'
import { isInForce, notUndone, type RunState } from '../../engine/state.ts'

/** The checkpoint of the switch back. People type its name, and plans and journals have the id of its step. */
export const beforeSwitch = { name: checkpointName('proved'), stepId: 'proved' } as const

/** The step that `--until` and `rollback --to` mean. A runbook's own step `before-switch` keeps its name. */
export function stepNamed(steps: readonly Pick<PlannedStep, 'stepId'>[], id: string): string {
  const isPlanned = (wanted: string) => steps.some(({ stepId }) => stepId === wanted)
  return id === beforeSwitch.name && !isPlanned(id) && isPlanned(beforeSwitch.stepId) ? beforeSwitch.stepId : id
}

/** Whether a move in place has switched, and its commit has not begun. */
export function restsInTrial({ direction, finished, checkpoints, steps }: RunState): boolean {
  const later = [...steps].slice([...steps.keys()].indexOf('trial') + 1)
  const hasGoneOn = later.some(([, { tasks }]) => [...tasks.values()].some((task) => notUndone(task).length > 0))
  return finished === null && direction !== 'rollback' && checkpoints.includes('trial') && !hasGoneOn
}

/** Whether a move in place has been switched back, and has not gone on since. */
export const restsSwitchedBack = ({ direction, finished, checkpoints, steps }: RunState): boolean =>
  finished === null &&
  direction !== 'rollback' &&
  checkpoints.at(-1) === beforeSwitch.stepId &&
  steps.get('switch')?.status === 'undone'

export const switchBack = `To switch back to flannel in seconds: migrate rollback --to ${beforeSwitch.name}`

/** For a check that fails between the switch and the commit. */
export const safeWayBack = (state: RunState): string | null =>
  state.direction === 'forward' && state.checkpoints.includes('switch') && !isInForce(state, 'commit')
    ? `Nothing was committed. ${switchBack}`
    : null
