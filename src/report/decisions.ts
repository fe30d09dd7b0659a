/** The steps at which a guided run always asks. */

import type { Plan, PlannedStep } from '../engine/model.ts'
import { isOfStage } from '../model/earlier-releases/stages.ts'
import { mayChange } from './plan-summary.ts'

/** The steps that make a rollback dearer or impossible, and those that begin a stage or a phase's interruptions. */
export function decisionsOf({ steps }: Plan): PlannedStep[] {
  const decisions: PlannedStep[] = []
  for (const step of steps.filter(mayChange)) {
    const isFinal = step.pointOfNoReturn !== undefined || (step.undo !== undefined && 'impossible' in step.undo)
    const isDecided = decisions.at(-1)?.phaseId === step.phaseId
    if (isFinal || (!isDecided && (step.outage !== undefined || isOfStage(step)))) decisions.push(step)
  }
  return decisions
}

/** The steps after this one that run without a question, and the decision that ends them. */
export function stretchAfter(plan: Plan, stepId: string): { steps: PlannedStep[]; next: PlannedStep | undefined } {
  const later = plan.steps.slice(plan.steps.findIndex((step) => step.stepId === stepId) + 1)
  const next = decisionsOf(plan).find((step) => later.includes(step))
  return { steps: later.slice(0, next && later.indexOf(next)).filter(mayChange), next }
}
