import type { EngineEvent } from '../engine/events.ts'
import type { Plan, PlannedStep, Target } from '../engine/model.ts'
import { isEffective, isRollbackOnly, placeText, roughly, takesMs } from './plan-summary.ts'

interface Heading {
  step: PlannedStep
  /** `4/37`, or `+` for a step that the plan does not list. */
  place: string
  /** Where it may act. */
  targets: Target[]
  /** `Prepare: about 4 min left in all` */
  progress: string
  beginsPhase: boolean
}

function progressAt({ steps }: Plan, step: PlannedStep, until: string | undefined): string {
  const last = steps.findIndex(({ stepId }) => stepId === until)
  const left = steps.slice(
    steps.findIndex(({ stepId }) => stepId === step.stepId),
    last < 0 ? undefined : last + 1,
  )
  return `${step.phaseTitle}: about ${roughly(takesMs(left))} left in all`
}

/**
 * Follows the events of a run, and says before which of them a step gets its heading. A step that had nothing to do when the
 * plan was made gets one only if the run finds work for it. `hidden`: the event is of a step that acts only on rollback.
 * @param until where the run will stop
 */
export function stepHeadings(until?: string): (event: EngineEvent) => Heading | 'hidden' | null {
  let plan: Plan | null = null
  let phaseId: string | null = null
  const headingOf = (step: PlannedStep, place: string, targets: Target[]): Heading => {
    const beginsPhase = step.phaseId !== phaseId
    phaseId = step.phaseId
    return { step, place, targets, beginsPhase, progress: plan ? progressAt(plan, step, until) : step.phaseTitle }
  }
  let unlisted: PlannedStep | null = null
  return (event) => {
    if (event.kind === 'run-started') plan = event.plan
    if (event.kind === 'rollback-started') unlisted = null
    if (event.kind === 'step-started') {
      const { step } = event
      unlisted = isEffective(step) ? null : step
      if (unlisted !== null || plan === null) return null
      const targets = [...step.tasks.map(({ target }) => target), ...(step.unread ?? [])]
      return headingOf(step, placeText(plan, step.stepId), targets)
    }
    if (unlisted === null || !/^(task-|drift$)/.test(event.kind)) return null
    if (isRollbackOnly(unlisted) && /^task-(started|done|in-doubt)$/.test(event.kind)) return 'hidden'
    const step = unlisted
    unlisted = null
    return headingOf(step, '+', step.targets ?? [])
  }
}
