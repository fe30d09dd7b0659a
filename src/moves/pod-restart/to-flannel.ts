import { flannelDelegate } from '../../cluster/flannel/files.ts'
import type { Sandbox } from '../../cluster/pods/containerd.ts'
import { moveProblem, sandboxesOf } from '../../cluster/pods/readiness.ts'
import type { Operation } from '../../engine/model.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import { hasLeftovers, returnPods, withoutLeftovers } from './pod-leftovers.ts'
import { changeOf, type PodMove, type PodsChange, renderPods, waitForPods, withoutSandboxes } from './recreate.ts'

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

const reads = ['sandboxes', 'kube', 'cni'] as const

/** Why the pods of a node are not all on flannel, or null. */
export const podsOnFlannelProblem = (facts: Facts, target: string, ready: readonly string[]): string | null =>
  moveProblem(facts, target, sandboxesElsewhere(facts, target), ready)

const toFlannel = (target: string, { ready }: PodsChange): PodMove => ({
  reads,
  pick: (facts) => sandboxesElsewhere(facts, target),
  hasMoved: (facts, pod) => sandboxesOf(facts, target, pod).some((one) => isOnFlannel(facts, target, one)),
  problem: (facts) => podsOnFlannelProblem(facts, target, ready),
  ready,
  isConnected: false,
})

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
  apply: (world, target, change, task) => returnPods(world, target, toFlannel(target, change), task),
  verify: (world, target, change, task) => waitForPods(world, target, toFlannel(target, change), task),
  undo: { notNeeded: 'there is no other network to move the pods to' },
}
