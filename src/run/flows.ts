/** How a run's flows fare on Cilium. The last result stays in the run's folder, for commands that contact no node. */

import { join } from 'node:path'
import { z } from 'zod'
import { FailedError, unlessThrown } from '../base/errors.ts'
import { readSaved } from '../base/files/read.ts'
import { isInTrial } from '../cluster/cilium/standing.ts'
import { writeDurably } from '../engine/durable-file.ts'
import { readJournal } from '../engine/journal.ts'
import type { FactsReader, Finding } from '../engine/model.ts'
import type { RunFiles, RunStore } from '../engine/run-store.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { about } from '../model/steps/finding.ts'
import { mustAnswer } from '../model/steps/world.ts'
import { isWatched } from '../moves/checkpoints.ts'
import { judgedNow } from '../moves/flows/held.ts'
import type { Flows } from '../traffic/flows/facts.ts'
import { type JudgedFlows, judgedFlowsSchema } from '../traffic/judge/flows.ts'
import { withLastChange } from './checking.ts'
import { plannedRun } from './rollback-runs.ts'

const fileOf = ({ dir }: Pick<RunFiles, 'dir'>): string => join(dir, 'flows.json')
const savedSchema = judgedFlowsSchema.extend({ format: z.literal(1) })

/** null: there is none, or it is damaged. The next reading replaces it. */
export const lastFlows = (run: Pick<RunFiles, 'dir'>): JudgedFlows | null =>
  unlessThrown(() => savedSchema.parse(JSON.parse(readSaved(fileOf(run)).toString()))) ?? null

export const keepFlows = (run: RunFiles, judged: JudgedFlows): Promise<void> =>
  writeDurably(fileOf(run), JSON.stringify({ format: 1, ...judged }))

/**
 * Reads the nodes' tables, and keeps the result.
 * @param known any facts of the cluster
 * @returns null: they note flows for no run
 */
export async function readFlows(
  inventory: Inventory,
  store: RunStore,
  reader: FactsReader<Facts>,
  known: Facts,
): Promise<JudgedFlows | null> {
  const watched = (await store.runs()).find(({ state }) => isWatched(state))
  if (watched === undefined) return null
  const run = await store.openRun(watched.runId)
  const { facts } = await plannedRun(store, watched)
  const now = await reader.read(['kube', 'traffic'], 'all', { ...known, ...(facts.flows && { flows: facts.flows }) })
  mustAnswer(now.kube)
  const judged = judgedNow({ inventory, facts }, withLastChange(await readJournal(run.journal), now))
  if (judged !== null) await keepFlows(run, judged)
  return judged
}

const compared = about('flows-compared', "the cluster's own flows are compared with those before")

/** For `verify`, which compares with this baseline. */
export const flowsLacking = (baseline: { flows?: Flows }): Finding[] =>
  baseline.flows === undefined
    ? [
        compared.unsure(
          'the baseline has no flows, because it is older than migrate 0.10.0. Only the probed connections are compared with the baseline',
          'test your applications yourself. Before a move, make a new baseline: migrate baseline',
        ),
      ]
    : []

/** For `verify`. It misses the comparison only in a trial, where the person relies on it. */
export async function verifyFlows(
  ...[inventory, store, reader, now]: Parameters<typeof readFlows>
): Promise<{ flows: JudgedFlows | null; findings: Finding[] }> {
  try {
    const flows = await readFlows(inventory, store, reader, now)
    if (flows !== null) return { flows, findings: [] }
    const why = 'an earlier release of migrate planned this run, and recorded no flows'
    return { flows, findings: isInTrial(now) ? [compared.unsure(why, 'test your applications yourself')] : [] }
  } catch (error) {
    if (!(error instanceof FailedError)) throw error
    return {
      flows: null,
      findings: [compared.unknown(error.message, 'when the nodes and the API answer again, run migrate verify again')],
    }
  }
}
