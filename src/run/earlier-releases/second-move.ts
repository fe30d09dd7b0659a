import { isMigrated } from '../../cluster/cilium/standing.ts'
import type { FoundStep } from '../../engine/inherit.ts'
import type { Plan } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isInPlace } from '../../moves/checkpoints.ts'
import type { Progress, Sighting } from '../../rollback/take-over/progress.ts'

/** Up to 0.17.2, a move in place could be planned for a cluster that had moved. */
export const isSecondMove = ({ plan, facts }: { plan: Plan; facts: Facts }): boolean =>
  isMigrated(facts) && isInPlace(plan)

/** Only what it has left is undone. Cilium, K3s' flags and all else are the work of the first move, and stay. */
export function progressOfSecondMove({ steps }: Plan, { facts }: Sighting): Progress {
  const found = steps
    .filter(({ stepId }) =>
      ['traffic-way-back', 'measure', 'origin-kept', 'flows-recorded', 'decision', 'keeper'].includes(stepId),
    )
    .map(({ stepId, tasks }): FoundStep => {
      const begun = tasks.filter(({ target }) => stepId !== 'keeper' || facts.nodes[target]?.handover)
      return { stepId, tasks: begun.map(({ target }) => ({ target, isInDoubt: true })), place: 'ahead' }
    })
  return { reached: 'keeper', found }
}
