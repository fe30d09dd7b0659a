/** A restart of K3s applies all that has piled up since its last start, and no rollback undoes that. So a rollback checks as a run does. Pure. */

import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts, FamilyName, NodeFacts } from '../../model/facts/facts.ts'
import { containersSurviveStop } from './checks.ts'
import { sameNodeNames, sameTokens } from './identity-checks.ts'
import { sameProgram } from './restart-checks.ts'

export const restartFamilies: FamilyName[] = ['unit', 'host', 'k3s', 'logins']

/** undefined: no harm is known. Without the API, only the tokens can be compared. */
export function restartHarm(node: NodeFacts, kube: Facts['kube']): Finding | undefined {
  const facts = { kube, nodes: { [node.name]: node } } as Facts
  return [sameProgram, sameNodeNames, sameTokens, containersSurviveStop]
    .flatMap((check) => check(facts, 'blocks'))
    .find(isBlocking)
}
