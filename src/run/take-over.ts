/** Makes a run of a take-over: its folder, and the journal that opens with what was found. */

import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { z } from 'zod'
import { userName } from '../base/user.ts'
import { isOwnDropIn } from '../cluster/k3s/flag-edits.ts'
import { writeDurably } from '../engine/durable-file.ts'
import { inheritedJournal, journalInMemory } from '../engine/inherit.ts'
import { readJournal } from '../engine/journal.ts'
import { CLUSTER, toDo } from '../engine/model.ts'
import { readOwnSaved } from '../engine/own-file.ts'
import type { JournalRecord } from '../engine/records.ts'
import type { RunFiles, RunStore, RunSummary } from '../engine/run-store.ts'
import { foldState, type RunState } from '../engine/state.ts'
import { packedChart } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { runIdSchema } from '../model/facts/names.ts'
import { inventoryWithoutSecrets } from '../model/facts/secrets.ts'
import { fileBackups } from '../model/steps/backups.ts'
import { trialStep } from '../moves/checkpoints.ts'
import { connect, type Person, systemClock } from './connections.ts'
import { chartCopyIn, chartName, keepFiles } from './kept-files.ts'
import { buildForTakeOver } from './needed-builds.ts'
import { timeId } from './planning.ts'
import { plannedRun } from './rollback-runs.ts'
import { asFound, asFoundSchema, planTakeOver, type TakeOver } from './take-over-plan.ts'

const fileOf = ({ dir }: RunFiles): string => join(dir, 'take-over.json')

const savedSchema = asFoundSchema.extend({
  format: z.literal(1),
  /** The run that held the locks. */
  succeeds: z.string().exactOptional(),
  idOnNodes: runIdSchema.exactOptional(),
  /** Absent: the run's copy of the chart. */
  repo: z.string().exactOptional(),
})

/** Reads the cluster, and changes nothing. @param earlier this machine's run of the move */
export async function readTakeOver(
  inventory: Inventory,
  person: Person,
  store: RunStore,
  undoesAll: boolean,
  earlier?: RunSummary,
): Promise<TakeOver | null> {
  const now = new Date()
  const id = timeId(now)
  const planned = earlier && (await plannedRun(store, earlier))
  // A take-over goes by the release, so no mark may refer to a value of this inventory.
  await using cluster = connect(inventoryWithoutSecrets(inventory), person, 'read')
  return await planTakeOver(cluster, inventory, {
    id,
    createdAt: now.toISOString(),
    undoesAll,
    chartPath: chartCopyIn(join(store.root, 'runs', id, 'backups')),
    earlier: planned && { ...planned, hasRecord: planned.state.records.has('before') },
  })
}

/** @param written the person's inventory */
export async function inheritedRun(
  store: RunStore,
  written: Inventory,
  takeOver: TakeOver,
  { note }: Person,
  earlier?: RunSummary,
) {
  const { move, plan, facts, found, inventory, packedChart: chart, asFound, isRollback } = takeOver
  const file = { plan, facts }
  const run = await store.createRun(plan.id, file)
  const backups = fileBackups(run.backupsDir)
  for (const [node, files] of move.backups) for (const [name, bytes] of files) await backups.put(node, name, bytes)
  if (chart) await backups.put(CLUSTER, chartName, chart)
  await keepFiles(run, written)
  const succeeds = earlier?.runId ?? move.holder?.runId
  const succession = { ...(succeeds && { succeeds }), ...(move.idOnNodes && { idOnNodes: move.idOnNodes }) }
  const source = 'repo' in inventory.cilium.chart && inventory.cilium.chart
  await writeDurably(fileOf(run), `${JSON.stringify({ format: 1, ...succession, ...asFound, ...source }, null, 2)}\n`)

  const username = userName()
  const stages = `A take-over from another machine does not apply your values file ${written.cilium.wanted?.file}. To apply it after the move, run: migrate run`
  const records: JournalRecord[] = [
    ...(earlier ? await recordOfBefore(await store.openRun(earlier.runId), earlier.state, run) : []),
    ...(earlier ? [{ kind: 'lock-broken', nonce: '', runId: earlier.runId, user: username } as const] : []),
    ...(isRollback ? addressNotes(move) : []),
    ...(written.cilium.wanted && !isRollback
      ? [{ kind: 'noted', stepId: trialStep, target: CLUSTER, key: `${toDo}stages`, message: stages } as const]
      : []),
  ]
  const operator = `${username}@${hostname()}`
  const bytes = await inheritedJournal({ runId: run.runId, plan, operator, found, records, isRollback }, systemClock)
  const state = foldState(await readJournal(journalInMemory([bytes])))

  /** Writes the journal, and works. Until the run has had the locks, it leaves no journal: the cluster may change without it. */
  async function begin<Result>(work: () => Promise<Result>): Promise<Result> {
    await buildForTakeOver(facts, note)
    await writeDurably(run.journal.name, bytes)
    try {
      return await work()
    } finally {
      if (!(await readJournal(run.journal)).some(({ kind }) => kind === 'resumed')) await rm(run.journal.name)
    }
  }
  const takesOver = { ...takeOver, state, isOwn: earlier !== undefined }
  return { inventory, run, file, plan, state, succession, takesOver, begin }
}

/** Only the first machine's journal says how the LoadBalancer addresses moved. */
function addressNotes({ facts }: TakeOver['move']): JournalRecord[] {
  const messages = Object.values(facts.nodes).flatMap(({ name, k3s, unit }) => {
    const { from = '' } = k3s.flags['disable+'] ?? {}
    return isOwnDropIn(from)
      ? `${name}: ServiceLB stays off. When the rollback has ended, delete ${from} there, and restart ${unit.name}`
      : []
  })
  return messages.map((message) => ({ kind: 'noted', stepId: 'switch', target: CLUSTER, key: toDo + message, message }))
}

async function recordOfBefore(from: RunFiles, { records }: RunState, to: RunFiles): Promise<JournalRecord[]> {
  const record = records.get('before')
  if (record === undefined) return []
  const saved = await to.records.save(record.name, await from.records.load(record.file, record.sha256))
  return [{ kind: 'recorded', stepId: 'evidence-before', name: record.name, ...saved }]
}

function savedOf(run: RunFiles): z.infer<typeof savedSchema> | null {
  if (!existsSync(fileOf(run))) return null
  const next = `Delete the folder ${run.dir}. Then run the command again: it reads the state of the move from the cluster, and takes over`
  const parse = (bytes: Buffer) => savedSchema.parse(JSON.parse(bytes.toString()))
  return readOwnSaved(fileOf(run), parse, () => `${fileOf(run)} is damaged`, next)
}

/** Whether the run has Cilium's settings from the cluster, and not from the inventory. */
export const goesByRelease = (run: RunFiles): boolean => savedOf(run)?.installed !== undefined

/** For a run that continues. null: it has taken no other over. */
export function successionOf(run: RunFiles, written: Inventory) {
  const saved = savedOf(run)
  if (saved === null) return null
  const chart = saved.repo === undefined ? packedChart(chartCopyIn(run.backupsDir)) : { repo: saved.repo }
  return { succession: saved, inventory: asFound(written, saved, chart) }
}
