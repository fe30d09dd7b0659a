import type { Inventory } from '../../inventory/schema.ts'
import { apiAnswers } from '../guard/checks.ts'
import { inventoryComplete } from '../k3s/checks.ts'
import { type Gate, preflightGate } from '../steps/step.ts'
import { stuckLeftAlone } from './checks.ts'

export const stuckPodsChecks = (inventory: Inventory): Gate[] => [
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
