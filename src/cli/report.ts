import { join, resolve } from 'node:path'
import type { Command } from 'commander'
import { asCalled } from '../base/called.ts'
import { InputError } from '../base/errors.ts'
import { toolVersion } from '../base/version.ts'
import { visible } from '../base/visible.ts'
import { factsSchema } from '../collect/schema.ts'
import { writeDurably } from '../engine/durable-file.ts'
import { readJournal } from '../engine/journal.ts'
import { openRunStore, type RunFiles, type RunStore, type RunSummary } from '../engine/run-store.ts'
import { foldState } from '../engine/state.ts'
import { comparePeriods } from '../evidence/baseline/compare-periods.ts'
import { diagnose } from '../evidence/diagnosis/diagnose.ts'
import { readRecordedAttempts } from '../evidence/outages/outage-probe.ts'
import { outagesOf } from '../evidence/outages/outages.ts'
import type { OpenedInventory } from '../inventory/load.ts'
import type { ReportData } from '../report/html/report-data.ts'
import { interruptedBeforehand, meantSilences } from '../report/outages.ts'
import { lastFlows } from '../run/flows.ts'
import { inventoryOfRun } from '../run/kept-files.ts'
import { probeFolder } from '../run/probe-folder.ts'
import { commonOptions, inventoryOfRuns, printResult } from './call.ts'
import { baselineBefore, recordedFacts, savedEvidence, writeNamed } from './files.ts'
import { policiesAfter } from './policies-after.ts'

interface Flags {
  run?: string
  output?: string
  live?: true
}

export async function report({ run: runId, output, live }: Flags, self: Command): Promise<void> {
  const options = commonOptions(self)
  const inventory = inventoryOfRuns(options, false)
  const store = await openRunStore(inventory.stateDir, inventory.cluster.name)
  const run = await store.openRun(runId ?? (await newest(store)))
  if (live) return await (await import('./live-report.ts')).reportLive(store, run, options.json)
  const file = output === undefined ? join(run.dir, 'report.html') : resolve(output)
  // Loaded here, because drawing needs much code that no other command uses.
  const { reportPage } = await import('../report/html/page.ts')
  const page = asCalled(reportPage(await readRun(inventory, store, run)))
  await writeNamed(file, () => writeDurably(file, page))
  printResult(options.json, { kind: 'report', runId: run.runId, file }, () => [
    `Saved the report of run ${run.runId} in ${visible(file)}`,
  ])
}

async function newest(store: RunStore): Promise<string> {
  const [run] = await store.runs()
  if (run !== undefined) return run.runId
  throw new InputError(`there is no run in ${store.root} to report on`, { next: 'To start one: migrate run' })
}

const startedMs = ({ state }: RunSummary) => Date.parse(state.startedAt ?? '')

async function readRun(opened: OpenedInventory, store: RunStore, run: RunFiles): Promise<ReportData> {
  const { plan, facts } = await run.plan()
  const inventory = inventoryOfRun(opened, run, plan)
  const known = factsSchema.safeParse(facts)
  const journal = await readJournal(run.journal)
  const state = foldState(journal)
  const { attempts } = await readRecordedAttempts(probeFolder(run))
  const [first, last] = [journal[0], journal.at(-1)]
  if (first === undefined || last === undefined) {
    throw new InputError(`run ${run.runId} did not begin, so there is nothing to report`, {
      next: 'Choose another run: migrate report --run ID. To see all runs: migrate status',
    })
  }
  const [fromMs, untilMs] = [Date.parse(first.time), Date.parse(last.time)]
  const measured = (await savedEvidence(inventory)).map((one) => ({ ...one, ...diagnose(one.evidence) }))
  const nextMs = Math.min(...(await store.runs()).map(startedMs).filter((ms) => ms > untilMs))
  const baseline = baselineBefore(measured, fromMs)
  const before = await recordedFacts(run, state, 'before')
  const after = await recordedFacts(run, state, 'after')
  // Measurements after the next run began say nothing about this one.
  const verification =
    measured.findLast(({ evidence }) => evidence.fromMs >= untilMs && evidence.untilMs <= nextMs) ?? null
  return {
    toolVersion: toolVersion(),
    madeAt: new Date().toISOString(),
    runId: run.runId,
    runDir: run.dir,
    plan,
    journal,
    before,
    after,
    policies: (known.success && policiesAfter(plan, known.data, inventory)?.comparison) || null,
    flows: lastFlows(run),
    pairs: outagesOf(attempts, meantSilences(before, after)),
    beforehand: interruptedBeforehand(before, baseline?.evidence ?? null),
    baseline,
    verification,
    comparison: baseline && verification && comparePeriods(baseline.evidence, verification.evidence),
  }
}
