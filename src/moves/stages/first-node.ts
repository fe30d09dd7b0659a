/** The node on which a stage is tried. Pure. */
import { podsBehind } from '../../access/kube/services.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { selecting, sourcesOf } from '../../traffic/probes/representatives.ts'

/** For each kind of traffic, the nodes whose pods have it: they serve a Service, call a machine outside the cluster, or a policy guards them. */
function nodesWithTraffic(facts: Facts): Set<string | null>[] {
  const { kube, flows } = facts
  const pods = kube.pods.filter(({ ready, hostNetwork }) => ready && !hostNetwork)
  const byNamespace = Map.groupBy(pods, ({ namespace }) => namespace)
  const policies = Map.groupBy(kube.policies, ({ namespace }) => namespace)
  // Of each workload, the probes use one pod.
  const clients = Map.groupBy(sourcesOf(facts), flowNameOf)
  const callers = flows?.flows.filter(({ host, answered }) => host && answered) ?? []
  return [
    kube.services.flatMap((one) => podsBehind(byNamespace.get(one.namespace) ?? [], one)),
    callers.flatMap(({ client }) => clients.get(client.name)?.[0] ?? []),
    pods.filter((pod) => selecting(policies.get(pod.namespace) ?? [], pod).length > 0),
  ].map((some) => new Set(some.map(({ node }) => node)))
}

/**
 * A node without pods would pass every check. So a canary that the user has not chosen gives way to the node with the most kinds of
 * traffic, and to an agent among equals. A run that has begun keeps the node of its plan.
 */
export function firstNode({ inventory, facts, begun }: PlanningContext): string {
  const { nodes, canary, lifeboat, isCanaryDefault } = inventory
  if (begun !== undefined) {
    const restarts = begun.steps.filter(({ operation }) => operation === 'stage.agent-restarted')
    return restarts.find(({ targets }) => targets?.length === 1)?.targets?.[0] ?? canary
  }
  // It has nothing to lose, and the check after any other node would fail for its sake.
  const down = facts.kube.cilium.agents.find(({ node, ready }) => !ready && node !== lifeboat && node in facts.nodes)
  if (down !== undefined) return down.node
  if (!isCanaryDefault) return canary
  const kinds = nodesWithTraffic(facts)
  const [best] = nodes
    .map(({ name, role }) => ({ name, role, count: kinds.filter((some) => some.has(name)).length }))
    .filter(({ name, count }) => name !== lifeboat && count > 0)
    .toSorted((a, b) => b.count - a.count || Number(b.role === 'agent') - Number(a.role === 'agent'))
  return best?.name ?? canary
}
