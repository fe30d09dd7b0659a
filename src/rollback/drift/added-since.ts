/** What the owner has added since a move began, and the other network would open or cut. What was so before the move only comes back. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { MigrateError } from '../../base/errors.ts'
import { installedValues } from '../../cluster/cilium/standing.ts'
import { flannelPortClosed, rulesOutliveCilium } from '../../cluster/firewall/checks.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { kubeRouterEnforces, policiesSame } from '../../cluster/policies/checks.ts'
import { afterMove } from '../../cluster/policies/corrections.ts'
import { callersStayAdmitted } from '../../cluster/policies/node-port-calls.ts'
import { nodePortsSame } from '../../cluster/policies/node-ports.ts'
import { translatedPortsSame } from '../../cluster/policies/translated-ports.ts'
import type { Policy } from '../../cluster/policies/verdict.ts'
import { isOn } from '../../cluster/values/paths.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf, newSince } from '../../model/steps/finding.ts'
import { hasBandwidthLimit } from '../../moves/in-place/network-needs.ts'
import { differencesOnFlannel, functionsEnd, policiesDiffer } from '../../moves/preflight/without-cilium.ts'
import { keepsTunnel } from '../../moves/stages/native-routing.ts'
import { watchNamespace } from '../../traffic/probes/representatives.ts'
import { newAddressesEnd } from './addresses.ts'
import { nodesWhosePodsRestart, type RunChange } from './changes.ts'
import { flagsBeforeMove } from './move-start.ts'
import type { KnownRun } from './release.ts'

function notAmong(policies: readonly Policy[], known: readonly Policy[]): Policy[] {
  const specs = new Map(known.map((one) => [namespacedName(one), one.spec]))
  return policies.filter((one) => !isDeepStrictEqual(one.spec, specs.get(namespacedName(one))))
}

const checked = about('rollback-checked', 'the rollback still fits the cluster')

const ownPolicies = ({ kube }: Facts): Policy[] =>
  kube.policies.filter(({ isCorrection, namespace }) => !isCorrection && namespace !== watchNamespace)

/** The names of the policies that the owner has written or edited since the run was planned. */
function policiesAdded({ facts, inventory }: KnownRun, now: Facts): string[] {
  const changed = notAmong(ownPolicies(now), facts.kube.policies)
  if (changed.length === 0) return []
  // The run may have edited some itself.
  return notAmong(changed, afterMove(facts, inventory.cilium).facts.kube.policies).map(namespacedName)
}

/** The blockers of a check that only the owner's newer policies cause. */
export function dueToNewPolicies(run: KnownRun, now: Facts, check: (facts: Facts) => Finding[]): Finding[] {
  const added = policiesAdded(run, now)
  if (added.length === 0) return []
  const isAdded = (one: Policy) => added.includes(namespacedName(one))
  const policies = [...now.kube.policies.filter((one) => !isAdded(one)), ...run.facts.kube.policies.filter(isAdded)]
  return newSince(check({ ...now, kube: { ...now.kube, policies } }).filter(isBlocking), check(now).filter(isBlocking))
}

/** A take-over is planned when the rules are gone, so it goes by the servers' record, and without one by the former flag alone. */
const kubeRouterComesBack = ({ facts }: KnownRun): boolean =>
  serversOf(facts).some(({ name }) => flagsBeforeMove(facts, name)['disable-network-policy'] !== 'true') &&
  (Object.values(facts.nodes).some(kubeRouterEnforces) ||
    (facts.moveStart !== undefined && !Object.values(facts.moveStart).some(({ unenforced }) => unenforced)))

function differOnFlannel(run: KnownRun, now: Facts, names: readonly string[]): Finding[] {
  if (names.length === 0) return []
  if (kubeRouterComesBack(run))
    return policiesDiffer(differencesOnFlannel(now).filter(({ policy }) => names.includes(policy)))
  const older = new Set(Object.values(run.facts.moveStart ?? {}).flatMap(({ unenforced = [] }) => unenforced))
  const opened = names.filter((name) => !older.has(name))
  if (opened.length === 0) return []
  return [
    checked.harms(
      namesOf('policy-opens', opened),
      `kube-router did not run before the move, so nothing will enforce these NetworkPolicies: ${firstFew(opened)}`,
      'protect their pods in another way, and then delete these policies',
    ),
  ]
}

/** A take-over is planned from the present facts. It can't tell what is older than the move, and so excuses nothing. */
const factsBeforeMove = ({ facts }: KnownRun): Facts | undefined => (facts.moveStart === undefined ? facts : undefined)

export const newPoliciesDiffer = (run: KnownRun, now: Facts): Finding[] =>
  differOnFlannel(run, now, factsBeforeMove(run) ? policiesAdded(run, now) : ownPolicies(now).map(namespacedName))

/** For a run that has rested before its switch. It has made its corrections, and makes no more. */
export function newPoliciesFitCilium(run: KnownRun, now: Facts): Finding[] {
  const names = policiesAdded(run, now).flatMap((name) => [`policy-opens:${name}`, `policy-closes:${name}`])
  if (names.length === 0) return []
  const fix = 'this policy is newer than the run. To have it corrected, run migrate rollback, and make a new plan'
  const inventory = { ...run.inventory, cilium: { ...run.inventory.cilium, correctPolicies: false } }
  // The pods are still on flannel, which is what these checks mean by a cluster without Cilium's configuration.
  const onFlannel = { ...now, kube: { ...now.kube, cilium: { ...now.kube.cilium, config: null } } }
  return [
    ...policiesSame(now, inventory)
      .filter(({ accept }) => accept?.some((name) => names.includes(name)))
      .map((one) => ({ ...one, fix })),
    ...dueToNewPolicies(run, onFlannel, (facts) => [
      ...translatedPortsSame(facts, inventory),
      ...callersStayAdmitted(facts, inventory),
      ...nodePortsSame(facts),
    ]),
  ]
}

/** Rules that can't be parsed never stop a rollback. */
export function ifRulesAreRead(where: string, judge: () => Finding[]): Finding[] {
  try {
    return judge()
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    return [checked.unsure(`migrate can't tell whether the nodes' firewalls will work ${where}: ${error.message}`)]
  }
}

function firewallsHold(run: KnownRun, now: Facts): Finding[] {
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
function bandwidthLimitsEnd(run: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] {
  const facts = factsBeforeMove(run)
  const before = new Set(facts?.kube.pods.map((pod) => networkOf(pod, facts)))
  const restarted = nodesWhosePodsRestart(undone)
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
function workingFunctionsEnd({ inventory }: KnownRun, now: Facts): Finding[] {
  if (!now.kube.cilium.agents.some(({ ready }) => ready)) return []
  const isOwners = isOn(writtenValues(inventory.cilium), keepsTunnel)
  return functionsEnd(now).filter(({ accept }) => isOwners || !accept?.includes(`value-dropped:${keepsTunnel}`))
}

export const addedSinceKept = (run: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] => [
  ...newPoliciesDiffer(run, now),
  ...newAddressesEnd(run, now, undone),
  ...firewallsHold(run, now),
  ...bandwidthLimitsEnd(run, now, undone),
  ...workingFunctionsEnd(run, now),
]
