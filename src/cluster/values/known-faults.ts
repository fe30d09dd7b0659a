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
import { namespacedName } from '../pods/namespaced-name.ts'
import { ownValuesOfMove } from './from-the-start.ts'
import { nodesSpared, noKnownBug, protectingValues, type Release } from './node-addresses.ts'
import { valueAt } from './value-checks.ts'

/** Accepts this fault, both in the plan and after the dry run. */
export const policySkippedOnce = 'policy-skipped-once'

const onlyLocalCluster = 'clustermesh.policyDefaultLocalCluster'

function widenedPolicies({ kube }: Facts, { version, values }: Release): string[] {
  // Only the name of the local cluster, which Cilium then adds to every peer, turns an ipBlock into a selector.
  if ((valueAt(values, onlyLocalCluster) ?? selectsLocalClusterByDefault(version)) === false) return []
  return kube.policies
    .filter(({ spec }) =>
      [...spec.ingress.flatMap(({ from }) => from), ...spec.egress.flatMap(({ to }) => to)].some(
        ({ ipBlock }) => ipBlock !== null,
      ),
    )
    .map(namespacedName)
}

/** How to get a release without this fault. */
export function takeReleaseWithout(isFaulty: Trait, facts: Facts, { version, chart }: CiliumSettings): string {
  const other = releaseWithout(isFaulty, version, versionsOf(facts))
  if (other === undefined) return 'update the oldest kernels, because no known release without this fault runs on them'
  return `set cilium.version in the inventory to ${other}${'path' in chart ? ', and cilium.chart to its file' : ''}`
}

/** The known faults of the release that the move installs, as far as they matter here. */
export function knownFaults(facts: Facts, cilium: CiliumSettings): Finding[] {
  const { version } = cilium
  const kubeProxyReplacement = cilium.kubeProxyReplacement || !kubeProxyRuns(facts)
  const values = { ...protectingValues(facts, cilium), ...ownValuesOfMove(cilium), kubeProxyReplacement }
  const release = { version, values }
  const avoid = (fault: Trait) => takeReleaseWithout(fault, facts, cilium)
  const widened = widensIpBlocks(version) ? widenedPolicies(facts, release) : []
  const onLinux72 = Object.values(facts.nodes).flatMap(({ name, host }) =>
    isLinux72(host.kernel) ? `${name} (${host.kernel})` : [],
  )
  const policies = facts.kube.policies.map(namespacedName)
  const found = [
    widened.length > 0 &&
      noKnownBug.blocks(
        `Cilium ${version} lets an ipBlock match all pods of the policy's namespace too (CVE-2026-56743). These policies would allow more than they say: ${firstFew(widened)}`,
        `${avoid(widensIpBlocks)}. Or write ${onlyLocalCluster}: false in your values`,
      ),
    // It only warns, because it is known from reports alone.
    crashesOnLinux72(version) &&
      onLinux72.length > 0 &&
      noKnownBug.warns(
        `Cilium ${version} is reported to crash at its start on Linux 7.2 (cilium#48016). It may not start on ${firstFew(onLinux72)}`,
        avoid(crashesOnLinux72),
      ),
    skipsPolicyAfterItself(version) &&
      policies.length > 0 &&
      noKnownBug.harms(
        [policySkippedOnce],
        `Cilium ${version} skips a pod's ingress policies for one packet, after that pod has connected to itself through a Service (cilium#48521). No later release is known to repair that. It can affect ${firstFew(policies, 2)}`,
        avoid(skipsPolicyAfterItself),
      ),
  ].filter((one) => one !== false)
  return orFine([...nodesSpared(facts, release), ...found], noKnownBug, `no known fault of ${version} applies here`)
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
