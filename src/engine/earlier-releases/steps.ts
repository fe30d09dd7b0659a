/**
 * How a run goes on after an update, when its runbook has gained, lost or reordered steps. The plan is what a person read and
 * approved, and it was complete in itself. So the run keeps its steps and their order, and makes no change that it did not list.
 */
import { isEarlierRelease } from '../formats.ts'
import type { ChangeStep, Phase, Plan, Step } from '../model.ts'
import { planStep, stepsById, withChanges } from '../planner.ts'

/** What today's runbook has that the plan lacks, and the reverse. Ids of steps. */
export interface RunbookChanges {
  /** They join the run, because they change nothing on the way forward: the last checks, and what a rollback needs. */
  gained: string[]
  /** New changes. The run does without them. */
  leftOut: string[]
  /** They are passed over. */
  lost: string[]
}

/**
 * The plan as this release carries it on. For a plan of this release: the plan itself.
 * @param initial the facts that it was made from
 */
export function continued<Facts, World>(
  plan: Plan,
  phases: readonly Phase<Facts, World>[],
  initial: Facts,
): RunbookChanges & { plan: Plan } {
  if (!isEarlierRelease(plan.toolVersion)) return { plan, gained: [], leftOut: [], lost: [] }
  const today = stepsById(phases)
  const steps = [...plan.steps]
  const gained: string[] = []
  const leftOut: string[] = []
  // A new step stands behind the one that it follows today.
  let at = 0
  for (const phase of phases) {
    for (const step of phase.steps) {
      const known = steps.findIndex(({ stepId }) => stepId === step.id)
      if (known !== -1) at = known + 1
      if (known !== -1 || step.when?.(initial) === false) continue
      const joins =
        step.kind === 'change' ? step.operation.actsOnlyOnRollback : phase === phases.at(-1) && !isPreflight(step)
      if (joins) {
        const changes = steps.slice(0, at).flatMap(({ stepId, tasks }) => tasks.map((task) => ({ ...task, stepId })))
        const before = withChanges(initial, today, changes)
        steps.splice(at++, 0, { ...planStep(phase, step, before, []).planned, gained: true })
        gained.push(step.id)
      } else if (step.kind === 'change') leftOut.push(step.id)
    }
  }
  const lost = plan.steps.filter(({ stepId }) => !today.has(stepId)).map(({ stepId }) => stepId)
  return { plan: { ...plan, steps }, gained, leftOut, lost }
}

const isPreflight = <Facts, World>(step: Step<Facts, World>): boolean => step.kind === 'gate' && step.preflight === true

/**
 * The step that can undo the changes of a planned one. If the runbook has lost that, any step with the same operation can: a
 * change holds all that its undo needs.
 */
export function undoerOf<Facts, World>(
  plan: Plan,
  today: ReadonlyMap<string, Step<Facts, World>>,
  stepId: string,
): ChangeStep<Facts, World> | undefined {
  const own = today.get(stepId)
  if (own?.kind === 'change') return own
  const operation = plan.steps.find((step) => step.stepId === stepId)?.operation
  return today
    .values()
    .filter((step) => step.kind === 'change')
    .find((step) => step.operation.name === operation)
}
