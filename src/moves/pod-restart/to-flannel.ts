import { flannelDelegate } from '../../cluster/flannel/files.ts'
import type { Sandbox } from '../../cluster/pods/containerd.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded, unreadProblem, waitingProblem } from '../../cluster/pods/readiness.ts'
import type { Pod } from '../../cluster/pods/turns.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import { hasLeftovers, readLeftovers, removeLeftovers, withoutLeftovers } from './pod-leftovers.ts'
import { changeOf, type PodsChange, recreatePods, renderPods, waitForPods, withoutSandboxes } from './recreate.ts'

/**
 * Flannel's plugin writes a file for each sandbox on its network. A pod's address and containerd's result would prove
 * nothing here: Cilium may use flannel's range, and the name of its network.
 */
const isOnFlannel = (facts: Facts, target: string, { id }: Sandbox): boolean =>
  facts.nodes[target]?.cni.files[flannelDelegate(id)] !== undefined

/** Ready sandboxes that are on another pod network than flannel's. */
export const sandboxesElsewhere = (facts: Facts, target: string): Sandbox[] =>
  (facts.nodes[target]?.sandboxes ?? []).filter(
    (one) => one.ready && one.netns !== null && !isOnFlannel(facts, target, one),
  )

/** Also compares the address with the sandbox: when a sandbox was just stopped, its pod is still Ready in the API. */
const runsOnFlannel = (facts: Facts, target: string, pod: Pod): boolean =>
  pod.ready &&
  (facts.nodes[target]?.sandboxes ?? []).some(
    (one) =>
      one.ready && namespacedName(one) === namespacedName(pod) && one.ip === pod.ip && isOnFlannel(facts, target, one),
  )

const reads = ['sandboxes', 'kube', 'cni'] as const

/**
 * Why the pods of a node are not all on flannel, or null.
 * @param ready pods that must be ready, as `namespace/name`. One that no longer exists was replaced by its controller
 */
export function podsOnFlannelProblem(facts: Facts, target: string, ready: readonly string[]): string | null {
  const unread = unreadProblem(facts, target)
  if (unread !== null) return unread
  const left = sandboxesElsewhere(facts, target)
  if (left.length > 0) return `${left.length} pods are still on the old network`
  const expected = facts.kube.pods.filter(
    (pod) => pod.node === target && ready.includes(namespacedName(pod)) && !hasEnded(pod),
  )
  return waitingProblem(
    expected,
    expected.filter((pod) => !runsOnFlannel(facts, target, pod)),
  )
}

const waitUntilMoved = (world: World, target: string, { ready }: PodsChange, task: TaskContext): Promise<void> =>
  waitForPods(world, target, reads, (facts) => podsOnFlannelProblem(facts, target, ready), task)

/**
 * Moves all pods of a node to flannel, for a move from Cilium to flannel. For the rollback of a move, see to-cilium.ts.
 */
export const podsOnFlannel: Operation<Facts, World, undefined, PodsChange> = {
  name: 'pods.on-flannel',
  reads,
  diff(facts, target) {
    const node = facts.nodes[target]
    if (!node) return null
    const left = sandboxesElsewhere(facts, target)
    return node.sandboxes && left.length === 0 && !hasLeftovers(node.cni) ? null : changeOf(facts, target, left)
  },
  predict(facts, target, change) {
    const after = withoutSandboxes(facts, target, change)
    return withNode(after, target, ({ sandboxes, cni }) => (sandboxes ? { cni: withoutLeftovers(cni) } : {}))
  },
  // Pods come and go between plan and run. That all of them move is what was planned.
  fingerprint: () => null,
  render: renderPods,
  async apply(world, target, change, task) {
    const before = await readLeftovers(world, target)
    await recreatePods(
      world,
      target,
      {
        reads,
        pick: (facts) => sandboxesElsewhere(facts, target),
        hasMoved: (facts, pod) => runsOnFlannel(facts, target, pod),
        ready: change.ready,
        isConnected: false,
      },
      task,
    )
    await waitUntilMoved(world, target, change, task)
    await removeLeftovers(world, target, before, task)
  },
  verify: waitUntilMoved,
  undo: { notNeeded: 'there is no other network to move the pods to' },
}
