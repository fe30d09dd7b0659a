/** What becomes of the owner's CiliumNetworkPolicies when the pods return to flannel. */
import type { CiliumRule } from '../../access/kube/cilium-policy.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { ruleName, selects } from '../../cluster/policies/cilium-rules.ts'
import { policiesOf } from '../../cluster/policies/verdict.ts'
import { CLUSTER } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { backUpObject } from '../../model/steps/backups.ts'
import { about, type Check, firstFew, namesOf } from '../../model/steps/finding.ts'
import type { World } from '../../model/steps/world.ts'
import { policiesBeforeMove } from './move-start.ts'

export const needsCilium: Check = about('cilium-policies', 'no policy needs Cilium')

const ways = { Ingress: 'to', Egress: 'from' } as const

/** A pod that a NetworkPolicy isolates too keeps only what that one allows. Any other pod is no longer isolated. */
function changesWithout({ kube }: Facts, rules: readonly CiliumRule[]): string[] {
  const changes = kube.pods
    .filter((pod) => !hasEnded(pod))
    .flatMap((pod) =>
      rules.flatMap((rule) =>
        rule.directions
          .filter((direction) => selects(kube, rule, { kind: 'pod', pod }, direction))
          .map((direction) => {
            const isIsolated = policiesOf(kube.policies, pod, direction).length > 0
            const what = rule.denies.includes(direction) ? 'what it denies opens' : 'what only it allows closes'
            return { what: `${isIsolated ? what : 'all traffic opens'} ${ways[direction]}`, who: flowNameOf(pod) }
          }),
      ),
    )
  return [...Map.groupBy(changes, ({ what }) => what)].map(
    ([what, own]) => `${what} ${firstFew([...new Set(own.map(({ who }) => who))])}`,
  )
}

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
      .map((name) => {
        const changes = changesWithout(now, now.kube.cilium.rules?.filter((one) => ruleName(one) === name) ?? [])
        return here.harms(
          namesOf('cilium-policy-ends', [name]),
          `on flannel, nothing enforces Cilium's policy ${name}: ${changes.join('; ') || 'it selects no pod now'}. The rollback saves it in the run's folder, under backups/cluster/objects`,
          'write a NetworkPolicy for it, and then delete it',
        )
      })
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
