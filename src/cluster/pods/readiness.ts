/** Why a node's pods are not ready, in a phrase that a person reads while waiting. Pure. */

import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from './namespaced-name.ts'
import type { Pod } from './turns.ts'

export const hasEnded = ({ phase }: Pod): boolean => phase === 'Succeeded' || phase === 'Failed'

/** Why the state of the node's pods is not known, or null. */
export function unreadProblem(facts: Facts, target: string): string | null {
  if (!facts.nodes[target]?.sandboxes) return `containerd on ${target} does not answer`
  return facts.kube.reachable ? null : `the API does not answer: ${facts.kube.error ?? 'no reason given'}`
}

/** Why some of the expected pods are not ready, or null. */
export function waitingProblem(expected: readonly Pod[], waiting: readonly Pod[]): string | null {
  const [first] = waiting
  if (first === undefined) return null
  const runs = first.ready ? 'the API does not know its new sandbox yet' : 'it runs, but is not ready'
  const why = first.waiting ?? (first.phase === 'Running' ? runs : first.phase)
  return `${expected.length - waiting.length} of ${expected.length} pods are ready; ${namespacedName(first)}: ${why}`
}
