/** Pods that are on their way up or down, as a reason for a check to wait. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import type { Finding } from '../../engine/model.ts'
import { awaiting } from '../../engine/patience.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { minutes } from '../../model/steps/step.ts'
import { isRecent } from '../host/pace.ts'
import { namespacedName } from './namespaced-name.ts'
import { hasEnded } from './readiness.ts'

/** A pod without a readiness probe is ready before its program listens. */
const startMs = minutes(2)

/** A pod keeps its `startedMs` when a move or a reboot gives it another sandbox. */
function hasJustStarted(facts: Facts, { namespace, name, node, startedMs }: KubePod): boolean {
  if (node === null) return false
  const own = facts.nodes[node]?.sandboxes?.filter((one) => one.name === name && one.namespace === namespace) ?? []
  return [startedMs, ...own.map(({ createdMs }) => createdMs)].some((atMs) => isRecent(facts, node, atMs, startMs))
}

/** Names one of these pods that has just started, or is ending. */
export function podChanging(facts: Facts, pods: readonly KubePod[] = facts.kube.pods): string | undefined {
  const pod = pods.find((one) => !hasEnded(one) && (one.terminating || hasJustStarted(facts, one)))
  return pod && `the pod ${namespacedName(pod)} ${pod.terminating ? 'is ending' : 'has just started'}`
}

/** A container may crash once or twice while what it needs is starting too. */
export const keepsCrashing = ({ restarts, waiting }: Pick<KubePod, 'restarts' | 'waiting'>): boolean =>
  restarts > 2 && waiting?.startsWith('CrashLoopBackOff') === true

/** Names one of these pods that a kubelet is still getting ready. */
export function podGettingReady(pods: readonly KubePod[]): string | undefined {
  const pod = pods.find((one) => !one.ready && one.node !== null && !hasEnded(one) && !keepsCrashing(one))
  return pod && `the pod ${namespacedName(pod)} is getting ready`
}

/** For findings that compare Cilium's or a node's view of the pods with the API's. These lag behind each other. */
export const whilePodsChange = (facts: Facts, findings: readonly Finding[]): Finding[] =>
  awaiting(podChanging(facts), findings)
