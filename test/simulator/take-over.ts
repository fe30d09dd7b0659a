/** Another machine, which has nothing but an inventory. */

import { inheritedJournal } from '../../src/engine/inherit.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import { inventoryWithoutSecrets } from '../../src/model/facts/secrets.ts'
import { catchesUp } from '../../src/moves/checkpoints.ts'
import { planTakeOver } from '../../src/run/take-over-plan.ts'
import type { Base } from './base.ts'
import { accessOf, readerOf } from './operator/context.ts'
import { emptyDisk } from './operator/disk.ts'
import { type Alter, arrive, runState } from './play.ts'
import type { Simulation } from './simulation.ts'

let runs = 0

/**
 * The simulation gets the new machine's disk. null: no move is under way.
 * @param isOwn the first machine plans its own run again
 */
export async function takeOver(
  simulation: Simulation,
  first: Base,
  inventory: Inventory = first.run.inventory,
  isOwn = false,
  undoesAll = false,
) {
  runs += 1
  const runId = `20260102-000000-${runs.toString(16).padStart(4, '0')}`
  const earlier = isOwn ? { ...first.run, hasRecord: false } : undefined
  const given = {
    id: runId,
    createdAt: new Date(simulation.state.nowMs).toISOString(),
    chartPath: '',
    earlier,
    undoesAll,
  }
  const planned = await simulation.drive(() =>
    simulation.process('alice', (process) =>
      planTakeOver(
        { ...accessOf(process, inventory), reader: readerOf(process, inventoryWithoutSecrets(inventory)) },
        inventory,
        given,
      ),
    ),
  )
  if (planned === 'killed') throw new Error('planning was killed')
  if (planned === null) return null
  const { plan, facts, found, move, isRollback } = planned
  const clock = { nowMs: () => simulation.state.nowMs, sleep: async () => {} }
  const bytes = await inheritedJournal({ runId, plan, operator: 'bob', found, records: [], isRollback }, clock)
  const lines = Buffer.from(bytes)
    .toString()
    .split(/(?<=\n)/)
  simulation.disk = { ...emptyDisk(), journal: { lines, synced: lines.length } }
  simulation.trace.push(...lines.map((line) => ({ kind: 'synced' as const, process: 0, record: JSON.parse(line) })))
  for (const [node, files] of move.backups)
    for (const [name, content] of files)
      simulation.disk.files[`backups/${node}/${name}`] = { text: Buffer.from(content).toString(), synced: true }
  const base = { ...first, run: { inventory: planned.inventory, plan, facts, runId } }
  const breaking: Alter = (context) => ({
    ...context,
    ...(move.idOnNodes && { idOnNodes: move.idOnNodes }),
    locks: { ...context.locks, ...(move.holder && { breakNonce: move.holder.nonce }) },
  })
  return {
    planned,
    run: base.run,
    breaking,
    async go(one: Simulation, way: 'forward' | 'back', stepId?: string): Promise<string> {
      if (way === 'forward' && catchesUp(await runState(one))) await arrive(one, base, 'back', 'proved', breaking)
      return await arrive(one, base, way, stepId, breaking)
    },
  }
}
