/** Why a node's pods are not ready, in a phrase that a person reads while waiting. Pure. */

import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import type { Sandbox } from './containerd.ts'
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

/** The sandboxes in which a ready pod runs. For a moment after its sandbox was stopped, a pod is still Ready in the API. */
export const sandboxesOf = (facts: Facts, target: string, pod: Pod): Sandbox[] =>
  (facts.nodes[target]?.sandboxes ?? []).filter(
    (one) => pod.ready && one.ready && namespacedName(one) === namespacedName(pod) && one.ip === pod.ip,
  )

/**
 * Why the pods of a node have not all moved to another network, or null.
 * @param left the sandboxes that still run on the old one
 * @param ready pods that must be ready, as `namespace/name`. One that no longer exists was replaced by its controller
 */
export function moveProblem(facts: Facts, target: string, left: readonly Sandbox[], ready: readonly string[]) {
  const unread = unreadProblem(facts, target)
  if (unread !== null) return unread
  if (left.length > 0) return `${left.length} pods are still on the old network (${firstFew(left.map(namespacedName))})`
  const expected = facts.kube.pods.filter(
    (pod) => pod.node === target && ready.includes(namespacedName(pod)) && !hasEnded(pod),
  )
  const waiting = expected.filter((pod) => sandboxesOf(facts, target, pod).length === 0)
  return waitingProblem(expected, waiting)
}
