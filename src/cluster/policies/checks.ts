import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew, orFine } from '../../model/steps/finding.ts'
import { rulesetNames } from '../netfilter/facts.ts'
import { hasKubeRouterJump } from '../netfilter/kube-router.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { workloadTitle } from '../pods/workload.ts'
import type { PolicyDifference } from './compare.ts'
import { comparedWith } from './differences.ts'
import { type Edit, editsOf } from './edits.ts'
import { podLabelKeys } from './ends.ts'
import { type CiliumSettings, ciliumOn } from './enforcers.ts'
import { hostNetworkRules } from './host-network-rules.ts'
import { whyDifferent } from './reasons.ts'
import { evaluatorOf } from './verdict.ts'
import { withoutPods } from './waiting.ts'

export const sameConnections: Check = about('policies-same', 'policies allow the same connections under Cilium')

export const isEnded = (edits: readonly Edit[], { policy, effect, reason }: PolicyDifference): boolean =>
  edits.some(
    (edit) =>
      namespacedName(edit.policy) === policy && edit.ends.some((one) => one.effect === effect && one.reason === reason),
  )

/** Each policy that means something else under a Cilium with these settings, with the connections that open or close. */
export function policiesSame(facts: Facts, cilium: CiliumSettings): Finding[] {
  const check = sameConnections
  const { differences, unchanged, incomplete } = comparedWith(facts, cilium)
  const later = ciliumOn(facts, cilium)
  const edits = editsOf(facts, later, differences)
  const found = differences.map((difference) => {
    const { policy, effect, reason, connections, hasDns } = difference
    const { why, fix } = whyDifferent(reason)
    const what =
      effect === 'opens' ? 'refused today, and allowed under Cilium' : 'allowed today, and time out under Cilium'
    return check.harms(
      [`policy-${effect}:${policy}`],
      `${policy}${effect === 'closes' && hasDns ? ' cuts off DNS' : ''}: ${why}. These connections are ${what}: ${firstFew(connections)}`,
      isEnded(edits, difference)
        ? 'edit the policy. This command writes it with an edit that changes nothing today: migrate policies -o FOLDER'
        : fix,
    )
  })
  found.push(
    ...incomplete.map((namespace) =>
      check.harms(
        [`policies-not-compared:${namespace}`],
        `the policies of ${namespace} were not compared completely, so connections may open or close: that namespace has too many pods, policies or exceptions of ipBlocks`,
        'compare them yourself: docs/policies.md#differences',
      ),
    ),
  )
  const untried = withoutPods(facts, facts.kube.policies)
    .filter(({ spec }) => !podLabelKeys(spec).every(later.seesLabel))
    .map(namespacedName)
    .filter((name) => !differences.some(({ policy }) => policy === name))
  const { why, fix } = whyDifferent('seesLabel')
  if (untried.length > 0) found.push(check.warns(`no pod is selected now by ${firstFew(untried)}, but ${why}`, fix))
  return orFine(found, check, `policies: ${facts.kube.policies.length}, connections compared: ${unchanged}`)
}

export const noHostNetworkPeer: Check = about('policies-host-network', 'no policy selects pods on the host network')

/**
 * Notes policies that try to select pods on the host network. No selector matches these, under kube-router or
 * under Cilium (docs/policies.md#pods-on-the-host-network). Pods on the same node are allowed anyway.
 */
export function hostNetworkPeers(facts: Facts): Finding[] {
  const found = hostNetworkRules({ facts }).map(({ policy, sources }) =>
    noHostNetworkPeer.notes(
      `${namespacedName(policy)} selects ${firstFew([...new Set(sources.map(workloadTitle))])}, which use the host network. No selector matches such pods, today or under Cilium`,
      'if they must connect from other nodes, allow the entity remote-node in a CiliumNetworkPolicy after the move',
    ),
  )
  return orFine(found, noHostNetworkPeer, `policies checked: ${facts.kube.policies.length}`)
}

export const deniedAlike: Check = about('policies-denial', 'denied connections look the same under Cilium')

/**
 * Denied connections look different under Cilium: kube-router refuses them at once and answers ping since
 * 2.6, Cilium drops both (docs/policies.md#differences).
 */
export function pingUnderPolicies(facts: Facts): Finding {
  const { selecting } = evaluatorOf(facts.kube)
  const selected = facts.kube.pods.filter((pod) => selecting(pod, 'Ingress').length > 0)
  if (selected.length === 0) return deniedAlike.fine('no policy restricts ingress')
  const namespaces = [...new Set(selected.map(({ namespace }) => namespace))].sort()
  return deniedAlike.notes(
    `policies restrict ingress to ${selected.length === 1 ? 'a pod' : `${selected.length} pods`} in ${firstFew(namespaces)}. Denied connections are refused at once today and will time out under Cilium. Ping will be denied too`,
    'let monitoring check a port instead of ping; shorten the timeouts of clients that expect a refusal',
  )
}

export const kubeRouterEnforces = ({ netfilter }: NodeFacts): boolean =>
  rulesetNames.some((ruleset) => hasKubeRouterJump(netfilter.rulesets[ruleset] ?? ''))
