import { join, resolve } from 'node:path'
import type { Command } from 'commander'
import { asCalled } from '../base/called.ts'
import { InputError } from '../base/errors.ts'
import { toolVersion } from '../base/version.ts'
import { visible } from '../base/visible.ts'
import { factsSchema } from '../collect/schema.ts'
import { writeDurably } from '../engine/durable-file.ts'
import { openRunStore, type RunFiles, type RunStore, type RunSummary } from '../engine/run-store.ts'
import { comparePeriods } from '../evidence/baseline/compare-periods.ts'
import { diagnose } from '../evidence/diagnosis/diagnose.ts'
import { outagesOf } from '../evidence/outages/outages.ts'
import type { OpenedInventory } from '../inventory/load.ts'
import type { ReportData } from '../report/html/report-data.ts'
import { meantSilences } from '../report/outages.ts'
import { lastFlows } from '../run/flows.ts'
import { inventoryOfRun } from '../run/kept-files.ts'
import { commonOptions, inventoryOfRuns, printResult } from './call.ts'
import { readRunEnd, savedEvidence, writeNamed } from './files.ts'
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
  const saved = await savedEvidence(inventory)
  const end = await readRunEnd(inventory, run, plan, saved)
  const last = end.journal.at(-1)
  if (last === undefined) {
    throw new InputError(`run ${run.runId} did not begin, so there is nothing to report`, {
      next: 'Choose another run: migrate report --run ID. To see all runs: migrate status',
    })
  }
  const untilMs = Date.parse(last.time)
  // Measurements after the next run began say nothing about this one.
  const nextMs = Math.min(...(await store.runs()).map(startedMs).filter((ms) => ms > untilMs))
  const later = saved.findLast(({ evidence }) => evidence.fromMs >= untilMs && evidence.untilMs <= nextMs)
  const [baseline = null, verification = null] = [end.baseline, later].map(
    (one) => one && { ...one, ...diagnose(one.evidence) },
  )
  return {
    ...end,
    toolVersion: toolVersion(),
    madeAt: new Date().toISOString(),
    runId: run.runId,
    runDir: run.dir,
    policies: (known.success && policiesAfter(plan, known.data, inventory)) || null,
    flows: lastFlows(run),
    pairs: outagesOf(end.attempts, meantSilences(end.before, end.after)),
    baseline,
    verification,
    comparison: baseline && verification && comparePeriods(baseline.evidence, verification.evidence),
  }
}
