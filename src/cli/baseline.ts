import type { Command } from 'commander'
import type { z } from 'zod'
import { duration } from '../base/duration.ts'
import { FailedError } from '../base/errors.ts'
import { openBaselines } from '../evidence/baseline/baselines.ts'
import { evidenceText } from '../report/evidence-text.ts'
import type { baselineReportSchema } from '../report/json-reports.ts'
import { noteLeftByTests } from '../run/connections.ts'
import { commonOptions, inventoryOf, printResult } from './call.ts'
import type { WatchFlags } from './options.ts'
import { printNote } from './terminal.ts'
import { watch } from './watching.ts'

export async function baseline(flags: WatchFlags & { flowsFor?: number }, self: Command): Promise<void> {
  const options = commonOptions(self)
  const inventory = inventoryOf(options, true)
  const { evidence, early } = await watch(inventory, options, flags, { flows: { forMs: flags.flowsFor } })
  noteLeftByTests(evidence.facts, printNote)
  if (evidence.series.every(({ attempts }) => attempts.length === 0)) {
    throw new FailedError('no connection was tried, so no baseline was saved', {
      next: early ? 'Run migrate baseline again, and let it watch for longer.' : evidence.notMeasured.join('; '),
    })
  }
  const file = await openBaselines(inventory.stateDir, inventory.cluster.name).save(evidence, 'baseline')
  const watched = duration(evidence.untilMs - evidence.fromMs)
  const saved = early
    ? `Ended early. Saved the first ${watched} of ${duration(flags.duration)} in ${file}`
    : `Saved the baseline in ${file}`
  const next = [
    ...(evidence.flows ? ['To see which flows Cilium would stop: migrate plan'] : []),
    'After the migration, compare the cluster with this baseline: migrate verify',
  ]
  const report: z.input<typeof baselineReportSchema> = { kind: 'baseline', file, endedEarly: early, evidence }
  printResult(options.json, report, () => [...evidenceText(evidence, options.terminal.width), '', saved, ...next])
}
