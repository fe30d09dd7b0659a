import { type Operation, toDo } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import type { MetalLb } from './facts.ts'
import { removalOf } from './keepers.ts'
import { titleOf } from './names.ts'
import { type Switched, switchOff, switchOn, waitUntilReady, waitUntilStopped } from './switched.ts'

/*
 * When MetalLB's controller stops, the Services keep their addresses. So they do when K3s deletes ServiceLB's
 * DaemonSets.
 */

export const workloadsOf = ({ namespace, controller, speaker }: MetalLb): Switched[] => [
  ...(controller === null ? [] : [{ kind: 'Deployment', namespace, name: controller.name } as const]),
  { kind: 'DaemonSet', namespace, name: speaker.name },
]

export const isStopped = ({ controller, speaker }: MetalLb): boolean => speaker.isOff && controller?.isOff !== false

/** Stops MetalLB's pods and keeps its objects. Services keep their addresses: they are in their status. */
export const metalLbOff: Operation<Facts, World, undefined, { workloads: Switched[]; removals: string[] }> = {
  name: 'balancer.metallb-off',
  reads: ['balancers'],
  diff({ balancers }) {
    const metalLb = balancers?.metalLb
    return !metalLb || isStopped(metalLb)
      ? null
      : { workloads: workloadsOf(metalLb), removals: metalLb.keepers.map(removalOf) }
  },
  predict(facts) {
    if (!facts.balancers?.metalLb) return facts
    const { speaker, controller, ...rest } = facts.balancers.metalLb
    const metalLb = {
      ...rest,
      speaker: { ...speaker, isOff: true },
      controller: controller && { ...controller, isOff: true },
    }
    return { ...facts, balancers: { ...facts.balancers, metalLb } }
  },
  fingerprint: ({ workloads }) => workloads.map(titleOf),
  render: ({ workloads }) => ({
    summary: "stop MetalLB's pods, and delete nothing else",
    notes: workloads.map(
      (one) => `the ${one.kind} ${titleOf(one)} ${one.kind === 'DaemonSet' ? 'selects no node' : 'gets 0 replicas'}`,
    ),
  }),
  async apply({ kube }, _target, { workloads }) {
    for (const one of workloads) await switchOff(kube, one)
  },
  async verify(world, _target, { workloads, removals }, task) {
    for (const one of workloads) await waitUntilStopped(world, one, task)
    const how = removals.join('; ') || 'delete MetalLB with the tool that installed it'
    await task.note(`${toDo}MetalLB`, `MetalLB is switched off. Once you need no rollback: ${how}`)
  },
  undo: {
    how: "start MetalLB's pods again, and wait until they are ready. They announce nothing yet",
    async run(world, _target, { workloads }, task) {
      for (const one of workloads) await switchOn(world.kube, one)
      for (const one of workloads) await waitUntilReady(world, one, task)
    },
  },
}
