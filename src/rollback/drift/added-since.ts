/** What the owner has added since a move began, and the other network would open or cut. What was so before the move only comes back. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { MigrateError } from '../../base/errors.ts'
import { metalLbOff } from '../../changes/load-balancer/metallb-off.ts'
import { installedValues } from '../../cluster/cilium/standing.ts'
import { flannelPortClosed, rulesOutliveCilium } from '../../cluster/firewall/checks.ts'
import { serviceLbRuns, withoutServiceLb } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { policiesSame } from '../../cluster/policies/checks.ts'
import { afterMove } from '../../cluster/policies/corrections.ts'
import type { Policy } from '../../cluster/policies/verdict.ts'
import { isOn } from '../../cluster/values/paths.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { hasBandwidthLimit } from '../../moves/in-place/network-needs.ts'
import { addressesEnd, differencesOnFlannel, policiesDiffer } from '../../moves/preflight/without-cilium.ts'
import { flagsSetBy, type RunChange } from './changes.ts'
import type { KnownRun } from './release.ts'

function notAmong(policies: readonly Policy[], known: readonly Policy[]): Policy[] {
  const specs = new Map(known.map((one) => [namespacedName(one), one.spec]))
  return policies.filter((one) => !isDeepStrictEqual(one.spec, specs.get(namespacedName(one))))
}

const checked = about('rollback-checked', 'the rollback still fits the cluster')

/** The names of the policies that the owner has written or edited since the run was planned. */
function policiesAdded({ facts, inventory }: KnownRun, now: Facts): string[] {
  const changed = notAmong(
    now.kube.policies.filter(({ isCorrection }) => !isCorrection),
    facts.kube.policies,
  )
  if (changed.length === 0) return []
  // The run may have edited some itself.
  return notAmong(changed, afterMove(facts, inventory.cilium).facts.kube.policies).map(namespacedName)
}

export function newPoliciesDiffer(run: KnownRun, now: Facts): Finding[] {
  const names = policiesAdded(run, now)
  if (names.length === 0) return []
  return policiesDiffer(differencesOnFlannel(now).filter(({ policy }) => names.includes(policy)))
}

/** For a run that has rested before its switch. It has made its corrections, and makes no more. */
export function newPoliciesFitCilium(run: KnownRun, now: Facts): Finding[] {
  const names = policiesAdded(run, now).flatMap((name) => [`policy-opens:${name}`, `policy-closes:${name}`])
  if (names.length === 0) return []
  const fix = 'this policy is newer than the run. To have it corrected, run migrate rollback, and make a new plan'
  return policiesSame(now, { ...run.inventory, cilium: { ...run.inventory.cilium, correctPolicies: false } })
    .filter(({ accept }) => accept?.some((name) => names.includes(name)))
    .map((one) => ({ ...one, fix }))
}

export function newAddressesEnd({ facts }: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] {
  if (now.balancers === undefined) return []
  if (now.balancers.error !== null)
    return [checked.unsure(`migrate can't tell whether a Service loses a pool's address: ${now.balancers.error}`)]
  const comesBack =
    serviceLbRuns(now) ||
    flagsSetBy(undone).some(({ key }) => key in withoutServiceLb) ||
    (now.balancers.metalLb !== null && undone.some(({ operation }) => operation === metalLbOff.name))
  const hadNone = facts.kube.services
    .filter(({ type, addresses }) => type === 'LoadBalancer' && !addresses?.length)
    .map(namespacedName)
  // The chart's own Services go with it.
  const services = now.balancers.services.filter(
    (one) => !hadNone.includes(namespacedName(one)) && one.labels['app.kubernetes.io/part-of'] !== 'cilium',
  )
  return addressesEnd({ ...now, balancers: { ...now.balancers, services } }, comesBack)
}

function firewallsHold({ facts }: KnownRun, now: Facts): Finding[] {
  try {
    return [...flannelPortClosed(now, installedValues(now), facts), ...rulesOutliveCilium(now, facts)]
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    return [checked.unsure(`migrate can't tell whether the nodes' firewalls will work on flannel: ${error.message}`)]
  }
}

/** flannel's plugin limits a pod only from that pod's start. */
function bandwidthLimitsEnd({ facts }: KnownRun, now: Facts): Finding[] {
  const before = new Set(facts.kube.pods.map(namespacedName))
  const pods = now.kube.pods.filter(
    (pod) => hasBandwidthLimit(pod) && !hasEnded(pod) && !before.has(namespacedName(pod)),
  )
  if (pods.length === 0 || !isOn(installedValues(now), 'bandwidthManager.enabled')) return []
  return [
    checked.harms(
      namesOf('bandwidth-limit', pods.map(flowNameOf)),
      `these pods have started on Cilium, so nothing enforces their bandwidth limits on flannel: ${firstFew(pods.map(namespacedName))}`,
      'delete these pods after the rollback, because new pods get their limits',
    ),
  ]
}

export const addedSinceKept = (run: KnownRun, now: Facts, undone: readonly RunChange[]): Finding[] => [
  ...newPoliciesDiffer(run, now),
  ...newAddressesEnd(run, now, undone),
  ...firewallsHold(run, now),
  ...bandwidthLimitsEnd(run, now),
]
