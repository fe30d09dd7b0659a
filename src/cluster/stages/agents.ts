/** Cilium's programs read their settings only when they start. */
import { z } from 'zod'
import type { Operation, TaskContext } from '../../engine/model.ts'
import { recreateAgent } from '../agents/agents-restarted.ts'
import { sameValues } from '../cilium/routing-values.ts'
import type { Facts } from '../facts/facts.ts'
import { underGuard } from '../guard/under-guard.ts'
import { type ReleaseRef, setValues, valuesInForce } from '../release/values-set.ts'
import { onRollback } from '../steps/on-rollback.ts'
import { waitFor } from '../steps/wait-for.ts'
import { readKube, type World } from '../steps/world.ts'

/** A pod does not tell which settings it has read. So this is always a change, and a resume repeats it. */
const always = { reads: [], diff: () => ({}), predict: (facts: Facts) => facts, fingerprint: () => 'restart' }
const restartedLater = { notNeeded: 'the rollback restarts it later, after it has restored the former values' }

export const agentRestarted: Operation<Facts, World, undefined, object> = {
  ...always,
  name: 'stage.agent-restarted',
  render: () => ({ summary: "delete the agent's pod; its DaemonSet creates another, which reads the new values" }),
  apply: (world, target, _change, task) => recreateAgent(world, target, task),
  verify: async () => {},
  undo: restartedLater,
}

const pod = { apiVersion: 'v1', kind: 'Pod' }
const namespace = 'kube-system'
const conditions = z.object({ conditions: z.array(z.object({ type: z.string(), status: z.string() })) })

async function restartOperator(world: World, task: TaskContext): Promise<void> {
  const list = () => world.kube.list(pod, { namespace, labelSelector: 'io.cilium/app=operator' })
  const old = (await list()).map(({ metadata }) => metadata.name)
  if (old.length === 0) return
  await Promise.all(old.map((name) => world.kube.delete(pod, name, namespace)))
  await waitFor(world, task, "Cilium's operator", async () => {
    const isReady = (await list())
      .filter(({ metadata }) => !old.includes(metadata.name))
      .flatMap(({ status }) => conditions.safeParse(status).data?.conditions ?? [])
      .some(({ type, status }) => type === 'Ready' && status === 'True')
    return isReady ? null : 'no new pod is ready yet'
  })
}

export const operatorRestarted: Operation<Facts, World, undefined, object> = {
  ...always,
  name: 'stage.operator-restarted',
  render: () => ({ summary: "delete the operator's pods; their Deployment creates others, which read the new values" }),
  apply: (world, _target, _change, task) => restartOperator(world, task),
  verify: async () => {},
  undo: restartedLater,
}

/**
 * It stands before a stage, so a rollback does this when the former values are back, with the strategy `OnDelete`.
 * @param groups nodes whose agents restart together, in order
 */
export const stageWayBack = (release: ReleaseRef, groups: readonly (readonly string[])[]) =>
  onRollback({
    name: 'stage.agents-way-back',
    reads: ['kube'],
    note: ({ kube: { cilium } }) => ({
      values: cilium.chart?.values ?? '',
      agents: cilium.agents.map(({ name }) => name),
    }),
    how: "restart the operator, and under guards the agents that this stage has restarted; then restore their DaemonSet's update strategy",
    run: (world, _target, { values, agents: before }, task) =>
      underGuard(world, world.nodes.names, { agent: true, tables: [] }, task, async (own) => {
        const { chart, agents } = (await readKube(world)).cilium
        const isTouched = (node: string) => !agents.some((one) => one.node === node && before.includes(one.name))
        if (chart && sameValues(chart.values, values)) return await valuesInForce(world, values, own)
        await restartOperator(world, own)
        // First those that are down: they may be why this is rolled back.
        const isDown = (node: string) => !agents.some((one) => one.node === node && one.ready)
        const ordered = groups.toSorted((a, b) => Number(b.some(isDown)) - Number(a.some(isDown)))
        for (const group of ordered)
          await Promise.all(group.filter(isTouched).map((node) => recreateAgent(world, node, own)))
        await setValues(world, { ...release, values }, own)
        await valuesInForce(world, values, own)
      }),
  })
