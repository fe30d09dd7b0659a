/** Cilium's programs read their settings only when they start. ../waves/roll-out.ts restarts those that need it. */
import { readPods } from '../../access/kube/read.ts'
import { parseYaml, sameValues } from '../../base/yaml-text.ts'
import { underGuardsLeft, undoUnderGuard } from '../../changes/guard/under-guard.ts'
import { deleteAgents } from '../../changes/release/agents-restarted.ts'
import { releaseOf } from '../../changes/release/release-change.ts'
import { isOperator, startWatch } from '../../changes/release/start-watch.ts'
import { setValues, valuesInForce } from '../../changes/release/values-set.ts'
import { routingProblem } from '../../cluster/cilium/health.ts'
import { released, routingOf } from '../../cluster/values/routing-values.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { watchFor } from '../../model/steps/wait-for.ts'
import { mustAnswer, readKube, type World } from '../../model/steps/world.ts'
import { inWaves } from '../waves/in-waves.ts'
import { agentScope, rollOut } from '../waves/roll-out.ts'
import { hasSlices } from './held.ts'
import { giveKubeProxyToJoined } from './kube-proxy-back.ts'
import { type Stage, servesServices } from './stage.ts'

/** No plan can know which values a pod will run by then. So this is always a change, and the task looks. */
const always = { reads: [], diff: () => ({}), predict: (facts: Facts) => facts, fingerprint: () => 'restart' }
const restartedLater = {
  notNeeded: "the rollback restarts Cilium's agent later, after it has restored the former values",
}

const wavesOf = ({ inventory }: World, { isAtOnce }: Stage, isChecked: boolean) =>
  isAtOnce ? null : inWaves(inventory, { isChecked })

/** The lifeboat is the last of the inventory's nodes, so the nodes that have joined follow it. */
export const agentRestarted = (stage: Stage): Operation<Facts, World, undefined, object> => ({
  ...always,
  name: 'stage.agent-restarted',
  render: () => ({
    summary: 'unless the agent runs the new values already, delete its pod; its DaemonSet creates another',
  }),
  async apply(world, target, _change, task) {
    const withJoined = target === world.inventory.lifeboat
    await rollOut(world, task, { nodes: [target], withJoined, waves: wavesOf(world, stage, true) })
  },
  verify: async () => {},
  undo: restartedLater,
})

async function restartOperator(world: World, task: TaskContext): Promise<void> {
  const list = async () => (await readPods(world.kube, 'kube-system')).filter(isOperator)
  const old = (await list()).map(({ name }) => name)
  if (old.length === 0) return
  await deleteAgents(world, old)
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

function routedAsIn(world: World, values: string, task: TaskContext): Promise<void> {
  const { mode, tunnelPort } = routingOf(values)
  return watchFor(world, task, "the nodes' routes", async () => {
    const facts = await world.look(['kube', 'network'])
    mustAnswer(facts.kube)
    return routingProblem(facts, mode, tunnelPort)
  })
}

/** The agents go back in the reverse order of the stage, before the operator. But they can't read slices that nobody writes yet. */
async function restartWithFormerValues(
  world: World,
  { stage, values, isOnlyAgents }: { stage: Stage; values: string; isOnlyAgents: boolean },
  task: TaskContext,
): Promise<void> {
  const isOperatorFirst = hasSlices(parseYaml(values) ?? {}) && !hasSlices(stage.values)
  if (isOperatorFirst) await restartOperator(world, task)
  const restarted = await rollOut(world, task, { waves: wavesOf(world, stage, false), under: undoUnderGuard })
  if (!isOnlyAgents) {
    if (!isOperatorFirst) await restartOperator(world, task)
  } else if (restarted.length > 0) await routedAsIn(world, values, task)
}

/**
 * It stands before a stage, so a rollback does this when the former values are back, with the strategy `OnDelete`.
 * @param isOnlyAgents an emergency must not need the operator. The nodes' routes then show whether the change is undone
 */
export const agentsRollback = ({ stage, ...context }: PlanningContext & { stage: Stage }, isOnlyAgents = false) =>
  onRollback<{ values?: string }>({
    name: 'stage.agents-way-back',
    reads: ['kube'],
    // The stage before may still hold the agents back.
    note: ({ kube }) => ({ values: released(kube.cilium.chart?.values ?? '', stage.before) }),
    how: `restart each Cilium agent that does not run the former values${stage.isAtOnce ? ', all at once' : ''}; a timer on its node restores the network if that cuts the node off. Then restore the update strategy of their DaemonSet`,
    async run(world, _target, note, task) {
      // Up to 0.7.0, a run with a single stage noted no values.
      const values = note.values ?? context.facts.kube.cilium.chart?.values ?? ''
      await underGuardsLeft(world, world.nodes.names, agentScope, task, async () => {}, undoUnderGuard)
      const kube = await readKube(world)
      const isRestored = kube.cilium.chart !== null && sameValues(kube.cilium.chart.values, values)
      // The strategy is restored last. So it shows that the agents are done, unless it was OnDelete all along.
      if (!isRestored || routingOf(values).strategy === 'OnDelete') {
        if (servesServices(stage.values) && !servesServices(stage.before))
          await giveKubeProxyToJoined(world, kube, task)
        await restartWithFormerValues(world, { stage, values, isOnlyAgents }, task)
      }
      await setValues(world, { ...releaseOf(context), values }, task)
      await valuesInForce(world, values, task)
    },
  })
