/** While pods restart onto Cilium, neither kube-router nor Cilium can enforce all policies. Pure. */

import { runsKubeRouter } from '../../cluster/cilium/old-iptables.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'

const check = about('policies-throughout', 'NetworkPolicies are enforced throughout the move')

function paused({ kube: { policies } }: Facts, what: string, fix: string): Finding[] {
  if (policies.length === 0) return []
  const detail = `${what} leaves them unprotected for minutes, or for as long as the run is stopped. Connections open that these policies forbid: ${firstFew(policies.map(namespacedName))}`
  return [check.harms(['policies-paused'], detail, fix)]
}

export const policiesNeverPause = (facts: Facts, { cilium }: Inventory): Finding[] =>
  cilium.move.kind === 'in-place' || !(runsKubeRouter(facts) || Object.values(facts.nodes).some(kubeRouterEnforces))
    ? []
    : paused(
        facts,
        'a move that restarts the pods',
        'set cilium.podCidr in the inventory to keep: that move enforces the policies at all times',
      )

/** For the rollback of such a move. */
export const policiesPause = (facts: Facts): Finding[] =>
  paused(facts, 'a rollback that restarts the pods', 'stop the workloads that must never be reached')
