/** Releases of Cilium with faults that matter to a move: docs/versions.md#known-faults */

import semver from 'semver'
import type { Finding } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew, orFine } from '../../model/steps/finding.ts'
import {
  crashesOnLinux72,
  selectsLocalClusterByDefault,
  skipsPolicyAfterItself,
  type Trait,
  widensIpBlocks,
} from '../cilium/release-table.ts'
import { bestRelease, type ClusterVersions, newestPatch, versionsOf } from '../cilium/releases.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { ownValuesOfMove } from './from-the-start.ts'
import { nodesSpared, noKnownBug, protectingValues, type Release } from './node-addresses.ts'
import { valueAt } from './value-checks.ts'

/** What a fault means for one cluster. */
interface Verdict {
  level: 'blocks' | 'warns' | 'fine'
  here: string
  /** Lets the owner accept a fault that blocks. */
  name?: string
}

interface Fault {
  isIn: Trait
  what: string
  source: string
  /** A value with which the release lacks it. */
  avoidedBy?: string
  judge(facts: Facts, release: Release, move: Move): Verdict
}

const named = ({ namespace, name }: { namespace: string; name: string }): string => `${namespace}/${name}`

const everyCluster = 'clustermesh.policyDefaultLocalCluster: false'

const namespaceAdmitted: Fault = {
  isIn: widensIpBlocks,
  what: "lets an ipBlock match all pods of the policy's namespace too",
  source: 'CVE-2026-56743',
  avoidedBy: everyCluster,
  judge({ kube }, { version, values }) {
    // Only the name of the local cluster, which Cilium then adds to every peer, turns an ipBlock into a selector.
    const isDefault = selectsLocalClusterByDefault(version)
    if ((valueAt(values, 'clustermesh.policyDefaultLocalCluster') ?? isDefault) === false)
      return { level: 'fine', here: `${everyCluster} avoids it` }
    const policies = kube.policies.filter(({ spec }) =>
      [...spec.ingress.flatMap(({ from }) => from), ...spec.egress.flatMap(({ to }) => to)].some(
        ({ ipBlock }) => ipBlock !== null,
      ),
    )
    if (policies.length === 0) return { level: 'fine', here: 'No policy has an ipBlock' }
    const which = firstFew(policies.map(named))
    const these = isDefault ? 'These' : 'With clustermesh.policyDefaultLocalCluster, these'
    return { level: 'blocks', here: `${these} policies would allow more than they say: ${which}` }
  },
}

/** It only warns: agents of 1.19.4 did start on one kernel 7.3. */
const crashOnNewKernels: Fault = {
  isIn: crashesOnLinux72,
  what: 'is reported to crash at its start on Linux 7.2',
  source: 'cilium#48016',
  judge({ nodes }) {
    const newer = Object.values(nodes)
      .filter(({ host }) => semver.gte(semver.coerce(host.kernel) ?? '0.0.0', '7.2.0'))
      .map(({ name, host }) => `${name} (${host.kernel})`)
    return newer.length === 0
      ? { level: 'fine', here: 'Every kernel is older' }
      : { level: 'warns', here: `It may not start on ${firstFew(newer)}` }
  },
}

/** Accepts this fault, both in the plan and after the dry run. */
export const policySkippedOnce = 'policy-skipped-once'

const skipsPolicyOnce: Fault = {
  isIn: skipsPolicyAfterItself,
  what: "may skip a pod's ingress policies for one packet, after that pod has connected to itself through a Service",
  source: 'cilium#48521',
  // Some patch releases may have the fix. Only the move in place can try that before a packet depends on it.
  judge({ kube }, _release, { kind }) {
    if (kube.policies.length === 0) return { level: 'fine', here: 'The cluster has no NetworkPolicy' }
    const affected = `That can affect ${firstFew(kube.policies.map(named), 2)}`
    return kind === 'in-place'
      ? {
          level: 'warns',
          here: `${affected}. The run tests for this fault before the switch, and stops if it finds it`,
        }
      : { level: 'blocks', here: affected, name: policySkippedOnce }
  },
}

const faults: readonly Fault[] = [namespaceAdmitted, crashOnNewKernels, skipsPolicyOnce]

/** A patch release is the smaller step. */
function releaseToTake(version: string, cluster: ClusterVersions, isFaulty: Trait): string {
  const patch = newestPatch(version, cluster)
  if (patch !== undefined && !isFaulty(patch)) return patch
  const best = bestRelease(cluster)
  // The newest release for an old Kubernetes can have the fault too.
  return isFaulty(best) ? `a later release than ${best}` : best
}

/** Each known fault of the release that the move installs, and what it means here. */
export function knownFaults(facts: Facts, cilium: CiliumSettings): Finding[] {
  const { version } = cilium
  const values = { ...protectingValues(facts, cilium), ...ownValuesOfMove(cilium) }
  const release = { version, values, replacesKubeProxy: cilium.kubeProxyReplacement || !kubeProxyRuns(facts) }
  const otherRelease = (isFaulty: Trait) =>
    `set cilium.version in the inventory to ${releaseToTake(version, versionsOf(facts), isFaulty)}${'path' in cilium.chart ? ', and cilium.chart to its file' : ''}`
  const found = faults
    .filter(({ isIn }) => isIn(version))
    .map(({ isIn, what, source, judge, avoidedBy }) => {
      const { level, here, name } = judge(facts, release, cilium.move)
      const detail = `Cilium ${version} ${what} (${source}). ${here}`
      if (level === 'fine') return noKnownBug.fine(detail)
      const orValue = avoidedBy === undefined ? '' : `. Or write ${avoidedBy} in your values`
      const advice = otherRelease(isIn) + orValue
      return name === undefined ? noKnownBug[level](detail, advice) : noKnownBug.harms([name], detail, advice)
    })
  return orFine([...nodesSpared(facts, release), ...found], noKnownBug, `no fault of ${version} is known`)
}
