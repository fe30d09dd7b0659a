import type { Command } from 'commander'
import { exitCodes, FailedError, InputError } from '../base/errors.ts'
import type { FactsReader } from '../engine/model.ts'
import type { RunStore } from '../engine/run-store.ts'
import { openBaselines, readBaseline } from '../evidence/baseline/baselines.ts'
import { asRecords } from '../evidence/baseline/compare-pairs.ts'
import { comparePeriods } from '../evidence/baseline/compare-periods.ts'
import type { Evidence } from '../evidence/baseline/evidence.ts'
import { leftByRun } from '../evidence/diagnosis/left-by-run.ts'
import { verification, verifiedFamilies } from '../evidence/diagnosis/verification.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { about } from '../model/steps/finding.ts'
import { compareEvidence } from '../report/evidence-counts.ts'
import type { Verified } from '../report/json-reports.ts'
import { nodeTable } from '../report/node-table.ts'
import { verdictOf, verifyText } from '../report/verify-text.ts'
import { systemClock } from '../run/connections.ts'
import { flowsLacking } from '../run/flows.ts'
import { storeOf } from '../run/jobs.ts'
import { openRollback, readRollback } from '../run/rollback-unfinished.ts'
import { endVisit, notVerified, verifyRead, verifyRun, withWorked } from '../run/verify.ts'
import { type CommonOptions, commonOptions, inventoryOf, printResult } from './call.ts'
import { printLast } from './failure.ts'
import type { WatchFlags } from './options.ts'
import { openForReading } from './session.ts'
import { personAt } from './terminal.ts'
import { watch } from './watching.ts'

const stateTested = about('state-tested', 'the cluster works at the end of the measurement')

interface Flags extends WatchFlags {
  baseline?: string
  verbose?: true
}

export async function verify(flags: Flags, self: Command): Promise<void> {
  const options = commonOptions(self)
  const inventory = inventoryOf(options, true)
  await refuseInRollback(inventory, options)
  const baseline = await baselineOf(inventory, flags.baseline)
  const verified = baseline
    ? await againstBaseline(inventory, options, flags, baseline)
    : await againstRun(inventory, options)
  printResult(options.json, verified, () =>
    verifyText(verified, { ...options.terminal, verbose: flags.verbose === true }),
  )
  process.exitCode = { worse: exitCodes.worse, unknown: exitCodes.failed, same: exitCodes.done }[verdictOf(verified)]
}

/** Half-way through a rollback, every comparison would blame the wrong thing. */
async function refuseInRollback(inventory: Inventory, { terminal }: CommonOptions): Promise<void> {
  const open = await openRollback(await storeOf(inventory))
  if (open === null) return
  await using cluster = openForReading(inventory, terminal)
  const { nodes, kube } = cluster
  const rollback = await readRollback({ inventory, nodes, kube, clock: systemClock }, open)
  throw printLast(notVerified(open.command, rollback.now), nodeTable(rollback.nodes, terminal))
}

interface Baseline {
  file: string
  evidence: Evidence
}

async function baselineOf(inventory: Inventory, file: string | undefined): Promise<Baseline | null> {
  const path = file ?? (await openBaselines(inventory.stateDir, inventory.cluster.name).newest())
  if (path === null) return null
  return { file: path, evidence: await readBaseline(path, inventory.cluster.name) }
}

/** Watches the pairs of the baseline again and compares the two periods. The result is saved for migrate report. */
async function againstBaseline(
  inventory: Inventory,
  options: CommonOptions,
  flags: WatchFlags,
  { file, evidence: before }: Baseline,
): Promise<Verified> {
  const { evidence: now } = await watch(inventory, options, flags, { again: before.series })
  if (now.clusterId !== before.clusterId) {
    throw new InputError(`${file} is from another cluster with the same name (id ${before.clusterId})`, {
      next: 'Name a baseline of this cluster: migrate verify --baseline FILE',
    })
  }
  const saved = await openBaselines(inventory.stateDir, inventory.cluster.name).save(now, 'after')
  await using cluster = openForReading(inventory, options.terminal)
  const store = await storeOf(inventory)
  await endVisit(cluster, store)
  const compared = comparePeriods(before, now)
  const pairs = asRecords(compared.pairs)
  const records = [
    { ...before.facts, reachability: pairs.before },
    { ...now.facts, reachability: pairs.now },
  ] as const
  const { flows, findings } = await verifyAfterWatching(inventory, store, cluster.reader, ...records)
  return {
    kind: 'verify',
    against: { baseline: file, fromMs: before.fromMs, untilMs: before.untilMs },
    watched: { fromMs: now.fromMs, untilMs: now.untilMs, file: saved },
    findings: [...findings, ...flowsLacking(before)],
    evidence: compareEvidence(before.facts, now.facts),
    compared,
    left: leftByRun(now.facts),
    flows,
  }
}

async function againstRun(inventory: Inventory, { terminal }: CommonOptions): Promise<Verified> {
  const { runId, before, now, findings, flows } = await verifyRun(inventory, personAt(terminal))
  return {
    kind: 'verify',
    against: { runId, recordedAt: before.readAt },
    watched: null,
    findings,
    evidence: compareEvidence(before, now),
    compared: null,
    left: leftByRun(now),
    flows,
  }
}

/** A node that does not answer is a finding, not an error: an error would discard the comparison, which took minutes. */
export async function verifyAfterWatching(
  inventory: Inventory,
  store: RunStore,
  reader: FactsReader<Facts>,
  before: Facts,
  known: Facts,
): ReturnType<typeof verifyRead> {
  // The watch has tried the pairs.
  const families = verifiedFamilies().filter((family) => family !== 'reachability')
  try {
    return await verifyRead(
      inventory,
      store,
      reader,
      before,
      await reader.read(families, 'all', known, { before: await withWorked(store, before) }),
    )
  } catch (error) {
    if (!(error instanceof FailedError)) throw error
    const notTested = stateTested.unknown(
      `not tested: ${error.message}`,
      'when the nodes and the API answer again, run migrate verify again',
    )
    return { flows: null, findings: [...verification(inventory, before, known), notTested] }
  }
}
