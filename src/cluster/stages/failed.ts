/** How a run goes on if the user's values make a stage fail. A run never changes its plan, so corrected values need a new one. Pure. */
import type { Plan } from '../../engine/model.ts'
import { rollbackTowards } from '../../engine/next-commands.ts'
import type { AboutFailure } from '../../engine/session.ts'
import { notUndone, type RunState } from '../../engine/state.ts'
import type { PlanningContext } from '../steps/declare.ts'
import { firstFew } from '../steps/finding.ts'
import { changesRead } from '../values/ignored-keys.ts'
import { stagesOf } from './stages.ts'

/** Whether its stages lead to the user's values, so that `migrate run` plans what is left of them. */
export const appliesValues = ({ runbook, source }: Plan): boolean => runbook === 'your-cilium' && source === undefined

/** The targets that a step has changed, or may have. */
const changedBy = ({ steps }: RunState, stepId: string): string[] =>
  [...(steps.get(stepId)?.tasks.values() ?? [])]
    .filter((task) => notUndone(task).length > 0)
    .map(({ target }) => target)

/** The stage at whose end an unfinished run stands, with no change of a later one in force. undefined: it stands elsewhere. */
export function stageAtRest(plan: Plan, state: RunState): string | undefined {
  if (!appliesValues(plan) || !state.next.includes('resume') || state.direction !== 'forward') return undefined
  const steps = plan.steps.filter(({ stage }) => stage !== undefined)
  const at = steps.findLastIndex(({ stepId, phaseId }) => stepId === phaseId && state.checkpoints.includes(stepId))
  return steps.slice(at + 1).some(({ stepId }) => changedBy(state, stepId).length > 0) ? undefined : steps[at]?.stepId
}

const mostKeys = 20

/** null: the step belongs to no stage that has changed Cilium's values. */
export function aboutFailedStage(
  context: PlanningContext & { begun: Plan },
  state: RunState,
  failedId: string,
): AboutFailure | null {
  const { begun: plan, inventory } = context
  const failed = plan.steps.find(({ stepId }) => stepId === failedId)
  if (!appliesValues(plan) || failed?.stage === undefined) return null
  const stages = stagesOf(context)
  const id = stages.find((one) => one.id === failed.phaseId)?.sharesWith ?? failed.phaseId
  const at = stages.findIndex((one) => one.id === id)
  const stage = stages[at]
  if (stage === undefined || changedBy(state, `${id}-values`).length === 0) return null

  const restarts = plan.steps.filter(
    ({ phaseId, operation }) => phaseId === id && operation === 'stage.agent-restarted',
  )
  const restarted = restarts.flatMap(({ stepId }) => changedBy(state, stepId))
  const others = inventory.nodes.map(({ name }) => name).filter((name) => !restarted.includes(name))
  const agents =
    restarted.length === 0
      ? 'It has restarted no Cilium agent'
      : `It has restarted Cilium's agent on ${others.length === 0 ? 'every node' : `${firstFew(restarted)}, and not on ${firstFew(others)}`}`
  const keys = firstFew(changesRead(context, stage.before, stage.values), mostKeys)
  return {
    lines: [`The stage ${id} changes these Helm values: ${keys}`, `${agents}. Nothing was rolled back.`],
    instead: `If your values are the cause, undo this stage: ${rollbackTowards(stages[at - 1]?.id ?? null)}. Then correct them, and run: migrate run`,
  }
}
