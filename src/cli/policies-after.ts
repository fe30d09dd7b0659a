import type { Facts } from '../cluster/facts/facts.ts'
import { comparePolicies, type PolicyComparison } from '../cluster/policies/compare.ts'
import { ciliumWith } from '../cluster/policies/enforcers.ts'
import type { Plan } from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'

/** What Cilium does with the policies that kube-router enforces today. null: the plan does not move between them. */
export const policiesAfter = (plan: Plan, facts: Facts, { cilium }: Inventory): PolicyComparison | null =>
  plan.runbook.startsWith('k3s-flannel-to-cilium') ? comparePolicies(facts, ciliumWith(cilium)) : null
