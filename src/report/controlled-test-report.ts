import { z } from 'zod'
import { visible } from '../base/visible.ts'
import { type Compared, comparePeriods } from '../evidence/baseline/compare-periods.ts'
import { cronJobShares, rewriteRates } from '../evidence/diagnosis/coincidence.ts'
import type { TestResult, TestStage } from '../evidence/diagnosis/controlled-test.ts'
import { tenths } from '../evidence/diagnosis/watched-pairs.ts'
import { probability, withInterval } from './numbers.ts'
import { coloursOf, indentedTable, type TextOptions, wrap } from './table.ts'

const rateSchema = z.object({
  before: z.number(),
  beforeInterval: z.tuple([z.number(), z.number()]),
  during: z.number(),
  duringInterval: z.tuple([z.number(), z.number()]),
  /** Probability that chance alone makes this difference, two-sided. */
  p: z.number(),
  change: z.enum(['fixed', 'better', 'same', 'worse']),
})
type Rate = z.infer<typeof rateSchema>

/** What `migrate diagnose --suspend-cronjobs --json` prints. See schema/controlled-test.json. */
export const controlledTestSchema = z.object({
  kind: z.literal('controlled-test'),
  cluster: z.string(),
  cronJobs: z.array(z.string()),
  beforeMs: z.tuple([z.number(), z.number()]),
  duringMs: z.tuple([z.number(), z.number()]),
  /** Share of attempts that failed although policies allow them, in percent. null: not measured both times. */
  failures: rateSchema.nullable(),
  /** Packets that kube-router refused, per hour. */
  rejects: rateSchema.nullable(),
  /** Per minute, on the node with the most. `changes` are those that make kube-router reconcile. */
  reconciles: z.object({ before: z.number(), during: z.number() }),
  changes: z.object({ before: z.number(), during: z.number() }),
  notMeasured: z.array(z.string()),
})
type Report = z.infer<typeof controlledTestSchema>

function rateOf<T extends { interval: readonly [number, number] }>(
  compared: Compared<T> | null,
  figure: (one: T) => number,
  scale = 1,
): Rate | null {
  if (compared === null) return null
  const { before, after, p, change } = compared
  const intervalOf = ({ interval: [low, high] }: T): [number, number] => [tenths(scale * low), tenths(scale * high)]
  return {
    before: tenths(scale * figure(before)),
    beforeInterval: intervalOf(before),
    during: tenths(scale * figure(after)),
    duringInterval: intervalOf(after),
    p,
    change,
  }
}

export function controlledTestReport({ cronJobs, before, during }: TestResult): Report {
  const { failures, rejects, notMeasured } = comparePeriods(before, during)
  const [was, is] = [rewriteRates(before), rewriteRates(during)]
  return {
    kind: 'controlled-test',
    cluster: before.cluster,
    cronJobs,
    beforeMs: [before.fromMs, before.untilMs],
    duringMs: [during.fromMs, during.untilMs],
    failures: rateOf(failures, ({ share }) => share, 100),
    rejects: rateOf(rejects, ({ perHour }) => perHour),
    reconciles: { before: tenths(was.reconciles), during: tenths(is.reconciles) },
    changes: { before: tenths(was.changes), during: tenths(is.changes) },
    notMeasured,
  }
}

/** The progress of a test. */
export function stageText({ stage, names }: TestStage): string {
  const list = visible(names.join(', '))
  return {
    'found-left': `Resumed CronJobs that an earlier test left suspended: ${list}`,
    watching: `Watching while these CronJobs run as usual: ${list}`,
    suspended: `Suspended: ${list}`,
    waiting: `Waiting for Jobs that are still running: ${list}`,
    'not-waited-for': `Watching now, although these Jobs still run: ${list}`,
    resumed: list ? `Resumed: ${list}` : 'No test has left a CronJob suspended, so there is nothing to resume.',
  }[stage]
}

/** The result of the test, in numbers and one sentence. */
export function controlledTestText(result: TestResult, options: TextOptions): string[] {
  const { bold } = coloursOf(options.colour)
  const { failures, rejects, ...report } = controlledTestReport(result)
  const row = (what: string, rate: Rate | null, unit: string) => {
    if (rate === null) return [what, 'not measured', '', '']
    const before = withInterval(rate.before, rate.beforeInterval, unit)
    const during = withInterval(rate.during, rate.duringInterval, unit)
    return [what, before, during, `${rate.change}, ${probability(rate.p)}`]
  }
  const counts = (what: string, { before, during }: Report['changes']) => [what, String(before), String(during), '']
  const share = cronJobShares(result.before)
    .filter(({ name }) => result.cronJobs.includes(name))
    .reduce((sum, one) => sum + one.share, 0)
  const churn = `Before the suspension, ${Math.round(100 * share)} % of the pods that started or ended belonged to these CronJobs.`
  return [
    ...wrap(bold(visible(`Controlled test: ${result.cronJobs.join(', ')}`)), options.width),
    ...indentedTable(
      [
        ['', 'before', 'while suspended', 'result'],
        row('attempts that failed', failures, ' %'),
        row('packets refused per hour', rejects, ''),
        counts('kube-router syncs per minute, busiest node', report.reconciles),
        counts('changes in the cluster per minute', report.changes),
      ].map((cells) => cells.map(visible)),
      options.width,
    ),
    '',
    ...wrap(`${verdicts[failures?.change ?? 'none']} ${churn}`, options.width),
  ]
}

const verdicts = {
  fixed: 'Almost no attempt failed while these CronJobs were suspended, so they cause the failures.',
  better: 'Fewer attempts failed while these CronJobs were suspended, so they cause a part of the failures.',
  worse: 'More attempts failed while these CronJobs were suspended, so they do not cause the failures.',
  same: 'The difference may be chance. Test for longer (--for 30m), or look for another cause.',
  none: 'No result: failures were not measured both before and during the suspension.',
}
