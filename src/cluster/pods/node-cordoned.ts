import { FailedError } from '../../base/errors.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { readKube, type World } from '../../model/steps/world.ts'

const kind = { apiVersion: 'v1', kind: 'Node' }

const setUnschedulable = async ({ kube }: World, target: string, unschedulable: boolean): Promise<void> => {
  await kube.patch(kind, target, undefined, { spec: { unschedulable: unschedulable || null } })
}

/** Cordons a node, or uncordons it. */
export const nodeCordoned: Operation<Facts, World, boolean, { cordoned: boolean }> = {
  name: 'node.cordoned',
  reads: ['kube'],
  diff: (facts, target, wanted) =>
    facts.kube.nodes.some(({ name, unschedulable }) => name === target && unschedulable !== wanted)
      ? { cordoned: wanted }
      : null,
  predict(facts, target, { cordoned }) {
    const nodes = facts.kube.nodes.map((one) => (one.name === target ? { ...one, unschedulable: cordoned } : one))
    return { ...facts, kube: { ...facts.kube, nodes } }
  },
  fingerprint: ({ cordoned }) => cordoned,
  render: ({ cordoned }) => ({ summary: cordoned ? 'cordon: no new pods start on this node' : 'uncordon' }),
  apply: (world, target, { cordoned }) => setUnschedulable(world, target, cordoned),
  async verify(world, target, { cordoned }) {
    const { nodes } = await readKube(world)
    if (!nodes.some(({ name, unschedulable }) => name === target && unschedulable === cordoned))
      throw new FailedError(`${target} is not ${cordoned ? 'cordoned' : 'schedulable'}`, { host: target })
  },
  undo: {
    how: 'cordon or uncordon the node, to restore its former state',
    run: (world, target, { cordoned }) => setUnschedulable(world, target, !cordoned),
  },
}
