/** Starts, reads and ends the watchers on the nodes. */

import { z } from 'zod'
import type { KubeFacts } from '../../access/kube/facts.ts'
import { onEach } from '../../access/ssh/on-each.ts'
import { nullIfFailed } from '../../base/errors.ts'
import { stageOf } from '../../cluster/cilium/health.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { together } from '../../model/steps/shared-reads.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { readEgress } from '../probes/egress.ts'
import { egressOfFlows } from './egress.ts'
import type { SeenFlow, Traffic } from './facts.ts'
import { gapsOf, seenFlows } from './flows.ts'
import { flowName } from './names.ts'
import { type Cluster, namingOf, onService, readTables, writing } from './nodes.ts'
import { removeRecorder } from './recorder.ts'
import { askFlows } from './requests.ts'
import { isUnaccepted } from './unanswered.ts'
import { type Planned, watchList } from './watch-list.ts'

/** For a run that nobody ends. */
const longestMs = 90 * 86_400_000

export async function startWatcher(cluster: Cluster, node: string, kube: KubeFacts, planned: Planned): Promise<void> {
  const request = { naming: namingOf(kube, node), forMs: longestMs, watchList: watchList(planned) }
  await askFlows(cluster.nodes.get(node), 'watch-flows', request, writing)
  // A plan of 0.11.3 or earlier has no step that removes the recorder.
  await removeRecorder(cluster, node)
}

/** @returns whether the node had another release's watcher */
export async function renewWatcher(cluster: Cluster, node: string, planned: Planned): Promise<boolean> {
  const answer = await askFlows(cluster.nodes.get(node), 'renew-watcher', { watchList: watchList(planned) }, writing)
  await removeRecorder(cluster, node)
  return answer.isRenewed
}

export async function removeWatcher(cluster: Cluster, node: string): Promise<void> {
  await onService(cluster, node, 'remove', 'drops')
}

type Change = Operation<Facts, World, undefined, { watching: boolean }>

const common = {
  reads: [],
  predict: (facts: Facts) => facts,
  fingerprint: ({ watching }: { watching: boolean }) => watching,
  // The check that reads the nodes' tables names a node that has none.
  verify: async () => {},
}

export const watched = (planned: Planned): Change => ({
  ...common,
  name: 'flows.watched',
  diff: () => ({ watching: true }),
  render: () => ({ summary: 'start the service cni-migrate-drops' }),
  apply: async (world, target, _change, task) =>
    await startWatcher(world, target, await readKube(together(world, task)), planned),
  renewal: { of: 'the service cni-migrate-drops', run: (world, target) => renewWatcher(world, target, planned) },
  undo: { how: 'remove the service and its files', run: removeWatcher },
})

export const unwatched: Change = {
  ...common,
  name: 'flows.unwatched',
  diff: () => ({ watching: false }),
  render: () => ({ summary: 'remove the service cni-migrate-drops and its files' }),
  apply: removeWatcher,
  undo: { notNeeded: 'no packet depends on the service cni-migrate-drops' },
}

const time = z.string().transform((text) => Date.parse(text))
const podStatus = z.object({
  phase: z.literal('Running'),
  startTime: time,
  conditions: z.array(z.object({ type: z.string(), status: z.string(), lastTransitionTime: time })),
  containerStatuses: z.array(
    z.object({ lastState: z.object({ terminated: z.object({ finishedAt: time }).optional() }) }),
  ),
})

async function readUnwell({ kube }: Cluster, sinceMs: number): Promise<Traffic['unwell']> {
  return (await kube.list({ apiVersion: 'v1', kind: 'Pod' })).flatMap(({ metadata, status }) => {
    const { data } = podStatus.safeParse(status)
    if (data === undefined || metadata.deletionTimestamp !== undefined) return []
    const ready = data.conditions.find(({ type }) => type === 'Ready')
    const hasRestarted = data.containerStatuses.some(
      ({ lastState }) => (lastState.terminated?.finishedAt ?? 0) > sinceMs,
    )
    // A pod that is starting has not stopped being ready.
    const isUnready = ready?.status === 'False' && ready.lastTransitionTime > sinceMs && data.startTime < sinceMs
    if (!hasRestarted && !isUnready) return []
    const pod = { namespace: metadata.namespace ?? '', name: metadata.name }
    return [{ workload: flowNameOf(pod), text: `${pod.name} ${hasRestarted ? 'has restarted' : 'is no longer ready'}` }]
  })
}

type ReadNode = (name: string) => Promise<NodeFacts>

/** Tries the flows to machines outside that have had no answer since they last failed. A node that fails leaves them untried. */
async function tryUnanswered(cluster: Cluster, facts: Facts, flows: readonly SeenFlow[], readNode: ReadNode) {
  const answers = Map.groupBy(
    flows.filter(({ answered }) => answered),
    flowName,
  )
  const isOpen = (flow: SeenFlow) => !answers.get(flowName(flow))?.some(({ lastMs }) => lastMs > flow.lastMs)
  const unanswered = flows.filter((flow) => flow.host !== undefined && isUnaccepted(flow) && isOpen(flow))
  if (unanswered.length === 0) return []
  const { done } = await onEach([...new Set(unanswered.map(({ node }) => node))], readNode)
  const fresh = { ...facts, nodes: { ...facts.nodes, ...Object.fromEntries(done.map((node) => [node.name, node])) } }
  const egress = egressOfFlows(fresh, unanswered, facts.flows)
  return (await readEgress(cluster.nodes, fresh, egress).catch(nullIfFailed)) ?? []
}

/**
 * A node that fails is named among what is left out.
 * @param more to find out why a flow has no answer. A node's rules, ports and sandboxes cost more than its table, so only the
 *   nodes at the ends of such a flow are read
 */
export async function readTraffic(
  cluster: Cluster,
  kube: KubeFacts,
  more?: { facts: Facts; readNode: ReadNode },
): Promise<Traffic> {
  const { done, problems } = await readTables(cluster, cluster.nodes.names, (node) =>
    onService(cluster, node, 'read', 'drops'),
  )
  const untilMs = cluster.clock.nowMs()
  const fromMs = Math.min(untilMs, ...done.map((table) => table.fromMs))
  const stopped = done.filter((table) => untilMs - table.untilMs > 15 * 60_000)
  const { chart } = kube.cilium
  const isAfterTrial = chart && stageOf(chart.values) !== 'trial'
  const flows = seenFlows(done, kube)
  const unaccepted = new Set(flows.filter(isUnaccepted).map(({ serverNode }) => serverNode))
  const asked = done.map(({ node }) => node).filter((node) => unaccepted.has(node))
  return {
    fromMs,
    untilMs,
    flows,
    servers: more ? (await onEach(asked, more.readNode)).done : [],
    exits: more ? await tryUnanswered(cluster, more.facts, flows, more.readNode) : [],
    crowded: done.filter(({ isCrowded }) => isCrowded).map(({ node }) => node),
    probed: done.flatMap(({ probed }) => probed),
    unwell: await readUnwell(cluster, fromMs),
    leftOut: [
      ...problems,
      ...(kube.cilium.config?.['bpf-events-drop-enabled'] === 'false' ? ['bpf.events.drop.enabled is false'] : []),
      ...stopped.map(({ node }) => `the service cni-migrate-drops on ${node} has stopped`),
      // No agent reports while it restarts. After the trial the run restarts them itself, and then tests the traffic.
      ...done.flatMap((table) => gapsOf(table, isAfterTrial ? 1 : 0.25)),
    ],
  }
}
