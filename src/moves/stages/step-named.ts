import type { Plan } from '../../engine/model.ts'
import { beforeSwitch } from '../in-place/checkpoints.ts'
import { stageOrder } from './stages.ts'

/**
 * The step that `--until` and `rollback --to` mean. A stage that shares a restart has no steps for it, and what was `unproved` may
 * have a stage now. Scripts still name those steps: each means the same step of the last stage before it.
 * @returns `id` itself, if the plan has that step or none that stands for it
 */
export function stepNamed(steps: readonly Pick<Plan['steps'][number], 'stepId'>[], id: string): string {
  const isPlanned = (wanted: string) => steps.some(({ stepId }) => stepId === wanted)
  if (id === beforeSwitch.name && !isPlanned(id) && isPlanned(beforeSwitch.stepId)) return beforeSwitch.stepId
  const stages = stageOrder.map((stage) => stage.id)
  const stage = stages.findLast((one) => isPlanned(one) && id.startsWith(`${one}-`)) ?? 'unproved'
  const hasOwnSteps = isPlanned(`${stage}-values`)
  if (isPlanned(id) || hasOwnSteps || !id.startsWith(stage)) return id
  const inPlan = steps.map(({ stepId }) => stepId).filter((one) => stages.includes(one))
  const earlier = isPlanned(stage) ? inPlan.slice(0, inPlan.indexOf(stage)) : inPlan
  const host = earlier.findLast((one) => isPlanned(id === stage ? one : `${one}-values`))
  const meant = `${host}${id.slice(stage.length)}`
  return isPlanned(meant) ? meant : id
}
