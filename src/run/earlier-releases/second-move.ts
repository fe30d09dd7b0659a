import { isMigrated } from '../../cluster/cilium/standing.ts'
import type { Plan } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'

/** Up to 0.17.2, a move in place could be planned for a cluster that had moved. */
export const isSecondMove = ({ plan, facts }: { plan: Plan; facts: Facts }): boolean =>
  isMigrated(facts) && plan.steps.some(({ stepId }) => stepId === 'keeper')
