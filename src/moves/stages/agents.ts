/** Cilium's programs read their settings only when they start. */
import { readPods } from '../../access/kube/read.ts'
import { sameValues } from '../../base/yaml-text.ts'
import { undoUnderGuard } from '../../changes/guard/under-guard.ts'
import { agentsReplaced, deleteAgents, recreateAgent, recreateAgents } from '../../changes/release/agents-restarted.ts'
import { releaseOf } from '../../changes/release/release-change.ts'
import { isOperator, startWatch } from '../../changes/release/start-watch.ts'
import { setValues, valuesInForce } from '../../changes/release/values-set.ts'
import { released, routingOf } from '../../cluster/values/routing-values.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { watchFor } from '../../model/steps/wait-for.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { restartAgents } from '../waves/agents.ts'
import type { Stage } from './stage.ts'

/** A pod does not tell which settings it has read. So this is always a change, and a resume repeats it. */
const always = { reads: [], diff: () => ({}), predict: (facts: Facts) => facts, fingerprint: () => 'restart' }
const restartedLater = {
  notNeeded: "the rollback restarts Cilium's agent later, after it has restored the former values",
}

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

async function restartOperator(world: World, task: TaskContext): Promise<void> {
  const list = async () => (await readPods(world.kube, namespace)).filter(isOperator)
  const old = (await list()).map(({ name }) => name)
  if (old.length === 0) return
  await Promise.all(old.map((name) => world.kube.delete(pod, name, namespace)))
  const watch = startWatch(world, task)
  await watchFor(world, task, "Cilium's operator", async () => {
    const all = await list().catch(async (error: unknown) => {
      await watch([])
      throw error
    })
    const fresh = all.filter(({ name }) => !old.includes(name))
    if (fresh.some(({ ready }) => ready)) return null
    await watch(fresh)
    return 'no new pod is ready yet'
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

/** How a rollback gives the agents their former values. */
interface Restart {
  how: string
  /** @param touched nodes whose agent is not the one from before the stage */
  run(world: World, touched: readonly string[], values: string, task: TaskContext): Promise<void>
}

export const restartAsIn = ({ isAtOnce }: Stage): Restart => ({
  how: "restart Cilium's operator. Then restart the agents that this change of values has restarted; a timer on each node restores its network if that cuts the node off",
  async run(world, touched, _values, task) {
    await restartOperator(world, task)
    if (!isAtOnce) await restartAgents(world, touched, task)
    else if (touched.length > 0) await recreateAgents(world, touched, task)
  },
})

/** Also for an emergency, so it needs no operator, and waits for the nodes' routes. */
export const restartInFormerMode: Restart = {
  how: 'if this run has restarted any Cilium agent, restart all agents at once; a timer on each node restores its network if that cuts the node off',
  async run(world, touched, values, task) {
    if (touched.length === 0) return
    const agents = (await readKube(world)).cilium.agents.map(({ name }) => name)
    await deleteAgents(world, agents)
    await agentsReplaced(world, { ...routingOf(values), agents }, task)
  },
}

/** It stands before a stage, so a rollback does this when the former values are back, with the strategy `OnDelete`. */
export const agentsRollback = (context: PlanningContext & { stage?: Stage }, restart: Restart) =>
  onRollback<{ values?: string; agents: string[] }>({
    name: 'stage.agents-way-back',
    reads: ['kube'],
    note: ({ kube: { cilium } }) => ({
      // The stage before may still hold the agents back.
      values: released(cilium.chart?.values ?? '', context.stage?.before.updateStrategy),
      agents: cilium.agents.map(({ name }) => name),
    }),
    how: `${restart.how}; then restore their DaemonSet's update strategy`,
    run: (world, _target, note, task) =>
      undoUnderGuard(world, world.nodes.names, { agent: true, tables: [] }, task, async (own) => {
        // Up to 0.7.0, a run with a single stage noted no values.
        const values = note.values ?? context.facts.kube.cilium.chart?.values ?? ''
        const { chart, agents } = (await readKube(world)).cilium
        const untouched = agents.filter(({ name }) => note.agents.includes(name)).map(({ node }) => node)
        const touched = world.nodes.names.filter((node) => !untouched.includes(node))
        const isRestored = chart !== null && sameValues(chart.values, values)
        if (isRestored && touched.length === 0) return
        // The strategy is restored last. So it shows that the agents are done, unless it was OnDelete all along.
        if (!isRestored || routingOf(values).strategy === 'OnDelete') await restart.run(world, touched, values, own)
        await setValues(world, { ...releaseOf(context), values }, own)
        await valuesInForce(world, values, own)
      }),
  })
