import type { Plan, PlannedStep, Target } from '../engine/model.ts'
import type { EngineEvent } from '../engine/operator.ts'
import { isEffective, isRollbackOnly, placeText } from './plan-summary.ts'

interface Heading {
  step: PlannedStep
  /** `4/37`, or `+` for a step that the plan does not list. */
  place: string
  /** Where it may act. */
  targets: Target[]
}

/**
 * Follows the events of a run, and says before which of them a step gets its heading. A step that had nothing to do when the
 * plan was made gets one only if the run finds work for it. `hidden`: the event is of a step that acts only on rollback.
 */
export function stepHeadings(): (event: EngineEvent) => Heading | 'hidden' | null {
  let plan: Plan | null = null
  let unlisted: PlannedStep | null = null
  return (event) => {
    if (event.kind === 'run-started') plan = event.plan
    if (event.kind === 'rollback-started') unlisted = null
    if (event.kind === 'step-started') {
      const { step } = event
      unlisted = isEffective(step) ? null : step
      if (unlisted !== null || plan === null) return null
      const targets = [...step.tasks.map(({ target }) => target), ...(step.unread ?? [])]
      return { step, place: placeText(plan, step.stepId), targets }
    }
    if (unlisted === null || !/^(task-|drift$)/.test(event.kind)) return null
    if (isRollbackOnly(unlisted) && /^task-(started|done|in-doubt)$/.test(event.kind)) return 'hidden'
    const step = unlisted
    unlisted = null
    return { step, place: '+', targets: step.targets ?? [] }
  }
}
