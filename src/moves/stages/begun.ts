/**
 * Reads the stages of a run from its stored plan. A later release may divide the same values into other stages, and the run must
 * go on with those that were approved.
 */

import { parseYaml } from '../../base/yaml-text.ts'
import { valuesSetBy } from '../../cluster/values/ordinary.ts'
import type { Values } from '../../cluster/values/paths.ts'
import type { Plan, PlannedStep } from '../../engine/model.ts'
import { isOfStage, stageOf } from '../../model/earlier-releases/stages.ts'
import type { Stage } from './stage.ts'

function stageIn(id: string, steps: readonly PlannedStep[], before: Values, restarted: string | undefined): Stage {
  const step = (stepId: string) => steps.find((one) => one.stepId === stepId)
  const { title = id, isTested = false, isAtOnce } = stageOf(steps) ?? {}
  const text = valuesSetBy(steps, `${id}-strategy`)
  const firstWave = step(`${id}-agents-1`)
  return {
    id,
    title,
    before,
    values: text === undefined ? before : parseYaml(text),
    isTested,
    ...(isAtOnce && { isAtOnce: true }),
    ...(firstWave?.outage && { outage: firstWave.outage }),
    ...(step('metallb-off') && { takesOver: 'MetalLB' }),
    ...(step('servicelb-off-flags') && { takesOver: 'ServiceLB' }),
    ...(!step(`${id}-values`) && restarted !== undefined && { sharesWith: restarted }),
  }
}

/**
 * The stages after the move. undefined: the plan has no phase of a stage.
 * @param start the chart's values before the first of them
 */
export function stagesBegun(plan: Plan, start: Values): Stage[] | undefined {
  const ofStages = plan.steps.filter(isOfStage)
  if (ofStages.length === 0) return undefined
  const stages: Stage[] = []
  for (const [id, steps] of Map.groupBy(ofStages, ({ phaseId }) => phaseId)) {
    const last = stages.at(-1)
    if (id !== 'move') stages.push(stageIn(id, steps, last?.values ?? start, last?.sharesWith ?? last?.id))
  }
  return stages
}
