/** Up to 0.18.0, a plan said only in its titles what a stage is. These are the titles of then, and they never change. */
import type { PlannedStep, StageFields } from '../../engine/model.ts'

const phaseTitle = /^Stage [\w-]+: (.*?)( \(not proved\))?$/
const atOnce = 'Restart all agents at once'

/**
 * The stage that a phase of a plan is, or undefined.
 * @param steps of that phase. Only `isAtOnce` needs more than one
 */
export function stageOf(steps: readonly PlannedStep[]): StageFields | undefined {
  const [first] = steps
  if (first === undefined || first.stage !== undefined) return first?.stage
  const [, title, isUntested] = phaseTitle.exec(first.phaseTitle) ?? []
  if (title === undefined) return undefined
  return { title, isTested: isUntested === undefined, isAtOnce: steps.some((step) => step.title === atOnce) }
}

export const isOfStage = (step: PlannedStep): boolean => stageOf([step]) !== undefined
