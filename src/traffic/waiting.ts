/** The check for callers that can wait. They wait only for what can still recover. */

import { isInTrial, isMigrated } from '../cluster/cilium/standing.ts'
import { FindingsError } from '../engine/gate-step.ts'
import { type Finding, isBlocking, type TaskContext } from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { type GateBody, minutes } from '../model/steps/step.ts'
import { waitFor } from '../model/steps/wait-for.ts'
import type { World } from '../model/steps/world.ts'
import { checkReads, checkTraffic } from './check.ts'
import { nodeCarries, tunnelOpen } from './judge/broken-findings.ts'
import { isDropped } from './judge/flows.ts'
import { newPods } from './judge/node-findings.ts'
import { stillClosed } from './judge/pair-findings.ts'

const idOf = (check: { fine(detail: string): Finding }) => check.fine('').id

/** Nodes add to their tables every 10 s. */
const latelyMs = 15_000

/**
 * Whether no wait repairs what blocks.
 * @param earlier what has blocked at the reading before
 * @param tried the first node that has new values. Its agent has had the time to apply them
 */
export function isHopeless(
  now: Facts,
  blockers: readonly Finding[],
  earlier: readonly Finding[],
  tried?: string,
): boolean {
  const has = (found: readonly Finding[], id: string | undefined) =>
    found.some((one) => one.id === id && one.level === 'blocks')
  const lasts = (id: string | undefined) => has(blockers, id) && has(earlier, id)
  const isReady = now.kube.cilium.agents.some(({ node, ready }) => node === tried && ready)
  const isCutOff = blockers.some(({ id, target }) => id === idOf(nodeCarries) && target === tried)
  const { flows = [], untilMs = 0 } = now.judgedFlows ?? {}
  return (
    lasts(idOf(tunnelOpen)) ||
    // kube-router takes its time after a start.
    (lasts(idOf(stillClosed)) && (isInTrial(now) || isMigrated(now))) ||
    (isReady && (isCutOff || lasts(idOf(newPods)))) ||
    flows.some(
      (flow) =>
        isDropped(flow) && flow.reason?.startsWith('Policy denied') && untilMs - Number(flow.droppedMs) < latelyMs,
    )
  )
}

/**
 * The check as a step of its own.
 * @param changed the nodes that have just changed
 */
export const trafficGate = (inventory: Inventory, changed: readonly string[]): GateBody => ({
  kind: 'gate',
  title: 'Traffic works as before: between pods, and into and out of the cluster',
  why: 'Every traffic path is tested, and a new pod on each node that has changed.',
  reads: checkReads(changed),
  check: (now, { before }) => checkTraffic(inventory, before, now, { waits: true }),
  isHopeless,
  timeoutMs: minutes(2),
})

/** What blocks now, as part of a task. */
export async function trafficBlockers(
  world: World,
  changed: readonly string[],
): Promise<{ now: Facts; blockers: Finding[] }> {
  const { before, now } = await world.compare(checkReads(changed))
  return { now, blockers: checkTraffic(world.inventory, before, now, { waits: true }).filter(isBlocking) }
}

/**
 * Checks until nothing blocks.
 * @param failed the head of the error
 * @throws FindingsError
 */
export async function untilNothingBlocks(
  world: World,
  task: TaskContext,
  { what, patienceMs, failed }: { what: string; patienceMs: number; failed: string },
  look: () => ReturnType<typeof trafficBlockers>,
): Promise<void> {
  const untilMs = world.clock.nowMs() + patienceMs
  let earlier: readonly Finding[] = []
  await waitFor(world, task, what, async () => {
    const { now, blockers } = await look()
    if (blockers[0] === undefined) return null
    if (world.clock.nowMs() >= untilMs || isHopeless(now, blockers, earlier)) throw new FindingsError(failed, blockers)
    earlier = blockers
    return blockers[0].detail
  })
}

/** Before a step that makes a rollback slower. */
export function lastCheck(world: World, task: TaskContext): Promise<void> {
  task.say('testing the traffic, and a new pod on each node')
  const how = {
    what: 'the check of the traffic',
    patienceMs: minutes(1),
    failed: 'the check of the traffic failed, so the run has stopped before its next change',
  }
  return untilNothingBlocks(world, task, how, () => trafficBlockers(world, world.nodes.names))
}
