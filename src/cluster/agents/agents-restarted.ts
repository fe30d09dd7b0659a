import type { Operation, TaskContext } from '../../engine/model.ts'
import { agentsProblem, routingProblem } from '../cilium/health.ts'
import { type RoutingMode, routingOf, sameValues } from '../cilium/routing-values.ts'
import type { Facts } from '../facts/facts.ts'
import { underGuard } from '../guard/under-guard.ts'
import { type ReleaseRef, setValues, valuesInForce } from '../release/values-set.ts'
import { onRollback } from '../steps/on-rollback.ts'
import { readKube, type World } from '../steps/world.ts'
import { waitForAgents } from './wait-for-agents.ts'

interface AgentsWanted {
  mode: RoutingMode
  tunnelPort: number
  /** Agents that started with the old values. They must all be replaced. */
  outdated: readonly string[]
}

interface RestartChange {
  mode: RoutingMode
  tunnelPort: number
  /** Names of the pods to delete. */
  agents: string[]
}

/** Of every operation that restarts agents: ciliumAgentsWayBack does it. */
const restartedLater = {
  notNeeded: 'the rollback restarts the agents later, after it has restored the old values (agents-way-back)',
}

/**
 * Restarts all agents at once, so that they take the release's present values. One after the other would be worse: nodes
 * with different routing modes do not reach each other's pods (docs/facts/cilium.md#changing-the-routing-mode).
 */
export const ciliumAgentsRestarted: Operation<Facts, World, AgentsWanted, RestartChange> = {
  name: 'cilium.agents-restarted',
  reads: ['kube', 'network'],
  diff(facts, _target, { mode, tunnelPort, outdated }) {
    const agents = facts.kube.cilium.agents.map(({ name }) => name).sort()
    const isDone =
      routingProblem(facts, mode, tunnelPort) === null &&
      agentsProblem(facts) === null &&
      !agents.some((name) => outdated.includes(name))
    return isDone ? null : { mode, tunnelPort, agents }
  },
  // No later step looks at agents, links or routes when it is planned.
  predict: (facts) => facts,
  fingerprint: ({ mode, tunnelPort }) => ({ mode, tunnelPort }),
  render: ({ mode, tunnelPort, agents }) => ({
    summary: `restart all ${agents.length} agents at once, ${mode === 'native' ? 'with native routing' : `with a tunnel on UDP port ${tunnelPort}`}`,
  }),
  async apply(world, _target, { agents }) {
    await deleteAgents(world, agents)
  },
  verify: (world, _target, change, task) => agentsReplaced(world, change, task),
  undo: restartedLater,
}

/** Deletes the agents' pods all at once. The DaemonSet creates others, which read the present values. */
export async function deleteAgents(world: World, names: readonly string[]): Promise<void> {
  await Promise.all(names.map((name) => world.kube.delete({ apiVersion: 'v1', kind: 'Pod' }, name, 'kube-system')))
}

/** Waits until the old agents are gone, new ones are ready, and every node routes in the new mode. */
const agentsReplaced = (
  world: World,
  { mode, tunnelPort, agents: old }: RestartChange,
  task: TaskContext,
): Promise<void> =>
  waitForAgents(world, task, "Cilium's agents", ['kube', 'network'], (facts) => {
    const left = facts.kube.cilium.agents.filter(({ name }) => old.includes(name))
    if (left.length > 0) return `${left.length} of ${old.length} old agents still run`
    return agentsProblem(facts) ?? routingProblem(facts, mode, tunnelPort)
  })

/**
 * Restarts the agents in a rollback. It is registered before the values change, so it runs after they are restored. Only
 * the DaemonSet's update strategy is still `OnDelete` then, which keeps Kubernetes from restarting the agents one by one.
 * The old strategy is restored last.
 */
export const ciliumAgentsWayBack = (release: ReleaseRef, values: string) =>
  onRollback({
    name: 'cilium.agents-way-back',
    reads: ['kube'],
    note: (facts) => ({ agents: facts.kube.cilium.agents.map(({ name }) => name) }),
    how: "restart all agents at once under guards, if any was restarted in this run; then restore their DaemonSet's update strategy",
    run: (world, _target, { agents: before }, task) =>
      underGuard(world, world.nodes.names, { agent: true, tables: [] }, task, async (own) => {
        const { chart, agents: now } = (await readKube(world)).cilium
        const agents = now.map(({ name }) => name)
        const isUntouched = before.every((name) => agents.includes(name))
        if (isUntouched && chart && sameValues(chart.values, values)) return
        if (!isUntouched) {
          await deleteAgents(world, agents)
          await agentsReplaced(world, { ...routingOf(values), agents }, own)
        }
        await setValues(world, { ...release, values }, own)
        await valuesInForce(world, values, own)
      }),
  })

const agentsOn = ({ kube }: Facts, node: string) => kube.cilium.agents.filter((agent) => agent.node === node)

/** Waits until another agent than these is ready on a node. */
async function agentReplaced(world: World, target: string, old: readonly string[], task: TaskContext): Promise<void> {
  const problem = (facts: Facts) => {
    if (!facts.kube.reachable) return 'the API does not answer'
    const own = agentsOn(facts, target)
    if (own.some(({ name }) => old.includes(name))) return 'the old one still runs'
    return own.some(({ ready }) => ready) ? null : (own[0]?.waiting ?? 'it is not ready yet')
  }
  await waitForAgents(world, task, `a new agent on ${target}`, ['kube'], problem, [target])
}

/** An agent reads its settings, and the CiliumNodeConfig, only when its pod is created (docs/facts/cilium.md#ciliumnodeconfig). */
export async function recreateAgent(world: World, target: string, task: TaskContext): Promise<void> {
  const { agents } = (await readKube(world)).cilium
  const old = agents.filter(({ node }) => node === target).map(({ name }) => name)
  await deleteAgents(world, old)
  await agentReplaced(world, target, old, task)
}

/** Restarts the agent of one node, so that it takes the release's present values. `outdated`: agents that have older ones. */
export const ciliumAgentRecreated: Operation<Facts, World, { outdated: readonly string[] }, { agent: string }> = {
  name: 'cilium.agent-recreated',
  reads: ['kube'],
  diff(facts, target, { outdated }) {
    const agent = agentsOn(facts, target).find(({ name, ready }) => outdated.includes(name) || !ready)
    return agent ? { agent: agent.name } : null
  },
  // No later step looks at agents when it is planned.
  predict: (facts) => facts,
  fingerprint: () => 'agent',
  render: ({ agent }) => ({
    summary: `delete the pod ${agent}; its DaemonSet creates another, which reads the new values`,
  }),
  apply: (world, _target, { agent }) => deleteAgents(world, [agent]),
  verify: (world, target, { agent }, task) => agentReplaced(world, target, [agent], task),
  undo: restartedLater,
}
