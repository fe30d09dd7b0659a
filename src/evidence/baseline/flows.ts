/** The flows of a baseline: recorded while it watches, and read again for a plan. */

import { z } from 'zod'
import type { KubeFacts } from '../../access/kube/facts.ts'
import { readKube } from '../../access/kube/read.ts'
import { InputError, MigrateError } from '../../base/errors.ts'
import { openRunStore } from '../../engine/run-store.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { mustAnswer } from '../../model/steps/world.ts'
import { type Flows, flowsSchema } from '../../traffic/flows/facts.ts'
import { continued } from '../../traffic/flows/flows.ts'
import type { Cluster } from '../../traffic/flows/nodes.ts'
import { glanceAtFlows, readRecording, startRecording } from '../../traffic/flows/recorder.ts'
import { ifUnreadable, newestBaseline } from './baselines.ts'
import type { Evidence } from './evidence.ts'

/** For reading the facts before the watch, which takes minutes on slow nodes. */
const graceMs = 20 * 60_000

/**
 * Records flows while `watch` runs. If that fails, the recorders end by themselves.
 * @param watch must make no probe before `recording`, because a probe tells only a recorder that runs what to leave out
 * @param forMs how long the nodes go on by themselves. Absent: they end with the watch
 */
export async function withFlows(
  cluster: Cluster,
  { watchMs, forMs }: { watchMs: number; forMs?: number | undefined },
  watch: (recording: Promise<unknown>) => Promise<Evidence>,
): Promise<Evidence> {
  const time =
    forMs === undefined
      ? { forMs: watchMs + graceMs, isKept: false }
      : { forMs: Math.max(forMs, watchMs), isKept: true }
  const recording = readKube(cluster.kube).then((kube) => startRecording(cluster, mustAnswer(kube), time))
  const [started, evidence] = await Promise.all([recording, watch(recording)])
  const without = (problems: readonly string[]) => ({
    ...evidence,
    notMeasured: [...evidence.notMeasured, ...problems.map((problem) => `flows: ${problem}`)],
  })
  if (started.recording.length === 0) return without(started.problems)
  try {
    return { ...evidence, flows: await readRecording(cluster, evidence.facts.kube, 'finish', started) }
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    return without([error.message])
  }
}

async function savedFlows(inventory: Inventory): Promise<Flows | undefined> {
  try {
    return (await newestBaseline(inventory))?.flows
  } catch (error) {
    if (!(error instanceof InputError)) throw error
    // A plan needs no baseline, so a damaged one only warns.
    const leftOut = error.message.split(/:?\n/, 1)
    return { fromMs: 0, untilMs: 0, goesOnUntilMs: null, flows: [], cronJobs: {}, leftOut }
  }
}

const withFlowsSchema = z.object({ flows: flowsSchema })

/** Those of the last move's plan. A move ends the recording, and may be rolled back. */
async function plannedFlows({ stateDir, cluster }: Inventory): Promise<Flows | undefined> {
  const store = await openRunStore(stateDir, cluster.name)
  const move = (await store.runs()).find(
    ({ state }) => state.steps.has('flows-recorded') || state.steps.has('flows-watched'),
  )
  if (move === undefined) return undefined
  const { facts } = await (await store.openRun(move.runId)).plan()
  return withFlowsSchema.safeParse(facts).data?.flows
}

/** Those of the newest baseline or of the last move, whichever are newer. Contacts no node. */
export async function storedFlows(inventory: Inventory): Promise<Flows | undefined> {
  const [saved, planned] = await Promise.all([savedFlows(inventory), plannedFlows(inventory).catch(ifUnreadable)])
  return (saved?.untilMs ?? 0) > (planned?.untilMs ?? 0) ? saved : planned
}

/** The flows of the newest baseline, and what the nodes have added since. Without them, what the nodes have now. */
export async function newestFlows(inventory: Inventory, cluster: Cluster, kube: KubeFacts): Promise<Flows | undefined> {
  const saved = await savedFlows(inventory)
  if (saved === undefined) return kube.reachable ? await glanceAtFlows(cluster, kube) : undefined
  const { open: _, ...flows } = await upToDate(inventory, cluster, kube, saved)
  // A recording keeps connections that have ended. Only policies make it matter which are open.
  const open = kube.reachable && kube.policies.length > 0 ? (await glanceAtFlows(cluster, kube))?.open : undefined
  return { ...flows, ...(open && { open }) }
}

async function upToDate(inventory: Inventory, cluster: Cluster, kube: KubeFacts, saved: Flows): Promise<Flows> {
  if (saved.goesOnUntilMs === null) return saved
  const now = await readRecording(cluster, kube, 'read', { recording: cluster.nodes.names, problems: [] })
  const planned = await plannedFlows(inventory).catch(ifUnreadable)
  // Without it, `now` names the nodes that record nothing.
  if (planned === undefined || planned.untilMs < saved.untilMs) return continued(saved, now)
  return now.goesOnUntilMs === null ? { ...planned, goesOnUntilMs: null } : continued(planned, now)
}
