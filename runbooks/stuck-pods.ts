/**
 * Cleans up after a CNI changed or broke, or a node was switched off: stuck pods, and namespaces stuck in Terminating. Shows what
 * holds each of them, then does the least that helps. The steps are ordered by what they can cost: sandboxes, pods that are
 * recreated, pods that are not, finalizers, namespaces.
 *
 * It has few checks, because it is for clusters that are not whole, with any CNI.
 */

import type { Facts } from '../src/cluster/facts/facts.ts'
import { apiAnswers } from '../src/cluster/guard/checks.ts'
import { inventoryComplete } from '../src/cluster/k3s/checks.ts'
import { type Gate, type NoParams, noParams, phase, preflightGate } from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import { stuckLeftAlone } from '../src/cluster/stuck/checks.ts'
import {
  deleteBarePods,
  deletePods,
  finalizeNamespaces,
  nothingStuck,
  removeFinalizers,
  stopSandboxes,
} from '../src/cluster/stuck/steps.ts'
import { isAnythingStuck } from '../src/cluster/stuck/stuck.ts'
import type { Runbook } from '../src/engine/model.ts'
import type { Inventory } from '../src/inventory/schema.ts'

const checks = (inventory: Inventory): Gate[] => [
  preflightGate('api-answers', 'The API answers', 'It says what is stuck.', ['kube'], apiAnswers),
  preflightGate(
    'inventory-complete',
    'The inventory and the cluster agree',
    "Pods on a node that the inventory lacks are not touched. Take a node that doesn't answer out of the inventory: every node in it must answer.",
    ['kube', 'k3s'],
    (facts) => inventoryComplete(facts, inventory, 'warns'),
  ),
  preflightGate(
    'left-alone',
    'What is stuck and stays untouched',
    'Listed with the reason and with what helps instead.',
    ['stuck', 'kube', 'sandboxes', 'containers'],
    stuckLeftAlone,
  ),
]

export function stuckPods(inventory: Inventory): Runbook<Facts, World, NoParams> {
  return {
    name: 'stuck-pods',
    description: 'Free pods and namespaces that are stuck after an incident',
    parseParams: noParams('stuck-pods'),
    // An API that can't be read does not mean that nothing is stuck.
    finished: (facts) => facts.kube.reachable && facts.stuck?.error === null && !isAnythingStuck(facts),
    phases: () => [
      phase('checks', 'Checks', checks(inventory)),
      phase('pods', 'Pods', [stopSandboxes, deletePods, deleteBarePods]),
      phase('namespaces', 'Namespaces', [removeFinalizers, finalizeNamespaces]),
      phase('validate', 'Validate', [nothingStuck]),
    ],
  }
}
