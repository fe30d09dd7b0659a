/** For the commands that only read. While a rollback is unfinished, the cluster is between two states, and only that rollback helps. */

import { joinedPlan, joinedState } from '../engine/joined-runs.ts'
import { rollbackTowards } from '../engine/next-commands.ts'
import type { RunStore } from '../engine/run-store.ts'
import { outlookOf } from '../rollback/rounds/rounds.ts'
import { type NodesNow, nodesNow, onlyLooking } from './nodes-now.ts'
import type { ClusterAccess } from './open-run.ts'
import { goalOfRun, plannedRun, toFlannel, wayToFlannelIn } from './rollback-runs.ts'

/** `command` continues it. `instead` leads to flannel, if the goal keeps the pods on Cilium. */
export type OpenRollback = NonNullable<Awaited<ReturnType<typeof openRollback>>>

/** Contacts no node. null: no rollback that works in rounds is unfinished. */
export async function openRollback(store: RunStore) {
  const run = await store.newestUnfinished()
  if (run?.state.direction !== 'rollback') return null
  const taken = (await store.runs()).filter(({ runId }) => run.state.takesAlong.includes(runId))
  const first = await plannedRun(store, run)
  const later = await Promise.all(taken.toReversed().map((one) => plannedRun(store, one)))
  const joined = { facts: first.facts, plan: joinedPlan(first.plan, later), state: joinedState(first.state, later) }
  const goal = goalOfRun(joined, run.state.rollbackTo)
  if (goal === null) return null
  const instead = !goal.isFlannel && (await wayToFlannelIn(store)) && { instead: rollbackTowards(toFlannel) }
  return { ...joined, goal, command: rollbackTowards(run.state.rollbackTo), ...instead }
}

export async function readRollback(
  access: ClusterAccess,
  { plan, facts, state, goal, ...commands }: OpenRollback,
): Promise<NodesNow & Pick<OpenRollback, 'command' | 'instead'>> {
  const inventory = { ...access.inventory, nodes: access.inventory.nodes.filter(({ name }) => name in facts.nodes) }
  const world = onlyLooking({ ...access, inventory }, facts)
  return { ...commands, ...nodesNow(world, await outlookOf({ world, plan, facts }, goal, state)) }
}
