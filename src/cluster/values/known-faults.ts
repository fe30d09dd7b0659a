/** Releases of Cilium with faults that matter to a move: docs/versions.md#known-faults */

import type { Trait } from '../../base/releases.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { firstFew, orFine } from '../../model/steps/finding.ts'
import { asBeforeMove } from '../cilium/before-move.ts'
import {
  crashesOnLinux72,
  selectsLocalClusterByDefault,
  skipsPolicyAfterItself,
  widensIpBlocks,
} from '../cilium/release-table.ts'
import { isLinux72, releaseWithout, versionsOf } from '../cilium/releases.ts'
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
  judge(facts: Facts, release: Release): Verdict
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

/** It only warns, because it is known from reports alone. */
const crashOnNewKernels: Fault = {
  isIn: crashesOnLinux72,
  what: 'is reported to crash at its start on Linux 7.2',
  source: 'cilium#48016',
  judge({ nodes }) {
    const affected = Object.values(nodes)
      .filter(({ host }) => isLinux72(host.kernel))
      .map(({ name, host }) => `${name} (${host.kernel})`)
    return affected.length === 0
      ? { level: 'fine', here: 'No node has that kernel' }
      : { level: 'warns', here: `It may not start on ${firstFew(affected)}` }
  },
}

/** Accepts this fault, both in the plan and after the dry run. */
export const policySkippedOnce = 'policy-skipped-once'

const skipsPolicyOnce: Fault = {
  isIn: skipsPolicyAfterItself,
  what: "skips a pod's ingress policies for one packet, after that pod has connected to itself through a Service",
  source: 'cilium#48521',
  judge: ({ kube }) =>
    kube.policies.length === 0
      ? { level: 'fine', here: 'The cluster has no NetworkPolicy' }
      : {
          level: 'blocks',
          here: `No later release is known to repair that. It can affect ${firstFew(kube.policies.map(named), 2)}`,
          name: policySkippedOnce,
        },
}

const faults: readonly Fault[] = [namespaceAdmitted, crashOnNewKernels, skipsPolicyOnce]

/** How to get a release without this fault. */
export function takeReleaseWithout(isFaulty: Trait, facts: Facts, { version, chart }: CiliumSettings): string {
  const other = releaseWithout(isFaulty, version, versionsOf(facts))
  if (other === undefined) return 'update the oldest kernels, because no known release without this fault runs on them'
  return `set cilium.version in the inventory to ${other}${'path' in chart ? ', and cilium.chart to its file' : ''}`
}

/** Each known fault of the release that the move installs, and what it means here. */
export function knownFaults(facts: Facts, cilium: CiliumSettings): Finding[] {
  const { version } = cilium
  const values = { ...protectingValues(facts, cilium), ...ownValuesOfMove(cilium) }
  const release = { version, values, replacesKubeProxy: cilium.kubeProxyReplacement || !kubeProxyRuns(facts) }
  const found = faults
    .filter(({ isIn }) => isIn(version))
    .map(({ isIn, what, source, judge, avoidedBy }) => {
      const { level, here, name } = judge(facts, release)
      const detail = `Cilium ${version} ${what} (${source}). ${here}`
      if (level === 'fine') return noKnownBug.fine(detail)
      const orValue = avoidedBy === undefined ? '' : `. Or write ${avoidedBy} in your values`
      const advice = takeReleaseWithout(isIn, facts, cilium) + orValue
      return name === undefined ? noKnownBug[level](detail, advice) : noKnownBug.harms([name], detail, advice)
    })
  return orFine([...nodesSpared(facts, release), ...found], noKnownBug, `no fault of ${version} is known`)
}

export const releaseHasNoFault: Rule = {
  checks: [noKnownBug],
  accepts: { [policySkippedOnce]: 'this release of Cilium lets single packets past a policy' },
  about: ['switches-pods'],
  step: 'installer-ready',
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'network', 'kernel'], (now, { inventory }) =>
    knownFaults(now, inventory.cilium),
  ),
  reason:
    'Some releases have [faults](../versions.md#known-faults) that open policies, cut pods off from the nodes, or crash the agent.',
  remedy: 'Take the release that the finding names.',
  restsOn: { report: 'cilium#48521, cilium#48016, CVE-2026-56743' },
  examples: [{ fires: { 'inventory.cilium.version': '1.19.11' }, remedy: { 'inventory.cilium.version': '1.19.6' } }],
}
