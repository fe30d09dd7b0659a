import { apiAskedMs } from '../../cluster/host/pace.ts'
import { askHost } from '../../cluster/host/requests.ts'
import { withLastingDifferences } from '../../cluster/policies/endpoints.ts'
import type { FactsReader, Finding, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { together } from '../../model/steps/shared-reads.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'

const policyMaps = about('policy-maps', "the kernel enforces the policies that Cilium's agents report")

/*
 * Measured with 1.18: 2 to 11 of 60 forbidden pairs connected for minutes, while the endpoints said "Enabled"
 * (cilium#37724, #40357, #47062).
 */

/*
 * An agent that restarts takes over the policy maps of running pods. It may believe that they already hold the present
 * policies, and compares only every 15 minutes. After policies were switched on, pods stay open to everybody meanwhile
 * (docs/policies.md#old-entries).
 */

interface Problem {
  text: string
  /** Nodes whose agents must write the maps again. */
  nodes: readonly string[]
}

const noApi = 'the Kubernetes API does not answer, so it is not known which agents run'

const startingMs = 30_000

/**
 * A rewrite opens a node's pods for a moment. A move that restarts pods has had them open anyway. Elsewhere, a difference must first
 * outlast an agent's own update: a stage or the owner may have had policies off.
 */
const lastingMs = 10_000

/** Also a pod that the API did not list: it has just ended, or started since. */
function isStarting(facts: Facts, node: string, name: string | null): boolean {
  if (name === null) return false
  const startedMs = facts.kube.pods.find((pod) => `${pod.namespace}/${pod.name}` === name)?.startedMs
  const nodeTimeMs = apiAskedMs(facts) + (facts.nodes[node]?.host.clockOffsetMs ?? 0)
  return startedMs == null || nodeTimeMs - startedMs < startingMs
}

function problemOf(facts: Facts, nodes: readonly string[]): Problem | null {
  const silent = silentAgents(facts, nodes)
  if (silent.length > 0) return { text: `Cilium's agent on ${firstFew(silent)} does not list its endpoints`, nodes: [] }
  const endpoints = nodes.flatMap((node) =>
    (facts.nodes[node]?.endpoints ?? []).map((one) => ({
      ...one,
      node,
      name: one.pod ?? `endpoint ${one.id} on ${node}`,
    })),
  )
  const named = (which: typeof endpoints) => firstFew(which.map(({ name }) => name))
  // An endpoint that is being made lets nothing in. In a cluster where pods keep starting, there always is one.
  const settled = (which: typeof endpoints) => which.filter(({ pod, node }) => !isStarting(facts, node, pod))
  const unready = settled(endpoints.filter(({ ready }) => !ready))
  if (unready.length > 0) return { text: `policies are not applied yet to ${named(unready)}`, nodes: [] }
  const [opened, shut] = [
    endpoints.filter((one) => one.opened.length > 0),
    settled(endpoints.filter((one) => one.shut.length > 0)),
  ]
  const wrong = [...opened, ...shut]
  if (wrong.length === 0) return null
  const text =
    opened.length > 0
      ? `stale entries in Cilium's policy maps leave ${named(opened)} open`
      : `allowed connections of ${named(shut)} are dropped`
  return { text, nodes: [...new Set(wrong.map(({ node }) => node))] }
}

/** Why an agent that is ready has not loaded all its programs and policies yet. It is ready before it has compiled them. */
export function policiesLoading(facts: Facts): string | undefined {
  const nodes = facts.kube.cilium.agents.flatMap(({ node, ready }) => (ready && node in facts.nodes ? node : []))
  const problem = problemOf(facts, nodes)
  return problem?.nodes.length === 0 ? problem.text : undefined
}

const silentAgents = (facts: Facts, nodes: readonly string[]): string[] =>
  nodes.filter((node) => facts.nodes[node]?.endpoints == null)

/**
 * Resolves when the kernel has the policies that the agents believe it has, on every node of the inventory whose agent is ready,
 * or on those `among` them. Compares rules for every port. Where they differ, the agent writes all of them again.
 */
export async function settlePolicyMaps(world: World, task: TaskContext, among?: readonly string[]): Promise<void> {
  const firstSeenMs = new Map<string, number>()
  await waitFor(world, task, 'the policies of each pod', async () => {
    const { kube } = await together(world, task).look(['kube'])
    if (!kube.reachable) return noApi
    // A node that joined during the run is not in the inventory, and can't be asked.
    const asked = world.inventory.nodes.map(({ name }) => name).filter((name) => among?.includes(name) ?? true)
    const nodes = kube.cilium.agents.flatMap(({ node, ready }) => (ready && asked.includes(node) ? [node] : []))
    const problem = problemOf(await world.look(['endpoints'], nodes), nodes)
    for (const node of firstSeenMs.keys()) if (!problem?.nodes.includes(node)) firstSeenMs.delete(node)
    const nowMs = world.clock.nowMs()
    const patienceMs = world.inventory.cilium.move.kind === 'in-place' ? lastingMs : 0
    const again = (problem?.nodes ?? []).filter((node) => nowMs - firstSeenMs.getOrInsert(node, nowMs) >= patienceMs)
    for (const node of again) firstSeenMs.delete(node)
    const how = { mode: 'write', timeoutMs: 180_000 } as const
    await Promise.all(again.map((node) => askHost(world.nodes.get(node), 'apply-policies-again', {}, how)))
    return problem?.text ?? null
  })
}

/** Whether the kernel enforces what Cilium's agents say, as far as rules for every port go. */
export function policyMapsFinding(facts: Facts): Finding {
  if (!facts.kube.reachable) return policyMaps.unknown(noApi, 'when the API answers, run the command again')
  const all = facts.kube.cilium.agents.map(({ node }) => node)
  if (all.length === 0) return policyMaps.fine('Cilium does not run')
  const [nodes, joined] = [all.filter((node) => node in facts.nodes), all.filter((node) => !(node in facts.nodes))]
  const problem = problemOf(facts, nodes)
  // A run can't read a node that has joined without flannel, and must be able to end.
  if (problem === null && joined.length > 0)
    return policyMaps.unsure(
      `the policies on ${firstFew(joined)} were not compared`,
      'add every node to the inventory, and then run migrate verify',
    )
  if (problem === null)
    return policyMaps.fine(`compared on ${nodes.length} nodes, except for rules that apply to single ports`)
  return silentAgents(facts, nodes).length > 0
    ? policyMaps.unknown(problem.text, 'when all agents are ready, run migrate verify again')
    : policyMaps.blocks(problem.text, 'Cilium repairs its policy maps within 15 minutes. Then run migrate verify again')
}

/**
 * For a command that reads only once. A node reads the kernel and then its agent, so they also differ if a pod with new labels
 * starts or ends in between. A real difference lasts for minutes.
 */
export async function withPolicyMapsConfirmed(
  findings: Finding[],
  reader: FactsReader<Facts>,
  known: Facts,
): Promise<Finding[]> {
  const at = findings.findIndex(({ id, level }) => id === 'policy-maps' && level === 'blocks')
  if (at === -1) return findings
  const again = await reader.read(['kube', 'endpoints'], 'all', known)
  const nodes = Object.entries(again.nodes).map(([name, node]) => {
    const endpoints = withLastingDifferences(known.nodes[name]?.endpoints ?? null, node.endpoints ?? null)
    return [name, { ...node, endpoints }] as const
  })
  return findings.with(at, policyMapsFinding({ ...again, nodes: Object.fromEntries(nodes) }))
}
