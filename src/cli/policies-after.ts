import { afterMove, type Corrected } from '../cluster/policies/corrections.ts'
import type { Plan } from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { movesToCilium } from '../report/plan-summary.ts'

/** What Cilium does with the policies that kube-router enforces today. null: the plan does not move between them. */
export function policiesAfter(plan: Plan, facts: Facts, { cilium }: Inventory): Corrected | null {
  if (!movesToCilium(plan)) return null
  // A plan of an earlier release may lack the step, whatever today's default is.
  const correctPolicies = plan.steps.some(({ stepId }) => stepId === 'policies-corrected')
  return afterMove(facts, { ...cilium, correctPolicies })
}
