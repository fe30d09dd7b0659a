/**
 * Removes only what kube-router left, on clusters whose policy controller was switched off earlier. K3s leaves its rules frozen,
 * and they refuse every pod whose address is newer than they are (k3s#7244). K3s, pods and links stay as they are. Rollback
 * restores the rules in their places.
 */

import { backUpDatastore } from '../src/cluster/datastore/steps.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { clusterHealthy } from '../src/cluster/k3s/cluster-health.ts'
import { controllerOff, flagsInForce } from '../src/cluster/k3s/flag-checks.ts'
import { frozenRulesGone, removeFrozenRules } from '../src/cluster/kube-router/steps.ts'
import { backup } from '../src/cluster/steps/backups.ts'
import { type Gate, isDone, type NoParams, noParams, phase, preflightGate } from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import type { Runbook } from '../src/engine/model.ts'
import { verified } from '../src/evidence/diagnosis/verification.ts'
import { recordAfter, recordBefore, startProbing, stopProbing } from '../src/evidence/outages/steps.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { inventoryAgrees, rulesUnderstood } from './checks.ts'

function checks(inventory: Inventory): Gate[] {
  return [
    inventoryAgrees(inventory, 'A node that the inventory lacks keeps its rules.'),
    preflightGate(
      'cluster-whole',
      'The cluster is whole',
      'Otherwise this run is blamed for what was broken before.',
      ['etcd', 'kube'],
      (facts) => clusterHealthy(facts),
    ),
    preflightGate(
      'controller-off',
      "Nothing writes kube-router's rules now",
      'Rules in use enforce policies, and must stay.',
      ['k3s', 'kube'],
      (facts) => [...controllerOff(facts), ...flagsInForce(facts)],
    ),
    rulesUnderstood,
  ]
}

export function kubeRouterPurge(inventory: Inventory): Runbook<Facts, World, NoParams> {
  return {
    name: 'kube-router-purge',
    description: 'Remove only the rules that kube-router left when it was switched off',
    parseParams: noParams('kube-router-purge'),
    finished: (facts) => isDone(facts, [removeFrozenRules]),
    phases: () => [
      phase('checks', 'Checks', checks(inventory)),
      phase('evidence', 'Evidence before', [recordBefore]),
      phase('safety', 'Safety', [backup, ...backUpDatastore(inventory), startProbing]),
      phase('clean', 'Clean', [removeFrozenRules]),
      phase('validate', 'Validate', [frozenRulesGone, stopProbing, recordAfter, verified(inventory, 'warns')]),
    ],
  }
}
