import type { PolicyComparison } from '../cluster/policies/compare.ts'
import { comparedWith } from '../cluster/policies/differences.ts'
import { withPlannedCorrections } from '../cluster/policies/earlier-releases/correction.ts'
import { withMatchMode } from '../cluster/values/range-matching.ts'
import type { Plan } from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { movesToCilium } from '../report/plan-summary.ts'

/** What Cilium does with the policies that kube-router enforces today. null: the plan does not move between them. */
export function policiesAfter(plan: Plan, facts: Facts, inventory: Inventory): PolicyComparison | null {
  const context = { inventory, facts, begun: plan }
  return movesToCilium(plan)
    ? comparedWith(withPlannedCorrections(facts, context), withMatchMode(context).cilium)
    : null
}
