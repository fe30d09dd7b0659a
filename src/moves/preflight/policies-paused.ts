import { asBeforeMove, isMove } from '../../cluster/cilium/before-move.ts'
import { runsKubeRouter } from '../../cluster/cilium/old-iptables.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew } from '../../model/steps/finding.ts'

const check = about('policies-throughout', 'NetworkPolicies are enforced throughout the move')

function paused({ kube: { policies } }: Facts, what: string, fix: string): Finding[] {
  if (policies.length === 0) return []
  const detail = `${what} leaves them unprotected for minutes, or for as long as the run is stopped. Connections open that these policies forbid: ${firstFew(policies.map(namespacedName))}`
  return [check.harms(['policies-paused'], detail, fix)]
}

/** For the rollback of such a move. */
export const policiesPause = (facts: Facts): Finding[] =>
  paused(facts, 'a rollback that restarts the pods', 'stop the workloads that must never be reached')

export const policiesNeverPause: Rule = {
  checks: [check],
  accepts: { 'policies-paused': 'no NetworkPolicy is enforced for minutes' },
  about: ['restarts-pods'],
  step: 'pods-can-move',
  when: isMove,
  ...asBeforeMove(['kube', 'unit', 'k3s', 'netfilter'], (now) =>
    runsKubeRouter(now) || Object.values(now.nodes).some(kubeRouterEnforces)
      ? paused(
          now,
          'a move that restarts the pods',
          'set cilium.podCidr in the inventory to keep: that move enforces the policies at all times',
        )
      : [],
  ),
  reason:
    'While pods [restart onto Cilium](../restarting-pods.md), neither kube-router nor Cilium can enforce all policies.',
  remedy: 'Move in place, with `cilium.podCidr: keep`.',
  restsOn: { seen: 'a move that restarts pods enforced no policy for 113 s' },
  examples: [{ in: 'restarts', fires: { 'inventory.accept': [] }, remedy: 'undo' }],
}
