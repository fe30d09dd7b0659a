/** Decides from the facts which pods and namespaces are stuck, why, and what can be done about it. */

import { apiAskedMs } from '../../../cluster/host/pace.ts'
import type { Sandbox } from '../../../cluster/pods/containerd.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { firstFew } from '../../../model/steps/finding.ts'
import type { Remaining, StuckNamespace, StuckPod } from './facts.ts'

/** Kubelets and controllers take their time. This long after it should be gone, an object is stuck. */
const overdueMs = 60_000
/** A pod that has not started for this long is stuck. Not less, because its image may have to be pulled. */
const startsWithinMs = 120_000

/** Reasons of a Failed pod that did not end by itself, but because of its node. */
const nodeReason =
  /^(Evicted|NodeLost|NodeShutdown|Shutdown|Terminated|Preempting|NodeAffinity|UnexpectedAdmissionError|ContainerStatusUnknown|OutOf\w+)$/

/**
 * Finalizers that Kubernetes or K3s' helm controller removes by itself, once their reason is gone. They protect
 * something: a volume in use, the pod count of a Job, a Helm release. So they are never removed by hand.
 */
const builtIn =
  /^(kubernetes(\.io\/.*)?|foregroundDeletion|orphan|batch\.kubernetes\.io\/.*|service\.kubernetes\.io\/.*|wrangler\.cattle\.io\/on-helm-chart-remove)$/

export const isBuiltIn = (finalizer: string): boolean => builtIn.test(finalizer)
const removable = (finalizers: readonly string[]) => finalizers.filter((one) => !isBuiltIn(one))

const nowOf = (facts: Facts): number => facts.stuck?.askedMs ?? apiAskedMs(facts)
const iso = (ms: number) => new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z')
const isOverdue = (facts: Facts, dueMs: number | null): dueMs is number =>
  dueMs !== null && nowOf(facts) - dueMs > overdueMs

/** Why a pod is stuck, as a short text, or null. */
export function whyStuck(facts: Facts, pod: StuckPod): string | null {
  const reason = [pod.reason, pod.message].filter((part) => part !== null).join(': ')
  if (pod.dueMs !== null) return isOverdue(facts, pod.dueMs) ? `Terminating, overdue since ${iso(pod.dueMs)}` : null
  if (pod.phase === 'Unknown' || pod.reason === 'NodeLost') return `Unknown: ${reason || 'its node was lost'}`
  if (pod.phase === 'Failed') {
    // A controller restarts its pods in place, so a Failed one is stuck. A bare pod may have ended by itself: it is
    // kept for its log.
    const isStuck = pod.owner !== null || nodeReason.test(pod.reason ?? '')
    return isStuck ? `Failed: ${reason || 'no reason given'}` : null
  }
  const isWaiting = pod.waiting === null || /^(ContainerCreating|PodInitializing)\b/.test(pod.waiting)
  if (pod.begun || !isWaiting || nowOf(facts) - pod.sinceMs <= startsWithinMs) return null
  return `ContainerCreating since ${iso(pod.sinceMs)}`
}

/** Pods that are stuck, each with the reason. */
export function stuckPods(facts: Facts): { pod: StuckPod; why: string }[] {
  return (facts.stuck?.pods ?? []).flatMap((pod) => {
    const why = whyStuck(facts, pod)
    return why === null ? [] : [{ pod, why }]
  })
}

export const stuckNamespaces = (facts: Facts): StuckNamespace[] =>
  (facts.stuck?.namespaces ?? []).filter(({ dueMs }) => isOverdue(facts, dueMs))

/** Changes each stuck pod, and each object in a stuck namespace. `after` gives [] for one that is gone. */
export function withObjects(facts: Facts, after: <One extends StuckPod | Remaining>(object: One) => One | []): Facts {
  if (!facts.stuck) return facts
  const namespaces = facts.stuck.namespaces.map((one) => ({ ...one, remaining: one.remaining.flatMap(after) }))
  return { ...facts, stuck: { ...facts.stuck, pods: facts.stuck.pods.flatMap(after), namespaces } }
}

/** An API that can't be read does not mean that nothing is stuck. */
export const isNothingStuck = ({ facts }: { facts: Facts }): boolean =>
  facts.kube.reachable && facts.stuck?.error === null && stuckPods(facts).length + stuckNamespaces(facts).length === 0

/** Every kind could be listed, and none has an object in the namespace. */
export const isEmpty = ({ remaining, unread }: StuckNamespace): boolean => remaining.length === 0 && unread.length === 0

/** What a pod's node has of it. */
type OnNode =
  | { state: 'running'; containers: readonly string[] }
  | { state: 'stopped'; sandboxes: readonly Sandbox[] }
  | { state: 'unknown'; because: string }

function onNode(facts: Facts, { node, uid }: StuckPod): OnNode {
  if (node === null) return { state: 'stopped', sandboxes: [] }
  const known = facts.nodes[node]
  if (known === undefined) return { state: 'unknown', because: `${node} is not in the inventory` }
  const { sandboxes, containers } = known
  if (!sandboxes || !containers) return { state: 'unknown', because: `containerd on ${node} does not answer` }
  const running = containers.filter(({ podUid }) => podUid === uid).map(({ name }) => name)
  return running.length > 0
    ? { state: 'running', containers: running }
    : { state: 'stopped', sandboxes: sandboxes.filter((sandbox) => sandbox.uid === uid) }
}

/** What can be done about a stuck pod. */
type Remedy =
  | { do: 'stop-sandboxes'; ids: readonly string[] }
  | { do: 'delete' }
  | { do: 'remove-finalizers'; finalizers: readonly string[] }
  | { do: 'nothing'; because: string; fix: string }

/**
 * The least that helps. Stopping a sandbox costs nothing, because the kubelet creates a new one for the same pod. A pod
 * is deleted only when none of its containers runs: otherwise a StatefulSet would have the same pod twice.
 */
export function remedyOf(facts: Facts, pod: StuckPod): Remedy {
  const nothing = (because: string, fix: string): Remedy => ({ do: 'nothing', because, fix })
  if (pod.isStatic) return nothing('it is a static pod', `check its manifest file on ${pod.node ?? 'its node'}`)
  const there = onNode(facts, pod)
  if (there.state === 'unknown')
    return nothing(`its containers may still run, because ${there.because}`, 'bring the node back, then plan again')
  if (there.state === 'running')
    return nothing(
      `its containers still run on ${pod.node}: ${firstFew(there.containers)}`,
      `read K3s' log on ${pod.node}: journalctl -u 'k3s*'`,
    )
  if (pod.dueMs !== null) {
    if (pod.finalizers.length === 0 || pod.graceSeconds !== 0) return { do: 'delete' }
    const finalizers = removable(pod.finalizers)
    return finalizers.length > 0
      ? { do: 'remove-finalizers', finalizers }
      : nothing(`the pod waits for ${pod.finalizers.join(', ')}`, 'wait: Kubernetes removes this finalizer by itself')
  }
  if (pod.phase !== 'Pending') return { do: 'delete' }
  const ready = there.sandboxes.filter((sandbox) => sandbox.ready)
  if (ready.length > 0) return { do: 'stop-sandboxes', ids: ready.map(({ id }) => id) }
  if (there.sandboxes.length === 0)
    return nothing(
      `${pod.node} cannot create its sandbox, and could not create one for a new pod either`,
      "repair what the pod's last event names",
    )
  // The kubelet cannot remove the network of the old sandbox, and stopping the sandbox fails for the same reason. A new
  // pod has no old sandbox.
  return pod.owner === null
    ? nothing(
        'its kubelet cannot remove the old sandbox, and no controller would recreate the pod',
        `repair the CNI configuration of ${pod.node}, or delete the pod and apply it again`,
      )
    : { do: 'delete' }
}

/** All that is known about a stuck pod, in one line. */
export function describePod(facts: Facts, pod: StuckPod, why: string): string {
  const { lastEvent, conditions, finalizers } = pod
  return [
    `${pod.namespace}/${pod.name} (${pod.owner ?? 'no controller'}): ${why}`,
    `on ${pod.node ?? 'no node'}: ${describeState(onNode(facts, pod))}`,
    ...(pod.waiting === null ? [] : [`waiting: ${pod.waiting}`]),
    ...conditions.map(({ type, status, reason }) => `${type}=${status}${reason === '' ? '' : ` (${reason})`}`),
    ...(finalizers.length === 0 ? [] : [`finalizers: ${finalizers.join(', ')}`]),
    ...(lastEvent === null ? [] : [`last event: ${lastEvent.reason}: ${lastEvent.message}`]),
  ].join('; ')
}

function describeState(there: OnNode): string {
  if (there.state === 'running') return 'its containers run'
  if (there.state === 'unknown') return 'not known whether its containers run'
  const sandboxes = there.sandboxes.map(({ ready }) => (ready ? 'ready' : 'not ready'))
  return `no container, ${sandboxes.length === 0 ? 'no sandbox' : `sandbox ${sandboxes.join(', ')}`}`
}

export const titleOf = ({ kind, namespace, name }: Pick<Remaining, 'kind' | 'namespace' | 'name'>): string =>
  `${kind} ${namespace}/${name}`

/** An object that waits only for finalizers whose controller is gone. */
export interface HeldObject extends Omit<Remaining, 'dueMs'> {
  /** Those to remove. */
  finalizers: string[]
}

const podKind = { apiVersion: 'v1', kind: 'Pod', plural: 'pods' }
export const isPod = ({ apiVersion, kind }: Pick<Remaining, 'apiVersion' | 'kind'>): boolean =>
  apiVersion === podKind.apiVersion && kind === podKind.kind

/** Stuck pods without running containers, and objects of other kinds in stuck namespaces. */
export function heldByFinalizers(facts: Facts): HeldObject[] {
  const pods = stuckPods(facts).flatMap(({ pod }): HeldObject[] => {
    const { namespace, name, uid } = pod
    const remedy = remedyOf(facts, pod)
    return remedy.do === 'remove-finalizers'
      ? [{ ...podKind, namespace, name, uid, finalizers: [...remedy.finalizers] }]
      : []
  })
  const others = stuckNamespaces(facts).flatMap(({ remaining }) =>
    remaining.flatMap(({ dueMs, ...object }): HeldObject[] => {
      const finalizers = removable(object.finalizers)
      return isPod(object) || !isOverdue(facts, dueMs) || finalizers.length === 0 ? [] : [{ ...object, finalizers }]
    }),
  )
  return [...pods, ...others]
}
