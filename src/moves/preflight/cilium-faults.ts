/** Releases of Cilium with faults that matter to a move: docs/versions.md#known-faults */

import type { Trait } from '../../base/releases.ts'
import { eitherOf, takeReleaseWithout } from '../../changes/release/other-release.ts'
import { asBeforeMove } from '../../cluster/cilium/before-move.ts'
import {
  crashesOnLinux72,
  selectsLocalClusterByDefault,
  takesLabelForHost,
  widensIpBlocks,
} from '../../cluster/cilium/release-table.ts'
import { isLinux72 } from '../../cluster/cilium/releases.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import {
  faultAfterItself,
  howToCloseHole,
  labelledAsHost,
  policySkippedOnce,
  selfCallers,
  skipsPolicies,
} from '../../cluster/policies/release-faults.ts'
import { typesOf } from '../../cluster/policies/verdict.ts'
import { ownValuesOfMove } from '../../cluster/values/from-the-start.ts'
import { nodesSpared, noKnownBug, protectingValues, type Release } from '../../cluster/values/node-addresses.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { firstFew, namesOf, orFine } from '../../model/steps/finding.ts'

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

/** The newest releases have this fault too, so it blocks only for a pod that sets it off. */
function afterItself(facts: Facts, cilium: CiliumSettings): Finding {
  const callers = selfCallers(facts, cilium)
  if (callers.length > 0)
    return noKnownBug.harms(
      [policySkippedOnce],
      `these workloads have ingress policies, and call themselves through a Service: ${firstFew(callers)}. ${faultAfterItself.what}`,
      howToCloseHole(facts, cilium),
    )
  const line = `a pod that calls its own Service weakens its ingress policies (cilium#48521); ${facts.flows ? 'none was seen' : 'no flows were read'}`
  const hasIngressPolicy = facts.kube.policies.some(({ spec }) => typesOf(spec).includes('Ingress'))
  return hasIngressPolicy ? noKnownBug.warns(line) : noKnownBug.notes(line)
}

/** The known faults of the release that the move installs, as far as they matter here. */
export function knownFaults(facts: Facts, cilium: CiliumSettings): Finding[] {
  const { version } = cilium
  const kubeProxyReplacement = cilium.kubeProxyReplacement || !kubeProxyRuns(facts)
  const values = { ...protectingValues(facts, cilium), ...ownValuesOfMove(cilium), kubeProxyReplacement }
  const release = { version, values }
  const avoid = (fault: Trait, otherwise: string) => eitherOf(takeReleaseWithout(fault, facts, cilium), otherwise)
  const widened = widensIpBlocks(version) ? widenedPolicies(facts, release) : []
  const onLinux72 = Object.values(facts.nodes).flatMap(({ name, host }) =>
    isLinux72(host.kernel) ? `${name} (${host.kernel})` : [],
  )
  const likeHosts = takesLabelForHost(version) ? labelledAsHost(facts) : []
  const found = [
    widened.length > 0 &&
      noKnownBug.blocks(
        `Cilium ${version} lets an ipBlock match all pods of the policy's namespace too (CVE-2026-56743). These policies would allow more than they say: ${firstFew(widened)}`,
        avoid(widensIpBlocks, `write ${onlyLocalCluster}: false in your values`),
      ),
    // It only warns, because it is known from reports alone.
    crashesOnLinux72(version) &&
      onLinux72.length > 0 &&
      noKnownBug.warns(
        `Cilium ${version} is reported to crash at its start on Linux 7.2 (cilium#48016). It may not start on ${firstFew(onLinux72)}`,
        avoid(crashesOnLinux72, 'boot those nodes with another kernel'),
      ),
    likeHosts.length > 0 &&
      noKnownBug.harms(
        namesOf('policies-ignored', likeHosts),
        `Cilium ${version} applies no policy to a pod with a label named host (cilium#48027): ${firstFew(likeHosts)}`,
        avoid(takesLabelForHost, 'rename that label'),
      ),
    skipsPolicies(facts, cilium) && afterItself(facts, cilium),
  ].filter((one) => one !== false)
  return orFine([...nodesSpared(facts, release), ...found], noKnownBug, `no known fault of ${version} applies here`)
}

export const releaseHasNoFault: Rule = {
  checks: [noKnownBug],
  accepts: {
    [policySkippedOnce]:
      'the first packet of a forbidden connection may reach a pod that calls itself through a Service',
    'policies-ignored:NAMESPACE/WORKLOAD': 'no policy applies to that workload, which has a label named `host`',
  },
  about: ['switches-pods'],
  step: 'installer-ready',
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'network', 'kernel'], (now, { inventory }) =>
    knownFaults(now, inventory.cilium),
  ),
  reason:
    'Some releases have [faults](../versions.md#known-faults) that open policies, cut pods off from the nodes, or crash the agent.',
  remedy: 'Take the release, or write the value, that the finding names.',
  restsOn: { report: 'cilium#48521, cilium#48027, cilium#48016, CVE-2026-56743' },
  examples: [
    {
      fires: { 'inventory.cilium.version': '1.18.13', 'kube.pods.8.labels.host': 'a' },
      remedy: { 'inventory.cilium.version': '1.18.18' },
    },
  ],
}
