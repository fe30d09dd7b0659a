import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { Plan, PlannedStep } from '../engine/model.ts'
import { isOfStage } from '../model/earlier-releases/stages.ts'
import { decisionsOf } from './decisions.ts'
import { phaseWords } from './phase-words.ts'
import { listedSteps, roughly, takesMs } from './plan-summary.ts'
import { coloursOf, counted, paragraph, type TextOptions } from './table.ts'

/** `500 ms at switch: packets between nodes` */
export const outageTexts = (steps: readonly PlannedStep[]): string[] =>
  steps.flatMap(({ stepId, outage }) => (outage ? `${duration(outage.expectedMs)} at ${stepId}: ${outage.what}` : []))

/** Each phase with what it does, its decisions and what it interrupts. */
export function phaseLines(plan: Plan, { colour, width }: TextOptions): string[] {
  const { bold, cyan, yellow } = coloursOf(colour)
  const listed = listedSteps(plan)
  const decisions = decisionsOf(plan)
  const phases = [...Map.groupBy(listed, ({ phaseId }) => phaseId).values()].flatMap((steps) => {
    // A stage's title says what it does.
    const does = steps.some(isOfStage) ? counted(steps.length, 'step') : phaseWords(steps)
    const title = `${cyan(visible(steps[0]?.phaseTitle ?? ''))} (${roughly(takesMs(steps))})`
    const below = (label: string, text: string) => paragraph(visible(text), width, `    ${label}  `)
    return [
      ...paragraph(`${title}: ${visible(does)}`, width, '  ', '    '),
      ...steps
        .filter((step) => decisions.includes(step))
        .map((step) => (isOfStage(step) ? 'before it begins' : `at ${step.stepId}: ${step.title}`))
        .flatMap((text) => below('you decide', text).map(bold)),
      ...outageTexts(steps).flatMap((text) => below('interrupts', text).map(yellow)),
    ]
  })
  return [`${bold('Steps')} (${listed.length}; --verbose lists them)`, ...phases]
}
