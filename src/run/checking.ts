/** What a check knows because it is part of a run: the run's flows, and the paths that have worked at its earlier checks. */

import { z } from 'zod'
import { CLUSTER, type FactsReader } from '../engine/model.ts'
import type { JournalEntry } from '../engine/records.ts'
import { foldState } from '../engine/state.ts'
import type { Facts } from '../model/facts/facts.ts'
import type { PlanningContext } from '../model/steps/declare.ts'
import type { Backups } from '../model/steps/world.ts'
import { isWatched } from '../moves/checkpoints.ts'
import { judgedNow, watchesFlows } from '../moves/flows/held.ts'
import type { JudgedFlows } from '../traffic/judge/flows.ts'
import { newlyWorking } from '../traffic/judge/newly-working.ts'

/** Any change may break a flow. One that can't only makes the flows count as not seen for a while. */
export function withLastChange(entries: readonly JournalEntry[], now: Facts): Facts {
  const last = entries.findLast((entry) => 'taskId' in entry || (entry.kind === 'found-done' && 'intent' in entry))
  return last && now.traffic ? { ...now, traffic: { ...now.traffic, changedMs: Date.parse(last.time) } } : now
}

const workedFile = 'worked.json'
/** A rollback may close again what the run has opened, so the keys count only until the next one. */
const workedSchema = z.object({ rollbacks: z.number(), keys: z.array(z.string()) })
const rollbacksIn = (entries: readonly JournalEntry[]): number =>
  entries.filter(({ kind }) => kind === 'rollback-started').length

export async function workedIn(backups: Backups, entries: readonly JournalEntry[]): Promise<string[]> {
  const bytes = await backups.get(CLUSTER, workedFile)
  const saved = bytes && workedSchema.parse(JSON.parse(Buffer.from(bytes).toString()))
  return saved?.rollbacks === rollbacksIn(entries) ? saved.keys : []
}

interface Run extends PlanningContext {
  entries(): Promise<readonly JournalEntry[]>
  backups: Backups
  keepFlows?: ((judged: JudgedFlows) => Promise<void>) | undefined
}

/** Adds both to each reading of a check, so that no caller can leave them out. */
export const checking = (reader: FactsReader<Facts>, run: Run): FactsReader<Facts> => ({
  problem: reader.problem,
  async read(families, targets, previous, records) {
    if (!families.includes('probed')) return await reader.read(families, targets, previous, records)
    const entries = await run.entries()
    const state = foldState(entries)
    if (state.direction === 'rollback') return await reader.read(families, targets, previous, records)
    const hasFlows = watchesFlows(run) && isWatched(state)
    const worked = await workedIn(run.backups, entries)
    const knowing =
      records?.before && worked.length > 0 ? { ...records, before: { ...records.before, worked } } : records
    const read = await reader.read(hasFlows ? [...families, 'traffic'] : families, targets, previous, knowing)
    const judgedFlows = judgedNow(run, withLastChange(entries, read))
    if (judgedFlows !== null) await run.keepFlows?.(judgedFlows)
    const now = { ...read, ...(judgedFlows && { judgedFlows }) }
    const gained = records?.before ? newlyWorking(records.before, now) : []
    if (gained.length > 0) {
      const saved = { rollbacks: rollbacksIn(entries), keys: [...worked, ...gained] }
      await run.backups.put(CLUSTER, workedFile, Buffer.from(JSON.stringify(saved)))
    }
    return now
  },
})
