import { agentsProblem } from '../../cluster/cilium/health.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { bind, type Operation, type TaskContext } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { rollbackOnly, type StepTable } from '../../model/steps/declare.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { minutes, onCluster } from '../../model/steps/step.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { undoUnderGuard } from '../guard/under-guard.ts'
import { deleteAgents } from './agents-restarted.ts'
import { guardedAgents } from './guarded-steps.ts'
import { waitForAgents } from './wait-for-agents.ts'

/*
 * After the API was down, an agent tries again after 30 to 60 s, and is ready meanwhile. With 1.18, agents learned of a
 * new Service up to 51 s late, so moved pods could be without DNS. Source: client-go tools/cache/reflector.go.
 */

type Agents = { name: string; node: string }[]

function replacedProblem({ kube }: Facts, old: Agents): string | null {
  if (!kube.reachable) return 'the API does not answer'
  const ready = new Map(kube.cilium.agents.filter((one) => one.ready).map(({ node, name }) => [node, name]))
  const replaced = old.filter(({ name, node }) => ready.has(node) && ready.get(node) !== name)
  return replaced.length === old.length ? null : `${replaced.length} of ${old.length} are ready`
}

const namesOf = (agents: Agents): string[] => agents.map(({ name }) => name)

/** If new agents cut their nodes off, one server is left. */
const lifeboatLast = ({ inventory: { lifeboat } }: World, agents: Agents): [Agents, Agents] => [
  agents.filter(({ node }) => node !== lifeboat),
  agents.filter(({ node }) => node === lifeboat),
]

const waitForNew = (world: World, old: Agents, task: TaskContext): Promise<void> =>
  waitForAgents(world, task, 'new agents', ['kube'], (facts) => replacedProblem(facts, old) ?? agentsProblem(facts))

const agentsReconnected: Operation<Facts, World, undefined, { agents: Agents }> = {
  name: 'cilium.agents-reconnected',
  reads: ['kube'],
  // An agent does not tell how old its knowledge is.
  diff: ({ kube, nodes }) => ({
    agents: kube.cilium.agents.filter(({ node }) => node in nodes).map(({ name, node }) => ({ name, node })),
  }),
  predict: (facts) => facts,
  fingerprint: () => 'agents',
  render: () => ({
    summary: "delete the pods of Cilium's agents; their DaemonSet creates others",
  }),
  async apply(world, _target, { agents }, task) {
    const [others, lifeboat] = lifeboatLast(world, agents)
    await deleteAgents(world, namesOf(others))
    await waitForNew(world, others, task)
    await deleteAgents(world, namesOf(lifeboat))
  },
  verify: (world, _target, { agents }, task) => waitForNew(world, agents, task),
  undo: {
    how: "disarm this step's guard timers, which restore a cut-off node's network; the new agents stay",
    run: async () => {},
  },
}

const step = {
  why: "Cilium's agents may not notice for two minutes that the API is back. Services and DNS would point to old addresses.",
  ...onCluster,
  timeoutMs: minutes(10),
  when: flannelRuns,
} as const

/** People roll back because Cilium fails. The rollback must not depend on it. */
const patienceMs = 120_000

async function reconnectWhatWorks(world: World, task: TaskContext): Promise<void> {
  const { pods, cilium } = await readKube(world)
  const carrying = new Set(
    pods.filter(({ ip }) => isInCidr(ip, world.inventory.cilium.podCidr)).map(({ node }) => node),
  )
  const agents = cilium.agents.filter(
    ({ node, ready }) => ready && carrying.has(node) && world.nodes.names.includes(node),
  )
  if (carrying.size === 0) return
  const restart = async (own: TaskContext) => {
    const untilMs = world.clock.nowMs() + patienceMs
    const isLate = () => world.clock.nowMs() >= untilMs
    for (const group of lifeboatLast(world, agents)) {
      await deleteAgents(world, namesOf(group))
      await waitFor(world, own, 'new agents', async () =>
        isLate() ? null : replacedProblem(await world.look(['kube']), group),
      )
      if (isLate())
        return await own.note(
          'no new agents',
          "Cilium's agents did not come back in time. Pods may lose Services until the pods are back on flannel",
        )
    }
  }
  // On all nodes: an attempt that was killed has left guards where the agent is not ready now.
  await undoUnderGuard(world, world.nodes.names, { agent: true, tables: [] }, task, restart, false)
}

export const reconnectSteps = {
  /** After the API is back, before the first pod moves. */
  'cilium-reconnected': guardedAgents(
    {
      ...step,
      title: "Restart Cilium's agents, with the same settings",
      operation: bind(agentsReconnected, () => undefined),
      risk: 'none for running pods; a Cilium agent that crashes could cut its node off the network',
      takesMs: 40_000,
    },
    // On rollback, the steps that installed it come later.
    () => 'left',
  ),

  /** It stands right after pods-way-back, so a rollback does this right before. */
  'reconnect-way-back': rollbackOnly({
    ...step,
    title: "restart Cilium's agents on nodes that still have pods on Cilium",
    operation: onRollback({
      name: 'cilium.reconnect-way-back',
      how: `restart the healthy agents that still serve pods, and wait at most ${patienceMs / 1000} s for them; a timer on each node restores its network if the restart cuts the node off`,
      run: (world, _target, _note, task) => reconnectWhatWorks(world, task),
    }),
  }),
} satisfies StepTable
