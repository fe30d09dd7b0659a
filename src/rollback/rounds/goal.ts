/** Where a rollback in rounds leads, and in which of its parts each step is undone. Pure. */
import { laterRunOf } from '../../engine/joined-runs.ts'
import type { Plan, PlannedStep } from '../../engine/model.ts'
import type { Traits, TraitsOf, UndoneIn } from '../../model/steps/traits.ts'

/** No step declares the others. `pool`: addresses that have replaced those of ServiceLB. */
export type Place = UndoneIn | 'nodes' | 'trial' | 'after-commit' | 'pool'

export type Placed = PlannedStep & { place: Place; traits: Traits }

export interface Goal {
  /** false: only stages are undone, and the pods stay on Cilium. */
  isFlannel: boolean
  removesCilium: boolean
  /** Those after the checkpoint that have an undo, the last one first. */
  steps: readonly Placed[]
  /** All steps of the plan. */
  all: readonly Placed[]
}

export function isIn(...places: Place[]): (step: Placed) => boolean {
  return ({ place }) => places.includes(place)
}

/** Its undo restarts K3s. */
export const isRestart = ({ operation }: PlannedStep): boolean => operation === 'k3s.restart-way-back'

/** Its undo gives Cilium's agents the values from before a stage. */
export const restartsAgents = ({ operation }: PlannedStep): boolean => operation === 'stage.agents-way-back'

/** A step that the user has written, or a built-in one in a place where the rollback has no rule for it. */
export const isOwn = (step: Placed, { isFlannel }: Goal): boolean =>
  step.operation?.startsWith('own.') || (isFlannel && isIn('trial', 'after-commit')(step))

/** The place of the steps that declare none, from each of these steps on. */
const placesAfter: Partial<Record<Place, Place>> = { decision: 'nodes', switch: 'trial', commit: 'after-commit' }

export function placed({ steps }: Plan, traitsOf: TraitsOf): Placed[] {
  let usual: Place = 'rest'
  return steps.map((step) => {
    const traits = traitsOf(step)
    const place = (laterRunOf(step.stepId) && traits.inLaterRun) || (traits.undoneIn ?? usual)
    usual = placesAfter[place] ?? usual
    return { ...step, traits, place }
  })
}

/** null: the run is undone in reverse order. */
export function goalOf(plan: Plan, to: string | null, traitsOf: TraitsOf): Goal | null {
  const all = placed(plan, traitsOf)
  const undone = all.slice(all.findIndex(({ stepId }) => stepId === to) + 1)
  const isFlannel = undone.some(isIn('switch'))
  if (!isFlannel && (!all.some(restartsAgents) || undone.some(isIn('release', 'trial-values')))) return null
  const ofServiceLb = undone.filter(isIn('servicelb')).map(({ phaseId }) => phaseId)
  const isPool = ({ place, phaseId }: Placed) => place === 'addresses' && ofServiceLb.includes(phaseId)
  const steps = undone
    .filter(({ undo }) => undo !== undefined && 'how' in undo)
    .map((step): Placed => (isPool(step) ? { ...step, place: 'pool' } : step))
  return { isFlannel, removesCilium: undone.some(isIn('agents')), steps: steps.toReversed(), all }
}
