/** Where a rollback in rounds leads. Pure. */
import type { Plan, PlannedStep } from '../../engine/model.ts'

export interface Goal {
  /** false: only stages are undone, and the pods stay on Cilium. */
  isFlannel: boolean
  removesCilium: boolean
  /** The place of a step in the plan. -1: the plan lacks it. */
  at(stepId: string): number
  /** Those after the checkpoint that have an undo, the last one first. */
  steps: readonly PlannedStep[]
}

/** null: the run is undone in reverse order. */
export function goalOf(plan: Plan, to: string | null): Goal | null {
  const places = new Map(plan.steps.map(({ stepId }, index) => [stepId, index]))
  const at = (stepId: string | null): number => places.get(stepId ?? '') ?? -1
  const hasStages = plan.steps.some(({ operation }) => operation === 'stage.agents-way-back')
  const isFlannel = at(to) < at('switch')
  if (!isFlannel && !(hasStages && at('cilium-beside') <= at(to) && at('cilium-alone') <= at(to))) return null
  const steps = plan.steps.slice(at(to) + 1).filter(({ undo }) => undo !== undefined && 'how' in undo)
  return { isFlannel, removesCilium: at(to) < at('cilium-stop-way-back'), at, steps: steps.toReversed() }
}
