/** A restart of K3s applies all that has piled up since its last start, and no rollback undoes that. So a rollback checks as a run does. Pure. */

import { containersSurviveStop } from '../../cluster/k3s/checks.ts'
import { sameNodeNames, sameTokens } from '../../cluster/k3s/identity-checks.ts'
import { sameProgram } from '../../cluster/k3s/restart-checks.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts, FamilyName, NodeFacts } from '../../model/facts/facts.ts'

export const restartFamilies: FamilyName[] = ['unit', 'host', 'k3s', 'logins']

/** undefined: no harm is known. Without the API, only the tokens can be compared. */
export function restartHarm(node: NodeFacts, kube: Facts['kube']): Finding | undefined {
  const facts = { kube, nodes: { [node.name]: node } } as Facts
  return [sameProgram, sameNodeNames, sameTokens, containersSurviveStop]
    .flatMap((check) => check(facts, 'blocks'))
    .find(isBlocking)
}
