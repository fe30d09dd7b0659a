import { agentsProblem, type RoutingMode, routingProblem } from '../../cluster/cilium/health.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { together } from '../../model/steps/shared-reads.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { waitForAgents } from './wait-for-agents.ts'

/*
 * A rolling change of the mode interrupts pods until the last agent has restarted (cilium#9680, #36968), so all at once
 * is shorter.
 */

interface AgentsWanted {
  mode: RoutingMode
  tunnelPort: number
  /** Agents that started with the old values. They must all be replaced. */
  outdated: readonly string[]
}

interface RestartChange extends Omit<AgentsWanted, 'outdated'> {
  /** Names of the pods to delete. */
  agents: string[]
}

/**
 * Restarts all agents at once, so that they take the release's present values. One after the other would be worse: nodes
 * with different routing modes do not reach each other's pods.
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
  apply: (world, _target, { agents }) => deleteAgents(world, agents),
  verify: (world, _target, { mode, tunnelPort, agents: old }, task) =>
    waitForAgents(world, task, "Cilium's agents", ['kube', 'network'], (facts) => {
      const left = facts.kube.cilium.agents.filter(({ name }) => old.includes(name))
      if (left.length > 0) return `${left.length} of ${old.length} old agents still run`
      return agentsProblem(facts) ?? routingProblem(facts, mode, tunnelPort)
    }),
  undo: { notNeeded: 'the rollback restarts the agents later, after it has restored the old values (agents-way-back)' },
}

/** Deletes the agents' pods all at once. The DaemonSet creates others, which read the present values. */
export async function deleteAgents(world: World, names: readonly string[]): Promise<void> {
  await Promise.all(names.map((name) => world.kube.delete({ apiVersion: 'v1', kind: 'Pod' }, name, 'kube-system')))
}

/** An agent reads its settings, and the CiliumNodeConfig, only when its pod is created. */
export async function recreateAgents(
  world: World,
  nodes: readonly string[],
  task: TaskContext,
  whenDeleted?: () => void,
): Promise<void> {
  const { agents } = (await readKube(together(world, task))).cilium
  const old = agents.filter(({ node }) => nodes.includes(node)).map(({ name }) => name)
  await deleteAgents(world, old)
  whenDeleted?.()
  const problemOn = ({ kube }: Facts, node: string) => {
    const own = kube.cilium.agents.filter((agent) => agent.node === node)
    if (own.some(({ name }) => old.includes(name))) return 'the old agent still runs'
    return own.some(({ ready }) => ready) ? null : (own[0]?.waiting ?? 'the new agent is not ready yet')
  }
  const problem = (facts: Facts) => {
    if (!facts.kube.reachable) return 'the API does not answer'
    const late = nodes.filter((node) => problemOn(facts, node) !== null)
    if (late[0] === undefined) return null
    const why = problemOn(facts, late[0])
    return nodes.length === 1 ? why : `${nodes.length - late.length} of ${nodes.length} are ready (${late[0]}: ${why})`
  }
  await waitForAgents(world, task, `a new agent on ${firstFew(nodes)}`, ['kube'], problem, nodes)
}
