import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { type About, about, type Check, firstFew, orFine } from '../../model/steps/finding.ts'
import { managerText } from '../cilium/standing-checks.ts'
import { mostListeners } from '../host/network.ts'
import { rulesetNames } from '../netfilter/facts.ts'
import { hasKubeRouterJump } from '../netfilter/kube-router.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { workloadTitle } from '../pods/workload.ts'
import type { Reason } from './compare.ts'
import type { Correction } from './correction.ts'
import { afterMove, corrected } from './corrections.ts'
import { blocksOf, podLabelKeys } from './ends.ts'
import { ciliumWith } from './enforcers.ts'
import { hostNetworkRules } from './host-network-rules.ts'
import { evaluatorOf } from './verdict.ts'
import { onceSelecting, withoutPods } from './waiting.ts'

/** Why kube-router and Cilium differ, and what to do where the run has no correction. docs/policies.md#differences */
const reasons: Readonly<Record<Reason, { why: string; fix: string }>> = {
  inRange: {
    why: 'under Cilium, its ipBlock matches no pod',
    fix: 'add a podSelector and a namespaceSelector for these pods to the rule',
  },
  toNodes: {
    why: 'under Cilium, its ipBlock matches no node',
    fix: "let the rule's ipBlocks cover every InternalIP of every node. Then the run allows the nodes in a CiliumNetworkPolicy",
  },
  fromNodes: {
    why: 'under Cilium, its ipBlock matches no node',
    fix: "let the rule's ipBlocks cover every node as a sender: by the first address of each of its pod ranges, or with host-gw by its InternalIP. Then the run allows the nodes in a CiliumNetworkPolicy",
  },
  wholeNode: {
    why: 'under Cilium, a rule that allows a node also allows its further addresses',
    fix: "if the pods may call these addresses, add them to the rule's ipBlocks. If they need these ports at no address of a node, limit the rule to other ports",
  },
  unlisted: {
    why: `Cilium can't tell a node's addresses apart, and migrate can't tell which programs listen at them: that node lacks the program ss, or has ${mostListeners} listeners or more`,
    fix: "install ss (package iproute2 or iproute) on the node with that address. Or let the rule's ipBlocks cover both that address and all nodes, or neither",
  },
  otherServers: {
    why: 'it allows the API at only some servers, and Cilium can allow it only at all of them',
    fix: "add every server's address to the rule's ipBlocks. The Service kubernetes leads to all of them",
  },
  bothWays: {
    why: 'it selects both ends of a connection: kube-router applies each rule in both directions, Cilium does not',
    fix: 'add a rule for the other direction',
  },
  narrowestDecides: {
    why: 'an address that one ipBlock excepts is inside another ipBlock: kube-router refuses that address, Cilium allows it',
    fix: 'write the exception into both ranges',
  },
  unknownPortOpens: {
    why: 'no pod has the port that it names: kube-router opens all ports instead, Cilium opens none',
    fix: 'correct the name of the port',
  },
  sctp: { why: 'Cilium drops SCTP by default', fix: 'set sctp.enabled: true under cilium.values in the inventory' },
  seesLabel: {
    why: 'it selects by a label that Cilium ignores',
    fix: 'give these pods a label of their own, and select that',
  },
  several: {
    why: 'kube-router and Cilium interpret the policy differently in several ways',
    fix: 'simplify the policy',
  },
}
export const whyDifferent = (reason: Reason): { why: string; fix: string } => reasons[reason]

export const sameConnections: Check = about('policies-same', 'policies allow the same connections under Cilium')

export const letRunCorrect = 'remove correctPolicies: false from the inventory, so that the run corrects the policy'

/** A tool leaves an added policy alone, but puts its own back as its source has it. */
function editsUndone({ kube }: Facts, corrections: readonly Correction[], check: About): Finding[] {
  const edited = new Set(corrections.flatMap(({ policy, replaces }) => (replaces === null ? [] : policy)))
  const { why, fix } = reasons.narrowestDecides
  return kube.policies.flatMap((one) => {
    const policy = namespacedName(one)
    if (one.manager === undefined || !edited.has(policy)) return []
    return check.harms(
      [`policy-opens:${policy}`],
      `${policy}: ${why}. The run would edit the policy, but ${managerText(one.manager)} would undo that`,
      `in that tool's source, ${fix}`,
    )
  })
}

/** Each policy that means something else under Cilium even with the run's corrections, with the connections that open or close. */
export function policiesSame(facts: Facts, { cilium }: Inventory): Finding[] {
  const check = sameConnections
  const { comparison, corrections } = afterMove(facts, cilium)
  const { unchanged, incomplete } = comparison
  const later = ciliumWith(cilium)
  const waiting = withoutPods(facts, facts.kube.policies)
  const byIgnoredLabel = waiting.filter(({ spec }) => !podLabelKeys(spec).every(later.seesLabel))
  // The run corrects all other differences.
  const doubtful = waiting.filter((policy) => blocksOf(policy).length > 0 || byIgnoredLabel.includes(policy))
  const uncorrectable = onceSelecting(facts, doubtful, (then) => corrected(then, cilium).comparison)
  const coming = cilium.correctPolicies
    ? uncorrectable
    : onceSelecting(facts, waiting, (then) => afterMove(then, cilium).comparison)
  const differences = [...comparison.differences, ...coming]
  const lasting =
    cilium.correctPolicies || differences.length === 0
      ? differences
      : [...corrected(facts, cilium).comparison.differences, ...uncorrectable]
  const found = differences.map(({ policy, effect, reason, connections }) => {
    const { why, fix } = reasons[reason]
    const what =
      effect === 'opens' ? 'refused today, and allowed under Cilium' : 'allowed today, and time out under Cilium'
    const dns = effect === 'closes' && connections.some((one) => one.endsWith(':53/udp')) ? ' cuts off DNS' : ''
    return check.harms(
      [`policy-${effect}:${policy}`],
      `${policy}${dns}: ${why}. These connections are ${what}: ${firstFew(connections)}`,
      lasting.some((one) => one.policy === policy && one.reason === reason) ? fix : letRunCorrect,
    )
  })
  const untried = byIgnoredLabel.map(namespacedName).filter((name) => !coming.some(({ policy }) => policy === name))
  const { size } = new Set(corrections.map(({ policy }) => policy))
  found.push(
    ...editsUndone(facts, corrections, check),
    ...incomplete.map((namespace) =>
      check.harms(
        [`policies-not-compared:${namespace}`],
        `the policies of ${namespace} were not compared completely, so connections may open or close: that namespace has too many pods, policies or exceptions of ipBlocks`,
        'compare them yourself: docs/policies.md#differences',
      ),
    ),
  )
  const { why, fix } = reasons.seesLabel
  if (untried.length > 0) found.push(check.warns(`no pod is selected now by ${firstFew(untried)}, but ${why}`, fix))
  const summary = `policies: ${facts.kube.policies.length}${size > 0 ? `, corrected by the run: ${size}` : ''}, connections compared: ${unchanged}`
  return orFine(found, check, summary)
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
      'if they must connect from other nodes, allow the entities host and remote-node in a CiliumNetworkPolicy after the move',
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
