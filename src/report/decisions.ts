/** The steps at which a guided run always asks. */

import type { Plan, PlannedStep } from '../engine/model.ts'
import { isOfStage } from '../model/earlier-releases/stages.ts'
import { mayChange } from './plan-summary.ts'

/** The steps that make a rollback dearer or impossible, and those that begin a stage or a phase's interruptions. */
function decisionsAmong(steps: readonly PlannedStep[]): PlannedStep[] {
  const decisions: PlannedStep[] = []
  for (const step of steps.filter(mayChange)) {
    const isFinal = step.pointOfNoReturn !== undefined || (step.undo !== undefined && 'impossible' in step.undo)
    const isDecided = decisions.at(-1)?.phaseId === step.phaseId
    if (isFinal || (!isDecided && (step.outage !== undefined || isOfStage(step)))) decisions.push(step)
  }
  return decisions
}

const isOwn = ({ operation = '' }: PlannedStep): boolean => operation.startsWith('own.')

/**
 * The step whose question comes before this one, and the steps that then run first. The user's own steps just before a decision
 * prepare it, so they wait for its answer.
 */
export function questionBefore({ steps }: Plan, step: PlannedStep): { asked: PlannedStep; first: PlannedStep[] } {
  if (!isOwn(step)) return { asked: step, first: [] }
  const later = steps.slice(steps.findIndex(({ stepId }) => stepId === step.stepId) + 1).filter(mayChange)
  const next = later.find((one) => !isOwn(one))
  const prepares = next?.phaseId === step.phaseId && decisionsAmong(steps.filter((one) => !isOwn(one))).includes(next)
  return prepares ? { asked: next, first: [step, ...later.slice(0, later.indexOf(next))] } : { asked: step, first: [] }
}

const withQuestions = (plan: Plan): PlannedStep[] => plan.steps.filter((one) => questionBefore(plan, one).asked === one)

export const decisionsOf = (plan: Plan): PlannedStep[] => decisionsAmong(withQuestions(plan))

/** The steps after this one that run without a question, and the decision that ends them. */
export function stretchAfter(plan: Plan, stepId: string): { steps: PlannedStep[]; next: PlannedStep | undefined } {
  const all = withQuestions(plan)
  const later = all.slice(all.findIndex((step) => step.stepId === stepId) + 1)
  const next = decisionsAmong(all).find((step) => later.includes(step))
  return { steps: later.slice(0, next && later.indexOf(next)).filter(mayChange), next }
}
