/**
 * Moves a node's pods from flannel to Cilium by restarting them, and back on rollback. For that, Cilium needs a range of
 * its own.
 */

import { type Network, podsProblem, sandboxesOn } from '../../cluster/cilium/carried-pods.ts'
import { ciliumPodRange } from '../../cluster/cilium/kept-range.ts'
import { flannelLease } from '../../cluster/flannel/files.ts'
import type { Sandbox } from '../../cluster/pods/containerd.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Operation } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import type { World } from '../../model/steps/world.ts'
import { hasRuleInTheWay } from './host-ports.ts'
import { returnPods } from './pod-leftovers.ts'
import {
  changeOf,
  type PodMove,
  type PodsChange,
  readyPods,
  recreatePods,
  renderPods,
  waitForPods,
  withoutSandboxes,
} from './recreate.ts'

/**
 * Sandboxes to stop, so that all pods of a node are on this network. On the way to flannel this includes pods of
 * flannel without a lease: their bridge cni0 was deleted, and they are not connected to the new one (measured).
 */
export function sandboxesToMove(facts: Facts, target: string, network: Network, move: Move): Sandbox[] {
  if (network === 'cilium') return sandboxesOn(facts, target, 'flannel', move)
  const files = facts.nodes[target]?.cni.files ?? {}
  const hasNoLease = ({ ip }: Sandbox) => ip !== null && files[flannelLease(ip)] === undefined
  return [
    ...sandboxesOn(facts, target, 'cilium', move),
    ...sandboxesOn(facts, target, 'flannel', move).filter(hasNoLease),
  ]
}

function towards(network: Network, { inventory }: World, target: string, ready: readonly string[]): PodMove {
  const { move } = inventory.cilium
  return {
    reads: ['kube', 'sandboxes'],
    pick: (facts) => sandboxesToMove(facts, target, network, move),
    hasMoved: (facts, pod) => isInCidr(pod.ip, ciliumPodRange(facts, move)) === (network === 'cilium'),
    problem: (facts) => podsProblem(facts, target, network, move, ready),
    ready,
    // People roll back because Cilium fails.
    isConnected: network === 'cilium',
  }
}

export const podsRecreated: Operation<Facts, World, { move: Move }, PodsChange> = {
  name: 'pods.recreated',
  reads: ['sandboxes', 'kube', 'netfilter'],
  diff(facts, target, { move }) {
    const left = sandboxesOn(facts, target, 'flannel', move)
    const isKnown = facts.nodes[target]?.sandboxes !== null
    return isKnown && left.length === 0 && !hasRuleInTheWay(facts.nodes[target]) ? null : changeOf(facts, target, left)
  },
  predict: withoutSandboxes,
  // Pods come and go between plan and run. That all of them move is what was planned.
  fingerprint: () => null,
  render: renderPods,
  apply: (world, target, { ready }, task) => recreatePods(world, target, towards('cilium', world, target, ready), task),
  verify: (world, target, { ready }, task) => waitForPods(world, target, towards('cilium', world, target, ready), task),
  undo: { notNeeded: 'another step of the rollback moves the pods back, once K3s runs flannel again' },
}

/** The same where pods on flannel and on Cilium may not reach each other: flannel is gone, or policies are closed. */
export const podsRecreatedApart: typeof podsRecreated = {
  ...podsRecreated,
  apply: (world, target, { ready }, task) =>
    recreatePods(world, target, { ...towards('cilium', world, target, ready), isConnected: false }, task),
}

/** Pods whose containers can't start, for reasons that no network repairs. */
export const failingPods = (facts: Facts, target: string): string[] =>
  facts.kube.pods
    .filter(
      ({ node, waiting }) =>
        node === target && /CrashLoopBackOff|ImagePull|InvalidImageName|CreateContainer/.test(waiting ?? ''),
    )
    .map(namespacedName)

/** Its step comes before K3s is stopped, so a rollback does this when K3s runs flannel again. */
export const podsToFlannelOnRollback = onRollback({
  name: 'pods.way-back',
  reads: ['kube'],
  note: (facts, target) => ({ ready: readyPods(facts, target) }),
  how: 'recreate the pods on flannel, DNS first; remove host ports, leases and caches of deleted pods',
  async run(world, target, { ready: readyBefore }, task) {
    const failing = failingPods(await world.look(['kube'], [target]), target)
    const ready = readyBefore.filter((name) => !failing.includes(name))
    if (ready.length < readyBefore.length)
      await task.note(
        `failing ${target}`,
        `${target}: migrate did not wait for these pods, because they were failing before they moved back to flannel: ${firstFew(failing)}`,
      )
    await returnPods(world, target, towards('flannel', world, target, ready), task)
  },
})
