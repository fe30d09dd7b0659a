/** For the commands that only read. While a rollback is unfinished, the cluster is between two states, and only that rollback helps. */
import { parseFacts } from '../cluster/collect/schema.ts'
import type { Facts } from '../cluster/facts/facts.ts'
import type { Goal } from '../cluster/rollback/round.ts'
import type { Plan } from '../engine/model.ts'
import { rollbackTowards } from '../engine/next-commands.ts'
import type { RunStore } from '../engine/run-store.ts'
import type { RunState } from '../engine/state.ts'
import { type NodesNow, nodesNow, onlyLooking } from './nodes-now.ts'
import type { ClusterAccess } from './open-run.ts'
import { goalOfRun, outlookOf } from './rollback-rounds.ts'

export interface OpenRollback {
  plan: Plan
  facts: Facts
  state: RunState
  goal: Goal
  /** The command that continues it. */
  command: string
}

/** Contacts no node. null: no rollback that works in rounds is unfinished. */
export async function openRollback(store: RunStore): Promise<OpenRollback | null> {
  const run = await store.newestUnfinished()
  if (run?.state.direction !== 'rollback') return null
  const { state, runId } = run
  const file = await (await store.openRun(runId)).plan()
  const facts = parseFacts(file.facts, `the facts of run ${runId}`, 'Use the version of migrate that made the run')
  const goal = goalOfRun({ plan: file.plan, facts }, state.rollbackTo)
  return goal && { plan: file.plan, facts, state, goal, command: rollbackTowards(state.rollbackTo) }
}

export async function readRollback(
  access: ClusterAccess,
  { plan, facts, state, goal, command }: OpenRollback,
): Promise<NodesNow & { command: string }> {
  const inventory = { ...access.inventory, nodes: access.inventory.nodes.filter(({ name }) => name in facts.nodes) }
  const world = onlyLooking({ ...access, inventory }, facts)
  return { command, ...nodesNow(world, await outlookOf({ world, plan, facts }, goal, state)) }
}
