import { tolerating } from '../../../access/kube/errors.ts'
import { FailedError } from '../../../base/errors.ts'
import { namespacedName } from '../../../cluster/pods/namespaced-name.ts'
import type { Operation } from '../../../engine/model.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { backUpObject } from '../../../model/steps/backups.ts'
import { firstFew } from '../../../model/steps/finding.ts'
import { waitFor } from '../../../model/steps/wait-for.ts'
import type { World } from '../../../model/steps/world.ts'
import { stopSandboxes } from '../../../moves/pod-restart/recreate.ts'
import type { StuckPod } from './facts.ts'
import { describePod, remedyOf, stuckPods, withObjects } from './stuck.ts'

const reads = ['stuck', 'kube', 'sandboxes', 'containers'] as const

const count = (pods: readonly unknown[]) => `${pods.length} ${pods.length === 1 ? 'pod' : 'pods'}`

interface SandboxesChange {
  /** `namespace/name` of each pod, and its sandboxes to stop. */
  pods: { pod: string; ids: string[]; about: string }[]
}

const idsOf = (change: SandboxesChange) => change.pods.flatMap(({ ids }) => ids)

/**
 * Pods that do not start, because their sandbox belongs to a network that is gone. The sandbox is stopped, and the
 * kubelet creates a new one.
 */
export const stuckSandboxesStopped: Operation<Facts, World, undefined, SandboxesChange> = {
  name: 'pods.stuck-sandboxes-stopped',
  reads,
  diff(facts, target) {
    const pods = stuckPods(facts).flatMap(({ pod, why }) => {
      const remedy = remedyOf(facts, pod)
      if (pod.node !== target || remedy.do !== 'stop-sandboxes') return []
      return [{ pod: namespacedName(pod), ids: [...remedy.ids], about: describePod(facts, pod, why) }]
    })
    return pods.length === 0 ? null : { pods }
  },
  predict(facts, target, change) {
    const node = facts.nodes[target]
    if (!node?.sandboxes || !facts.stuck) return facts
    const stopped = new Set(idsOf(change))
    const uids = new Set(node.sandboxes.filter(({ id }) => stopped.has(id)).map(({ uid }) => uid))
    return {
      ...facts,
      nodes: { ...facts.nodes, [target]: { ...node, sandboxes: node.sandboxes.filter(({ id }) => !stopped.has(id)) } },
      stuck: { ...facts.stuck, pods: facts.stuck.pods.filter(({ uid }) => !uids.has(uid)) },
    }
  },
  mayShrink: true,
  fingerprint: (change) => idsOf(change).sort(),
  render: ({ pods }) => ({
    summary: `stop the sandboxes of ${count(pods)}, so that the kubelet creates new ones`,
    notes: pods.map(({ about }) => about),
  }),
  apply: (world, target, change, task) => stopSandboxes(world, target, idsOf(change), task),
  async verify(world, target, change) {
    const { sandboxes } = (await world.look(['sandboxes'], [target])).nodes[target] ?? {}
    if (!sandboxes) throw new FailedError(`containerd on ${target} does not answer`, { host: target })
    const ids = new Set(idsOf(change))
    const left = sandboxes.filter(({ id, ready }) => ready && ids.has(id))
    if (left.length > 0)
      throw new FailedError(`these sandboxes were not stopped: ${firstFew(left.map(namespacedName))}`, {
        host: target,
      })
  },
  undo: { notNeeded: 'no container ran in these sandboxes, and the kubelet creates new ones' },
}

interface PodsChange {
  pods: (Pick<StuckPod, 'namespace' | 'name' | 'uid'> & { about: string })[]
}

/** Deleted, or held only by finalizers. */
const isDeleted = (pod: StuckPod | undefined) => pod === undefined || pod.graceSeconds === 0

/** Deletes stuck pods of a node without waiting for its kubelet. None of their containers runs, as the node reports. */
export const stuckPodsDeleted: Operation<Facts, World, { owned: boolean }, PodsChange> = {
  name: 'pods.stuck-deleted',
  reads,
  /** @param owned true: pods that a controller recreates; false: pods that nothing recreates */
  diff(facts, target, { owned }) {
    const pods = stuckPods(facts)
      .filter(
        ({ pod }) => pod.node === target && (pod.owner !== null) === owned && remedyOf(facts, pod).do === 'delete',
      )
      .map(({ pod, why }) => {
        const { namespace, name, uid } = pod
        return { namespace, name, uid, about: describePod(facts, pod, why) }
      })
    return pods.length === 0 ? null : { pods }
  },
  predict(facts, _target, change) {
    const uids = new Set(change.pods.map(({ uid }) => uid))
    const held = new Set(facts.stuck?.pods.filter(({ finalizers }) => finalizers.length > 0).map(({ uid }) => uid))
    return withObjects(facts, (one) => {
      if (!uids.has(one.uid)) return one
      if (!held.has(one.uid)) return []
      return 'phase' in one ? { ...one, dueMs: one.dueMs ?? 0, graceSeconds: 0 } : one
    })
  },
  mayShrink: true,
  fingerprint: (change) => change.pods.map((pod) => `${namespacedName(pod)} ${pod.uid}`).sort(),
  render: ({ pods }) => ({
    summary: `delete ${count(pods)} by force, without a grace period`,
    notes: pods.map(({ about }) => about),
  }),
  async apply(world, target, change) {
    for (const { namespace, name, uid } of change.pods) {
      await backUpObject(world, target, { apiVersion: 'v1', plural: 'pods', namespace, name })
      // 409: the pod was recreated under the same name, so the stuck one is gone.
      await tolerating(409, () =>
        world.kube.delete({ apiVersion: 'v1', kind: 'Pod' }, name, namespace, { uid, graceSeconds: 0 }),
      )
    }
  },
  verify: (world, _target, change, task) =>
    waitFor(world, task, 'the pods to be deleted', async () => {
      const { stuck } = await world.look(['stuck'], [])
      if (stuck === undefined || stuck.error !== null) return `the API does not answer: ${stuck?.error ?? ''}`
      const left = change.pods.filter(({ uid }) => !isDeleted(stuck.pods.find((pod) => pod.uid === uid)))
      return left.length === 0 ? null : firstFew(left.map(namespacedName))
    }),
  undo: {
    impossible:
      "a deleted pod cannot be restored. The manifest is in the run's folder, under backups/<node>/objects/pods, so that you can create it again",
  },
}
