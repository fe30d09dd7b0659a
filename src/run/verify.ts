import { FailedError, InputError } from '../base/errors.ts'
import { parseFacts } from '../cluster/collect/schema.ts'
import type { Facts } from '../cluster/facts/facts.ts'
import type { JudgedFlows } from '../cluster/flows/judge.ts'
import { withPolicyMapsConfirmed } from '../cluster/release/policy-maps.ts'
import type { Finding } from '../engine/model.ts'
import { openRunStore, type RunStore } from '../engine/run-store.ts'
import { isUntouched } from '../engine/state.ts'
import { verification, verifiedFamilies } from '../evidence/diagnosis/verification.ts'
import type { Inventory } from '../inventory/schema.ts'
import { type Connections, connect, type Person } from './connections.ts'
import { verifyFlows } from './flows.ts'
import { openRollback } from './rollback-unfinished.ts'

/** The name under which a run saves its facts before its first change. */
const recordName = 'before'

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
  const { runId, facts: before } = await recordOf(store)
  await using cluster = connect(inventory, person, 'read')
  await endVisit(cluster, store)
  const now = await cluster.reader.read(verifiedFamilies, 'all', null, { before })
  const { flows, findings } = await verifyFlows(inventory, store, cluster.reader, now)
  const found = verification(inventory, before, now, { ifOpened: 'blocks' })
  return {
    runId,
    before,
    now,
    flows,
    findings: [...(await withPolicyMapsConfirmed(found, cluster.reader, now)), ...findings],
  }
}

/** `verify` is the last command of a move, unless a run is half-way. */
export async function endVisit(cluster: Connections, store: RunStore): Promise<void> {
  const isHalfWay = (await store.runs()).some(({ state }) => state.next.includes('resume') && !isUntouched(state))
  if (!isHalfWay) cluster.leaveNothing()
}

async function recordOf(store: RunStore): Promise<{ runId: string; facts: Facts }> {
  for (const { runId, state } of await store.runs()) {
    const record = state.records.get(recordName)
    if (record === undefined) continue
    const { records } = await store.openRun(runId)
    const value = await records.load(record.file, record.sha256)
    const next = 'Use the version of migrate that made the run.'
    return { runId, facts: parseFacts(value, `what run ${runId} recorded (${record.file})`, next) }
  }
  throw new InputError(
    `there is nothing to compare with: no baseline, and no run in ${store.root} that recorded the cluster`,
    {
      next: 'Before a migration, make a baseline: migrate baseline',
    },
  )
}
