import type { Command } from 'commander'
import { duration } from '../base/duration.ts'
import { readBaseline } from '../evidence/baseline/baselines.ts'
import type { Evidence } from '../evidence/baseline/evidence.ts'
import { diagnose } from '../evidence/diagnosis/diagnose.ts'
import type { Inventory } from '../inventory/schema.ts'
import { diagnosisText } from '../report/diagnosis-text.ts'
import { diagnosisJson } from '../report/json-reports.ts'
import { leftText } from '../report/left-text.ts'
import { noteLeftByTests } from '../run/connections.ts'
import { type CommonOptions, commonOptions, inventoryOf, printResult } from './call.ts'
import { comparingIntervalMs, type WatchFlags } from './options.ts'
import { printNote } from './terminal.ts'
import { watch } from './watching.ts'

interface DiagnoseFlags extends WatchFlags {
  /** A file that `migrate baseline` wrote. */
  baseline?: string
  /** Each is `namespace/name`. */
  suspendCronjobs?: string[]
  for: number
  restore?: true
}

export async function diagnoseCluster(flags: DiagnoseFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  const { json, terminal } = options
  const inventory = inventoryOf(options, flags.baseline === undefined)
  if (flags.restore || flags.suspendCronjobs) {
    const { resumeCronJobs, testWithout } = await import('./controlled-test.ts')
    const interval = self.getOptionValueSource('interval') === 'default' ? comparingIntervalMs : flags.interval
    if (flags.suspendCronjobs) await testWithout(flags.suspendCronjobs, inventory, options, { ...flags, interval })
    else await resumeCronJobs(inventory, options)
    return
  }
  const evidence = await evidenceFor(inventory, options, flags)
  const found = diagnose(evidence)
  const { fromMs, untilMs } = evidence.observed?.listened ?? evidence
  const watched = `Watched for ${duration(untilMs - fromMs)}, from ${new Date(fromMs).toISOString()}.`
  const report = diagnosisJson(evidence, found)
  printResult(json, report, () => [...leftText(report.left, terminal), watched, '', ...diagnosisText(found, terminal)])
}

async function evidenceFor(inventory: Inventory, options: CommonOptions, flags: DiagnoseFlags): Promise<Evidence> {
  if (flags.baseline !== undefined) return readBaseline(flags.baseline, inventory.cluster.name)
  const { evidence } = await watch(inventory, options, flags, { isLight: true })
  noteLeftByTests(evidence.facts, printNote)
  return evidence
}
