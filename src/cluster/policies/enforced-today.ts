/** Policies that a run would begin or cease to enforce. */

import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, harmTo, onEachNode } from '../../model/steps/finding.ts'
import { runsKubeRouter } from '../cilium/old-iptables.ts'
import { isMigrated } from '../cilium/standing.ts'
import { flagsInForce, serversOf } from '../k3s/flag-checks.ts'
import { controllerOff, routerUnused } from '../k3s/kube-router-checks.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { hasPoliciesOff } from '../values/policies-off.ts'
import { kubeRouterEnforces } from './checks.ts'
import { ruleName } from './cilium-rules.ts'
import { directions, policiesOf } from './verdict.ts'

const asFlags = about('policies-as-flags', "policies are enforced as K3s' flags say")

function policiesEnforcedNow(facts: Facts): Finding[] {
  const isOff = serversOf(facts)[0]?.k3s.flags['disable-network-policy']?.value === 'true'
  const policies = facts.kube.policies.length
  return onEachNode(facts, 'unit', asFlags, (unit, here, node) => {
    const hasRules = kubeRouterEnforces(node)
    if (hasRules && !isOff) return here.fine('kube-router enforces the policies')
    if (policies > 0)
      return here.harms(
        ['policies-enforced'],
        `there are NetworkPolicies, but ${isOff ? "K3s' policy controller is off" : 'kube-router has no rules'}: they are not enforced today, and Cilium will enforce all of them`,
        isOff
          ? 'delete the policies that you do not want enforced. To list them: kubectl get networkpolicies -A'
          : `find out why before you migrate. On ${node.name}: journalctl -u ${unit.name} | grep -i "network policy controller". A kernel without the module ip_set is a known cause`,
      )
    return hasRules
      ? here.notes(
          "K3s' policy controller is off, but its old rules are still there and still refuse connections (k3s#7244)",
          'nothing to do: the migration removes these rules, and no policy forbids those connections',
        )
      : here.fine('there are no policies')
  })
}

const stayEnforced = about('policies-stay-enforced', 'no NetworkPolicy depends on the old rules')

export function noPolicyOpensWithRules(facts: Facts): Finding[] {
  const { nodes, kube } = facts
  const ciliumEnforces = kube.cilium.config !== null && !hasPoliciesOff(facts)
  if (ciliumEnforces && isMigrated(facts)) return []
  const ofCilium = new Set(ciliumEnforces ? kube.cilium.endpoints.map(namespacedName) : [])
  const withRules = Object.values(nodes).flatMap((node) => (kubeRouterEnforces(node) ? node.name : []))
  const policies = kube.pods
    .filter((pod) => withRules.includes(pod.node ?? '') && !ofCilium.has(namespacedName(pod)))
    .flatMap((pod) => directions.flatMap((way) => policiesOf(kube.policies, pod, way)))
  return harmTo(
    stayEnforced,
    'policy-opens',
    [...new Set(policies.map(namespacedName))].sort(),
    'the old rules still refuse connections that these NetworkPolicies forbid, and afterwards K3s enforces none of them',
    'to have them enforced, move to Cilium, which also removes the rules: migrate plan. Or delete the policies that you no longer need',
  )
}

const ofCiliumsKinds = about('cilium-policies', 'no policy needs Cilium')

const noIdleCiliumPolicies = ({ kube: { cilium } }: Facts): Finding[] =>
  harmTo(
    ofCiliumsKinds,
    'cilium-policy-begins',
    cilium.config === null ? [...new Set(cilium.rules?.map(ruleName))] : [],
    "nothing enforces these policies of Cilium's own kinds today, and Cilium will refuse what they forbid",
    'save a copy of the policies that you do not want enforced, and delete them. To list them: kubectl get cnp,ccnp -A',
  )

export const noPolicyBegins: Rule = {
  checks: [asFlags, ofCiliumsKinds],
  accepts: {
    'policies-enforced': 'Cilium enforces the NetworkPolicies that nothing enforces today',
    'cilium-policy-begins:NAMESPACE/NAME':
      'Cilium enforces this policy of its own kinds, which nothing enforces on flannel. A clusterwide policy has no namespace',
  },
  about: ['switches-pods'],
  step: 'rule-sets',
  reads: ['unit', 'k3s', 'netfilter', 'kube'],
  find: (now, { facts, made }) => [
    // After a boot, a kube-router that has worked has no rules for some seconds.
    ...(made.length > 0 && runsKubeRouter(facts) ? [] : policiesEnforcedNow(now)),
    ...noIdleCiliumPolicies(now),
  ],
  reason:
    "Cilium enforces every policy, also one that nothing enforces today. K3s' policy controller may be switched off, and without ipset it does not start. Policies of Cilium's own kinds outlive an earlier Cilium.",
  remedy: 'Delete the policies that you do not want enforced.',
  restsOn: { source: 'K3s v1.37.4, pkg/agent/netpol/netpol.go' },
  examples: [{ fires: { 's1.k3s.flags.disable-network-policy.value': 'true' }, remedy: { 'kube.policies': [] } }],
}

export const frozenRulesUnused: Rule = {
  checks: [routerUnused, stayEnforced],
  accepts: { 'policy-opens:NAMESPACE/NAME': 'that NetworkPolicy allows everything after `kube-router-purge`' },
  about: ['purges-frozen-rules'],
  step: 'controller-off',
  reads: ['unit', 'k3s', 'kube', 'netfilter', 'installation'],
  find(now) {
    const found = [...controllerOff(now), ...flagsInForce(now)]
    return found.some(isBlocking) ? found : [...found, ...noPolicyOpensWithRules(now)]
  },
  reason:
    "K3s' policy controller, or a separate kube-router, uses these rules and writes them again. Once it is switched off, the rules that it has left still protect the pods that are older than they are.",
  remedy: 'Move to Cilium, which also removes the rules. Or switch the controller off, and delete the policies.',
  restsOn: { report: 'k3s#7244' },
  examples: [{ in: 'purge', fires: { 'kube.pods+': { name: 'kube-router-x7k2p' } }, remedy: 'undo' }],
}
