import { FailedError, InputError } from '../base/errors.ts'
import { withPolicyMapsConfirmed } from '../changes/release/policy-maps.ts'
import { parseFacts } from '../collect/schema.ts'
import { readJournal } from '../engine/journal.ts'
import type { FactsReader, Finding } from '../engine/model.ts'
import { openRunStore, type RunStore } from '../engine/run-store.ts'
import { isUntouched } from '../engine/state.ts'
import { verification, verifiedFamilies } from '../evidence/diagnosis/verification.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { fileBackups } from '../model/steps/backups.ts'
import type { JudgedFlows } from '../traffic/judge/flows.ts'
import { workedIn } from './checking.ts'
import { type Connections, connect, type Person } from './connections.ts'
import { verifyFlows } from './flows.ts'
import { openRollback } from './rollback-unfinished.ts'

/** The name under which a run saves its facts before its first change. */
const recordName = 'before'

const lastRecorded = async (store: RunStore) => (await store.runs()).find(({ state }) => state.records.has(recordName))

/** @param now sentences about where the nodes stand */
export const notVerified = (command: string, now: readonly string[] = []): FailedError =>
  new FailedError([...now, 'The rollback is not finished, so verify has compared nothing.'].join('. '), {
    next: `To continue the rollback, run: ${command}`,
  })

/** Tries each pair once and compares with what the run recorded before its first change. */
export async function verifyRun(
  inventory: Inventory,
  person: Person,
): Promise<{ runId: string; before: Facts; now: Facts; findings: Finding[]; flows: JudgedFlows | null }> {
  const store = await openRunStore(inventory.stateDir, inventory.cluster.name)
  const rollback = await openRollback(store)
  if (rollback !== null) throw notVerified(rollback.command)
  const runId = (await lastRecorded(store))?.runId
  const before = runId === undefined ? undefined : await recordIn(store, runId)
  if (runId === undefined || before === undefined) {
    const why = `no baseline, and no run in ${store.root} that recorded the cluster`
    const next = 'Before a migration, make a baseline: migrate baseline'
    throw new InputError(`there is nothing to compare with: ${why}`, { next })
  }
  await using cluster = connect(inventory, person, 'read')
  await endVisit(cluster, store)
  const now = await cluster.reader.read(verifiedFamilies(), 'all', null, { before: await withWorked(store, before) })
  return { runId, before, now, ...(await verifyRead(inventory, store, cluster.reader, before, now)) }
}

/** A record for the reader, with what a run has seen to work since, which its own checks expect too. */
export async function withWorked(store: RunStore, before: Facts): Promise<Facts> {
  const last = await lastRecorded(store)
  if (last === undefined) return before
  const run = await store.openRun(last.runId)
  const entries = await readJournal(run.journal)
  const isLater = Date.parse(entries.at(-1)?.time ?? '') > Date.parse(before.readAt)
  return isLater ? { ...before, worked: await workedIn(fileBackups(run.backupsDir), entries) } : before
}

/** @param read with `verifiedFamilies` */
export async function verifyRead(
  inventory: Inventory,
  store: RunStore,
  reader: FactsReader<Facts>,
  before: Facts,
  read: Facts,
): Promise<{ findings: Finding[]; flows: JudgedFlows | null }> {
  const { flows, findings } = await verifyFlows(inventory, store, reader, read)
  const now = { ...read, ...(flows && { judgedFlows: flows }) }
  const found = await withPolicyMapsConfirmed(verification(inventory, before, now), reader, now)
  return { flows, findings: [...found, ...findings] }
}

/** `verify` is the last command of a move, unless a run is half-way. */
export async function endVisit(cluster: Connections, store: RunStore): Promise<void> {
  const isHalfWay = (await store.runs()).some(({ state }) => state.next.includes('resume') && !isUntouched(state))
  if (!isHalfWay) cluster.leaveNothing()
}

/** undefined: the run has recorded nothing. */
export async function recordIn(store: RunStore, runId: string): Promise<Facts | undefined> {
  const record = (await store.runs()).find((one) => one.runId === runId)?.state.records.get(recordName)
  if (record === undefined) return undefined
  const value = await (await store.openRun(runId)).records.load(record.file, record.sha256)
  return parseFacts(
    value,
    `what run ${runId} recorded (${record.file})`,
    'Use the version of migrate that made the run.',
  )
}
