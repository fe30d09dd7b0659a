/** The check for callers that can wait. They wait only for what is in progress. */

import { FindingsError } from '../engine/gate-step.ts'
import { type Finding, isBlocking, type TaskContext } from '../engine/model.ts'
import { awaiting, isUnexplained, retries } from '../engine/patience.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts, FamilyName } from '../model/facts/facts.ts'
import { type GateBody, minutes } from '../model/steps/step.ts'
import { waitFor } from '../model/steps/wait-for.ts'
import type { World } from '../model/steps/world.ts'
import { checkReads, checkTraffic } from './check.ts'
import { clusterInProgress, inProgressReads } from './in-progress.ts'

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
  timeoutMs: minutes(2),
})

/** What blocks now, as part of a task. @param more is read too */
export async function trafficBlockers(
  world: World,
  changed: readonly string[],
  more: readonly FamilyName[],
): Promise<{ now: Facts; blockers: Finding[] }> {
  const { before, now } = await world.compare([...new Set([...checkReads(changed), ...more])])
  return { now, blockers: checkTraffic(world.inventory, before, now, { waits: true }).filter(isBlocking) }
}

/**
 * Checks until nothing blocks, by the same rule as a gate.
 * @param failed the head of the error
 * @param look must also read the families that it gets
 * @throws FindingsError
 */
export async function untilNothingBlocks(
  world: World,
  task: TaskContext,
  { what, patienceMs, failed }: { what: string; patienceMs: number; failed: string },
  look: (more: readonly FamilyName[]) => ReturnType<typeof trafficBlockers>,
): Promise<void> {
  const { clock } = world
  const [untilMs, retry] = [clock.nowMs() + patienceMs, retries(clock)]
  let more: readonly FamilyName[] = []
  let pauseMs: number | null = null
  async function problem(): Promise<string | null> {
    pauseMs = null
    const lookBeganMs = clock.nowMs()
    const { now, blockers: found } = await look(more)
    const blockers = awaiting(clusterInProgress(now, more), found)
    if (blockers[0] === undefined) return null
    pauseMs = retry(blockers, lookBeganMs)
    if (pauseMs === null || clock.nowMs() >= untilMs) throw new FindingsError(failed, blockers)
    more = found.some(isUnexplained) ? inProgressReads : []
    const { detail, inProgress } = blockers[0]
    return inProgress ? `${detail}. In progress: ${inProgress}` : detail
  }
  await waitFor(world, task, what, problem, async () => {
    if (pauseMs !== null) await clock.sleep(pauseMs, task.signal)
    return pauseMs !== null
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
  return untilNothingBlocks(world, task, how, (more) => trafficBlockers(world, world.nodes.names, more))
}
