/**
 * One rollback can undo a run together with later runs. It then sees them as one run, in which the id of a later run's step begins
 * with that run's id. Each run keeps its own journal. Pure.
 */
import type { Plan } from './model.ts'
import type { RunState } from './state.ts'

/** No id of a step or of a run has it. */
const separator = '/'

const joinedId = (runId: string, id: string): string => `${runId}${separator}${id}`

/** The id that the step has in its own run. */
export const idInRun = (stepId: string): string => stepId.slice(stepId.indexOf(separator) + 1)

/** undefined: it is a step of the first run. */
export const laterRunOf = (stepId: string): string | undefined =>
  stepId.includes(separator) ? stepId.slice(0, stepId.indexOf(separator)) : undefined

/** @param later the oldest first */
export function joinedPlan(first: Plan, later: readonly { runId: string; plan: Plan }[]): Plan {
  const steps = later.flatMap(({ runId, plan }) =>
    plan.steps.map((step) => ({
      ...step,
      stepId: joinedId(runId, step.stepId),
      phaseId: joinedId(runId, step.phaseId),
    })),
  )
  return { ...first, steps: [...first.steps, ...steps] }
}

/** @param later the oldest first */
export function joinedState(first: RunState, later: readonly { runId: string; state: RunState }[]): RunState {
  const steps = new Map(first.steps)
  for (const { runId, state } of later)
    for (const step of state.steps.values()) {
      const stepId = joinedId(runId, step.stepId)
      const tasks = [...step.tasks].map(([target, task]) => {
        const intents = task.intents.map((intent) => ({ ...intent, stepId }))
        return [target, { ...task, intents }] as const
      })
      steps.set(stepId, { ...step, stepId, tasks: new Map(tasks) })
    }
  return { ...first, steps, finished: later.some(({ state }) => state.finished === null) ? null : first.finished }
}
