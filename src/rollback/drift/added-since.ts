/** What the owner has added since a move began, and the other network would open or cut. What was so before the move only comes back. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { MigrateError } from '../../base/errors.ts'
import { installedValues, isMigrated } from '../../cluster/cilium/standing.ts'
import { flannelPortClosed, rulesOutliveCilium } from '../../cluster/firewall/checks.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import { correctionsIn, withCorrections } from '../../cluster/policies/earlier-releases/correction.ts'
import type { Policy } from '../../cluster/policies/verdict.ts'
import { isOn } from '../../cluster/values/paths.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule, Situation } from '../../model/rules/rule.ts'
import { about, firstFew, harmTo, namesOf, newSince } from '../../model/steps/finding.ts'
import { hasBandwidthLimit } from '../../moves/in-place/network-needs.ts'
import { keepsTunnel } from '../../moves/stages/native-routing.ts'
import { watchNamespace } from '../../traffic/probes/representatives.ts'
import { differencesOnFlannel, functionsEnd, policiesDiffer } from '../without-cilium.ts'
import { nodesWhosePodsRestart } from './changes.ts'
import { flagsBeforeMove } from './move-start.ts'

function notAmong(policies: readonly Policy[], known: readonly Policy[]): Policy[] {
  const specs = new Map(known.map((one) => [namespacedName(one), one.spec]))
  return policies.filter((one) => !isDeepStrictEqual(one.spec, specs.get(namespacedName(one))))
}

const checked = about('added-since', 'nothing that you have added since the move ends with Cilium')

const ownPolicies = ({ kube }: Facts): Policy[] =>
  kube.policies.filter(({ isCorrection, namespace }) => !isCorrection && namespace !== watchNamespace)

/** The names of the policies that the owner has written or edited since the run was planned. */
function policiesAdded({ facts, made }: Situation, now: Facts): string[] {
  const changed = notAmong(ownPolicies(now), facts.kube.policies)
  if (changed.length === 0) return []
  // A run of an earlier release may have edited some itself.
  const corrections = made.flatMap(({ change }) => correctionsIn(change))
  return notAmong(changed, withCorrections(facts, corrections).kube.policies).map(namespacedName)
}

/** The blockers of a check that only the owner's newer policies cause. */
export function dueToNewPolicies(run: Situation, now: Facts, check: (facts: Facts) => Finding[]): Finding[] {
  const added = policiesAdded(run, now)
  if (added.length === 0) return []
  const isAdded = (one: Policy) => added.includes(namespacedName(one))
  const policies = [...now.kube.policies.filter((one) => !isAdded(one)), ...run.facts.kube.policies.filter(isAdded)]
  return newSince(check({ ...now, kube: { ...now.kube, policies } }).filter(isBlocking), check(now).filter(isBlocking))
}

/** A take-over is planned when the rules are gone, so it goes by the servers' record, and without one by the former flag alone. */
const kubeRouterComesBack = ({ facts }: Situation): boolean =>
  serversOf(facts).some(({ name }) => flagsBeforeMove(facts, name)['disable-network-policy'] !== 'true') &&
  (Object.values(facts.nodes).some(kubeRouterEnforces) ||
    (facts.moveStart !== undefined && !Object.values(facts.moveStart).some(({ unenforced }) => unenforced)))

function differOnFlannel(run: Situation, now: Facts, names: readonly string[]): Finding[] {
  if (names.length === 0) return []
  if (kubeRouterComesBack(run))
    return policiesDiffer(differencesOnFlannel(now).filter(({ policy }) => names.includes(policy)))
  const older = new Set(Object.values(run.facts.moveStart ?? {}).flatMap(({ unenforced = [] }) => unenforced))
  const opened = names.filter((name) => !older.has(name))
  return harmTo(
    checked,
    'policy-opens',
    opened,
    'kube-router did not run before the move, so nothing will enforce these NetworkPolicies',
    'protect their pods in another way, and then delete these policies',
  )
}

/** A take-over is planned from the present facts. It can't tell what is older than the move, and so excuses nothing. */
const factsBeforeMove = ({ facts }: Situation): Facts | undefined => (facts.moveStart === undefined ? facts : undefined)

const newPoliciesDiffer = (run: Situation, now: Facts): Finding[] =>
  differOnFlannel(run, now, factsBeforeMove(run) ? policiesAdded(run, now) : ownPolicies(now).map(namespacedName))

/** Rules that can't be parsed never stop a rollback. */
export function ifRulesAreRead(where: string, judge: () => Finding[]): Finding[] {
  try {
    return judge()
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    return [checked.unsure(`migrate can't tell whether the nodes' firewalls will work ${where}: ${error.message}`)]
  }
}

function firewallsHold(run: Situation, now: Facts): Finding[] {
  const closing = Object.values(run.facts.moveStart ?? {}).flatMap(({ closingFlannelPort = [] }) => closingFlannelPort)
  return ifRulesAreRead('on flannel', () => [
    ...flannelPortClosed(now, installedValues(now), run.facts, closing),
    ...rulesOutliveCilium(now, factsBeforeMove(run)),
  ])
}

/** A pod keeps its network until it is created again, also under the same name, or until its node reboots. */
const networkOf = (pod: Facts['kube']['pods'][number], { nodes }: Facts): string =>
  `${namespacedName(pod)} ${pod.startedMs} ${nodes[pod.node ?? '']?.host.bootId}`

/** flannel's plugin limits a pod only from that pod's start. */
function bandwidthLimitsEnd(run: Situation, now: Facts): Finding[] {
  const facts = factsBeforeMove(run)
  const before = new Set(facts?.kube.pods.map((pod) => networkOf(pod, facts)))
  const restarted = nodesWhosePodsRestart(run.undone)
  const pods = now.kube.pods.filter(
    (pod) =>
      hasBandwidthLimit(pod) &&
      !hasEnded(pod) &&
      !before.has(networkOf(pod, now)) &&
      !restarted.includes(pod.node ?? ''),
  )
  if (pods.length === 0 || !isOn(installedValues(now), 'bandwidthManager.enabled')) return []
  return [
    checked.harms(
      namesOf('bandwidth-limit', pods.map(flowNameOf)),
      `these pods ${facts ? 'have' : 'may have'} started on Cilium. Then nothing enforces their bandwidth limits on flannel: ${firstFew(pods.map(namespacedName))}`,
      'delete these pods after the rollback, because new pods get their limits',
    ),
  ]
}

/** A Cilium without a ready agent has no function to lose. The stage `native-routing` sets the egress gateway's flag for itself. */
function workingFunctionsEnd({ inventory }: Situation, now: Facts): Finding[] {
  if (!now.kube.cilium.agents.some(({ ready }) => ready)) return []
  const isOwners = isOn(writtenValues(inventory.cilium), keepsTunnel)
  return functionsEnd(now).filter(({ accept }) => isOwners || !accept?.includes(`value-dropped:${keepsTunnel}`))
}

/** Whether the pods leave a Cilium that they were committed to. The commit may have begun, and not yet changed K3s' flags. */
export const leavesCilium = (now: Facts, { effects }: Situation): boolean =>
  (effects.has('switches-back') || effects.has('restarts-pods-back')) &&
  (isMigrated(now) || (effects.has('undoes-commit') && now.installation?.decision === 'cilium'))

export const addedSinceKept: Rule = {
  checks: [checked],
  accepts: {
    'policy-opens:NAMESPACE/NAME': 'that NetworkPolicy allows more on flannel, or everything if K3s has no kube-router',
    'policy-closes:NAMESPACE/NAME': 'that NetworkPolicy allows less on flannel',
    'firewall-rule:RULE': "this rule of a host's firewall matches only Cilium's pods, and stops working",
    'bandwidth-limit:NAMESPACE/WORKLOAD': 'those pods have no bandwidth limits until you recreate them',
    'encryption-ends': "Cilium's encryption ends",
  },
  about: ['switches-back', 'restarts-pods-back'],
  reads: ['kube', 'installation', 'balancers', 'k3s', 'unit', 'host', 'network', 'netfilter', 'firewall'],
  find: (now, run) =>
    leavesCilium(now, run)
      ? [newPoliciesDiffer, firewallsHold, bandwidthLimitsEnd, workingFunctionsEnd].flatMap((check) => check(run, now))
      : run.effects.has('switches-back')
        ? newPoliciesDiffer(run, now)
        : [],
  reason:
    'What was so before the move only comes back. But a newer policy, firewall rule or feature may work only on Cilium. A rollback that cannot read the firewall rules only warns.',
  remedy: 'Write the policy or rule so that it works on both networks, or replace the feature.',
  restsOn: { own: 'the rules of the runbook cilium-to-flannel' },
  examples: [{ in: 'rollback', fires: { 'kube.cilium.config.enable-wireguard': 'true' }, remedy: 'undo' }],
}
