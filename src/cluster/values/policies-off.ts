/** Values with which Cilium enforces no NetworkPolicy. Pure. */

import { parseYaml } from '../../base/yaml-text.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew } from '../../model/steps/finding.ts'
import type { Values } from './paths.ts'
import { keysThatSet } from './switches.ts'
import { valueAt } from './value-checks.ts'

/** Accepts that forbidden connections open. */
export const policiesOff = 'policies-off'

/** The chart's key, the agent's flag, and the value that turns the policies off. */
const switches = [
  ['policyAuditMode', 'policy-audit-mode', 'true'],
  ['policyEnforcementMode', 'enable-policy', 'never'],
  ['k8sNetworkPolicy.enabled', 'enable-k8s-networkpolicy', 'false'],
] as const

/** The keys of these values that turn the policies off. */
const keysThatOpen = (values: Values): string[] => switches.flatMap((one) => keysThatSet(values, one))

/** Whether the installed Cilium enforces none. Its ConfigMap lacks what `extraArgs` and `extraEnv` say. */
export const hasPoliciesOff = ({ kube: { cilium } }: Facts): boolean =>
  switches.some(([, flag, off]) => cilium.config?.[flag] === off) ||
  (cilium.chart !== null &&
    /extra(Args|Env)/.test(cilium.chart.values) &&
    keysThatOpen(Object(parseYaml(cilium.chart.values))).length > 0)

export const stayOn: Check = about('policies-stay-on', 'your values leave NetworkPolicies enforced')

/**
 * @param start the values with which Cilium runs before these. Before the move, there are none
 * @param whereIs the file and line of a key
 */
export function policiesStayOn(
  { kube }: Facts,
  start: Values,
  end: Values,
  whereIs: (path: string) => string,
): Finding[] {
  // That switch leaves Cilium's own policies enforced.
  const opensAll = (key: string) => key !== 'k8sNetworkPolicy.enabled'
  const [before, after] = [keysThatOpen(start), keysThatOpen(end)]
  const path = after.find(opensAll) ?? (before.length === 0 ? after[0] : undefined)
  if (path === undefined || before.some(opensAll)) return []
  const cause = `${whereIs(path)}: with ${path}: ${JSON.stringify(valueAt(end, path))}, Cilium enforces no NetworkPolicy`
  const ofCilium = opensAll(path) ? (kube.cilium.rules ?? []) : []
  const ofKubernetes = before.length === 0 ? kube.policies : []
  const names = [
    ...new Set(
      [...ofKubernetes, ...ofCilium].map(({ namespace, name }) => (namespace ? `${namespace}/${name}` : name)),
    ),
  ]
  if (names.length === 0) return [stayOn.notes(`${cause}. The cluster has none today`)]
  return [
    stayOn.harms(
      [policiesOff],
      `${cause}. Every connection opens that these forbid: ${firstFew(names)}`,
      `remove ${path} there`,
    ),
  ]
}
