/**
 * For an emergency: a rolling change of Cilium's routing stopped half-way, or somebody patched cilium-config, and pods on
 * different nodes do not reach each other. Brings release, ConfigMap and all agents back to a VXLAN tunnel, all at once. Only the
 * API and the nodes must answer.
 *
 * The usual advice is to patch two keys of the ConfigMap and delete the agents. This runbook does more, because an agent with a
 * tunnel exits when auto-direct-node-routes is left in the ConfigMap, and because the next upgrade of the release would undo the
 * patch. It also lets Cilium replace kube-proxy exactly when K3s runs with disable-kube-proxy: otherwise Services would stop.
 */

import { isRouted, releaseFits, routingPhases } from '../src/cluster/cilium/routing-steps.ts'
import type { RoutingWanted } from '../src/cluster/cilium/routing-values.ts'
import { backUpDatastore } from '../src/cluster/datastore/steps.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { clusterHealthy } from '../src/cluster/k3s/cluster-health.ts'
import { flagsInForce, serverFlagsAgree } from '../src/cluster/k3s/flag-checks.ts'
import { resumeJobs, suspendJobs } from '../src/cluster/pods/steps.ts'
import { backup } from '../src/cluster/steps/backups.ts'
import { type Gate, type NoParams, noParams, phase, preflightGate } from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import type { Runbook } from '../src/engine/model.ts'
import { verified } from '../src/evidence/diagnosis/verification.ts'
import { recordAfter, recordBefore, startProbing, stopProbing } from '../src/evidence/outages/steps.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { inventoryAgrees, nobodyInterferes } from './checks.ts'

const checks = (inventory: Inventory): Gate[] => [
  inventoryAgrees(inventory, 'A node that the inventory lacks would stay in the old mode, cut off from the others.'),
  preflightGate(
    'control-plane-whole',
    'The control plane is whole, and every node sends heartbeats',
    'Nothing else must work: this runbook repairs the rest.',
    ['etcd', 'kube'],
    (facts) => clusterHealthy(facts, false),
  ),
  preflightGate(
    'flags-known',
    'It is clear whether K3s runs kube-proxy',
    'Cilium replaces kube-proxy only if K3s runs without it.',
    ['k3s', 'kube'],
    (facts) => [...serverFlagsAgree(facts), ...flagsInForce(facts)],
  ),
  releaseFits(inventory, 'tunnel'),
  nobodyInterferes,
]

/** Agents do not have this flag: they take it from the servers. */
const withoutKubeProxy = (facts: Facts): boolean =>
  Object.values(facts.nodes).some(({ k3s }) => k3s.flags['disable-kube-proxy']?.value === 'true')

export function ciliumRevertToVxlan(inventory: Inventory): Runbook<Facts, World, NoParams> {
  const wanted = (facts: Facts): RoutingWanted => ({
    mode: 'tunnel',
    podCidr: inventory.cilium.podCidr,
    kubeProxyReplacement: withoutKubeProxy(facts),
  })
  return {
    name: 'cilium-revert-to-vxlan',
    description:
      'Emergency: bring nodes with mixed routing, or a patched ConfigMap, back to a VXLAN tunnel, all at once',
    parseParams: noParams('cilium-revert-to-vxlan'),
    finished: (facts) => isRouted(inventory, facts, wanted(facts)),
    phases: (_params, facts) => [
      phase('checks', 'Checks', checks(inventory)),
      phase('evidence', 'Evidence before', [recordBefore]),
      phase('safety', 'Safety', [backup, ...backUpDatastore(inventory), startProbing]),
      phase('quiet', 'Quiet', [suspendJobs]),
      ...routingPhases(inventory, facts, wanted(facts)),
      phase('validate', 'Validate', [resumeJobs, stopProbing, recordAfter, verified(inventory, 'warns')]),
    ],
  }
}
