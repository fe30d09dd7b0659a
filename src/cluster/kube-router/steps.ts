import { bind } from '../../engine/model.ts'
import { guardedRules } from '../guard/steps.ts'
import { netfilterPurged } from '../netfilter/purge.ts'
import { all, type Gate, minutes } from '../steps/step.ts'
import { frozenRulesPurged, kubeRouterGone } from './frozen-rules.ts'

export const removeKubeRouterRules = guardedRules({
  kind: 'change',
  id: 'kube-router-rules',
  title: "Remove kube-router's rules and sets",
  why: 'Nothing updates them, so they refuse every new pod address. From here until policies are on again, no NetworkPolicy is enforced.',
  operation: bind(netfilterPurged, () => ({ owner: 'kube-router' as const })),
  targets: all,
  order: 'parallel',
  risk: 'every pod is open to every other until the step policies-on',
  exposure: 'no NetworkPolicy is enforced: every pod can reach every other',
  checkedAgainBy: 'leftovers-gone',
  timeoutMs: minutes(2),
})

/** For a cluster whose policy controller was switched off earlier: K3s runs, and nothing else changes. */
export const removeFrozenRules = guardedRules({
  kind: 'change',
  id: 'frozen-rules',
  title: "Remove kube-router's frozen rules and sets",
  why: 'Nothing updates them, so they refuse every new pod address.',
  operation: bind(frozenRulesPurged, () => undefined),
  targets: all,
  order: 'serial',
  risk: 'connections that these rules refuse work afterwards. NetworkPolicies are enforced only if another policy controller runs',
  timeoutMs: minutes(2),
})

export const frozenRulesGone: Gate = {
  kind: 'gate',
  id: 'frozen-rules-gone',
  title: 'Nothing of kube-router is left, and nothing writes its rules again',
  why: 'Every rule and set is listed again.',
  reads: ['netfilter', 'sandboxes', 'k3s'],
  check: kubeRouterGone,
  timeoutMs: minutes(1),
}
