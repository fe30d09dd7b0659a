/** The rules about a restart of K3s, for a rollback that decides node by node. Pure. */

import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts, FamilyName, NodeFacts } from '../../model/facts/facts.ts'
import { atStart, judge } from '../../model/rules/judge.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { k3sStartsAgain, sameK3sStarts } from './identity-checks.ts'
import { addressKept } from './node-address.ts'

export const restartFamilies: FamilyName[] = ['unit', 'host', 'k3s', 'logins']

/**
 * undefined: no harm is known. Without the API, releases, names and the Node's address can't be compared.
 * @param node with `restartFamilies` and `network`
 */
export function restartHarm(
  node: NodeFacts,
  kube: Facts['kube'],
  inventory: Inventory,
  more: readonly Rule[] = [],
): Finding | undefined {
  const facts = { kube, nodes: { [node.name]: node } } as Facts
  const run = { ...atStart({ inventory, facts }, ['restarts-k3s']), isIncident: true }
  return judge([sameK3sStarts, k3sStartsAgain, addressKept, ...more], facts, run).find(isBlocking)
}
