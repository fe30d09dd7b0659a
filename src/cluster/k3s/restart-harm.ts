/** A restart of K3s applies all that has piled up since its last start, and no rollback undoes that. So a rollback checks as a run does. Pure. */

import { type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts, FamilyName, NodeFacts } from '../../model/facts/facts.ts'
import { withAccepted } from '../../model/steps/finding.ts'
import { containersSurviveStop } from './checks.ts'
import { sameNodeNames, sameTokens } from './identity-checks.ts'
import { sameNodeAddresses } from './node-address.ts'
import { nothingPending, unitsLoaded } from './pending-flags.ts'
import { sameProgram } from './restart-checks.ts'

export const restartFamilies: FamilyName[] = ['unit', 'host', 'k3s', 'logins']

const alone = (node: NodeFacts, kube: Facts['kube']) => ({ kube, nodes: { [node.name]: node } }) as Facts

const firstBlocking = (findings: readonly Finding[], accepted: readonly string[]): Finding | undefined =>
  findings.map((one) => withAccepted(one, accepted)).find(isBlocking)

/**
 * undefined: no harm is known. Without the API, releases, names and the Node's address can't be compared.
 * @param node with `restartFamilies` and `network`
 */
export function restartHarm(
  node: NodeFacts,
  kube: Facts['kube'],
  accepted: readonly string[] = [],
): Finding | undefined {
  const facts = alone(node, kube)
  const found = [sameProgram, sameNodeNames, sameTokens, containersSurviveStop].flatMap((check) =>
    check(facts, 'blocks'),
  )
  return firstBlocking([...found, ...sameNodeAddresses(facts, 'harms')], accepted)
}

/** For a node that the run does not know. No check before the rollback has read it, and each edit there is the owner's. */
export function editApplied(node: NodeFacts, kube: Facts['kube'], accepted: readonly string[]): Finding | undefined {
  const facts = alone(node, kube)
  return firstBlocking([...unitsLoaded(facts, 'harms'), ...nothingPending(facts)], accepted)
}
