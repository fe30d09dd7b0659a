/** While pods restart onto Cilium, neither kube-router nor Cilium can enforce all policies. Pure. */

import { runsKubeRouter } from '../../cluster/cilium/old-iptables.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'

export function policiesNeverPause(facts: Facts, { cilium }: Inventory): Finding[] {
  const { policies } = facts.kube
  if (cilium.move.kind === 'in-place' || policies.length === 0 || !runsKubeRouter(facts)) return []
  return [
    about('policies-throughout', 'NetworkPolicies are enforced throughout the move').harms(
      ['policies-paused'],
      `a move that restarts the pods leaves them unprotected for minutes, or for as long as the run is stopped. Connections open that these policies forbid: ${firstFew(policies.map(namespacedName))}`,
      'set cilium.podCidr in the inventory to keep: that move enforces the policies at all times',
    ),
  ]
}
