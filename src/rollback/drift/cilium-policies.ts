/** What becomes of the owner's CiliumNetworkPolicies when the pods return to flannel. */
import { changesWithout } from '../../cluster/policies/cilium-rules.ts'
import { CLUSTER } from '../../engine/model.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { backUpObject } from '../../model/steps/backups.ts'
import { about, type Check, namesOf } from '../../model/steps/finding.ts'
import type { World } from '../../model/steps/world.ts'
import { policiesBeforeMove } from './move-start.ts'

export const needsCilium: Check = about('cilium-policies', 'no policy needs Cilium')

export const ciliumPoliciesEnd: Rule = {
  checks: [needsCilium],
  accepts: {
    'cilium-policy-ends:NAMESPACE/NAME':
      "nothing enforces this policy of Cilium's own kinds on flannel. A clusterwide policy has no namespace",
  },
  about: ['switches-back', 'restarts-pods-back'],
  reads: ['kube', 'installation'],
  find(now, { facts }, here) {
    // Those that were there before the run were not enforced then either.
    const before = new Set(policiesBeforeMove(facts))
    return (now.installation?.policies ?? [])
      .filter((name) => !before.has(name))
      .map((name) =>
        here.harms(
          namesOf('cilium-policy-ends', [name]),
          `on flannel, nothing enforces Cilium's policy ${name}: ${changesWithout(now.kube, name)}. The rollback saves it in the run's folder, under backups/cluster/objects`,
          'write a NetworkPolicy for it, and then delete it',
        ),
      )
  },
  reason:
    'kube-router knows only NetworkPolicies. A pod that only a CiliumNetworkPolicy isolates is open on flannel. A pod that a NetworkPolicy isolates too loses what only the CiliumNetworkPolicy allows.',
  remedy: 'Write a NetworkPolicy for each such policy that you still need, and then delete it.',
  restsOn: { source: 'kube-router v2.12.1, pkg/controllers/netpol/policy.go' },
  examples: [{ in: 'rollback', fires: { 'installation.policies+': 'shop/own' }, remedy: 'undo' }],
}

export async function saveCiliumPolicies(world: World): Promise<void> {
  for (const policy of (await world.look(['installation'], [])).installation?.policies ?? []) {
    const [name = '', namespace = null] = policy.split('/').toReversed()
    const plural = namespace === null ? 'ciliumclusterwidenetworkpolicies' : 'ciliumnetworkpolicies'
    await backUpObject(world, CLUSTER, { apiVersion: 'cilium.io/v2', plural, namespace, name })
  }
}
