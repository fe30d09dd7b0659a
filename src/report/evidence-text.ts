import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { Evidence, Series } from '../evidence/baseline/evidence.ts'
import { burstsOf, clustering, summarizeBursts } from '../evidence/baseline/patterns.ts'
import { diagnose } from '../evidence/diagnosis/diagnose.ts'
import { blockLength, blocksOf } from '../evidence/statistics/blocks.ts'
import { proportionOfBlocks, rateOfParts } from '../evidence/statistics/intervals.ts'
import { flowName } from '../traffic/flows/names.ts'
import { pairSorts } from '../traffic/probes/pairs.ts'
import { failureLines } from './failures-text.ts'
import { table, wrap } from './table.ts'

/** This many names are listed, worst first. The rest is counted. */
const listed = 10

const failed = ([, , outcome]: Series['attempts'][number]) => outcome !== 'ok'
const worked = ([, , outcome]: Series['attempts'][number]) => outcome === 'ok'

/** What was measured: connections by kind, pairs that failed, refused packets by pod, and why kube-router synced. */
export function evidenceText(evidence: Evidence, width: number): string[] {
  const lengthMs = evidence.untilMs - evidence.fromMs
  const nodes = Object.keys(evidence.facts.nodes).length
  const head = `${visible(evidence.cluster)}: ${nodes} nodes watched for ${duration(lengthMs)}, from ${clock(evidence.fromMs)} to ${clock(evidence.untilMs)}.`
  return [
    head,
    ...section('Your own connections, and those of new pods, that fail', ownFailures(evidence, width)),
    ...section('Connections', connections(evidence.series, width)),
    ...section('Flows', flows(evidence, width)),
    ...section('Failed, although no policy denies them', failures(evidence.series, width)),
    ...section('Connected, although a policy denies them', opened(evidence.series, width)),
    ...section('Packets that kube-router refused, by pod', rejects(evidence, lengthMs, width)),
    ...section(
      'Rule syncs of kube-router, and the changes in the cluster that cause them',
      reconciles(evidence, lengthMs, width),
    ),
    ...section(
      'Not measured',
      evidence.notMeasured.flatMap((one) => wrap(visible(one), width - 2)),
    ),
  ]
}

const section = (title: string, lines: readonly string[]) =>
  lines.length === 0 ? [] : ['', title, ...lines.map((line) => `  ${line}`)]

const clock = (ms: number) => `${new Date(ms).toISOString().slice(11, 19)} UTC`

function connections(series: readonly Series[], width: number): string[] {
  const groups = Map.groupBy(series, ({ sort, allowed }) => (allowed === false ? 'denied by policy' : sort))
  const rows = [...pairSorts, 'denied by policy' as const].flatMap((name) => {
    const list = groups.get(name)
    if (list === undefined) return []
    const attempts = list.reduce((sum, one) => sum + one.attempts.length, 0)
    if (name === 'denied by policy') {
      const open = list.reduce((sum, one) => sum + one.attempts.filter(worked).length, 0)
      return [[name, String(list.length), String(attempts), `${open} connected`, '', '', '']]
    }
    const { share, interval } = shareOf(list)
    const bursts = summarizeBursts(list.flatMap(({ attempts: all }) => burstsOf(all, failed)))
    const inBursts = bursts === null ? ['', ''] : [String(bursts.bursts), duration(bursts.longestMs)]
    const rate = attempts === 0 ? ['-', ''] : [percent(share), `${percent(interval[0])} to ${percent(interval[1])}`]
    return [[name, String(list.length), String(attempts), ...rate, ...inBursts]]
  })
  if (rows.length === 0) return ['No connection was tried.']
  return table([['', 'pairs', 'attempts', 'failed', '95 % interval', 'bursts', 'longest'], ...rows], width - 2)
}

function flows({ flows: recorded, untilMs }: Evidence, width: number): string[] {
  if (recorded === undefined) return []
  const answered = new Set(recorded.flows.filter((flow) => flow.answered).map(flowName))
  const others = new Set(recorded.flows.map(flowName).filter((name) => !answered.has(name)))
  const { goesOnUntilMs } = recorded
  const until = (ms: number) => `${new Date(ms).toISOString().slice(0, 16).replace('T', ' ')} UTC`
  return [
    `${answered.size} flows got an answer and ${others.size} got none, in ${duration(recorded.untilMs - recorded.fromMs)}.`,
    goesOnUntilMs !== null && goesOnUntilMs > untilMs
      ? `The nodes keep recording flows until ${until(goesOnUntilMs)}. This machine may be off meanwhile.`
      : 'To also record traffic that occurs only at night or once a week: migrate baseline --flows-for 7d',
    ...recorded.leftOut.map((one) => `Left out: ${visible(one)}`),
  ].flatMap((line) => wrap(line, width - 2))
}

function failures(series: readonly Series[], width: number): string[] {
  const rows = series
    .filter(({ allowed, attempts }) => allowed !== false && attempts.some(failed))
    .map((one) => ({ one, share: one.attempts.filter(failed).length / one.attempts.length }))
    .toSorted((a, b) => b.share - a.share)
    .map(({ one, share }) => [
      visible(one.id),
      `${percent(share)} of ${one.attempts.length}`,
      failuresText(one),
      clusteredText(clustering(one.attempts.map(failed))),
    ])
  return capped(rows, width)
}

function opened(series: readonly Series[], width: number): string[] {
  const rows = series
    .filter(({ allowed, attempts }) => allowed === false && attempts.some(worked))
    .map((one) => [visible(one.id), `${one.attempts.filter(worked).length} of ${one.attempts.length}`])
  return capped(rows, width)
}

function ownFailures(evidence: Evidence, width: number): string[] {
  const failing = diagnose(evidence).failures.filter(({ by }) => by !== 'probes')
  if (failing.length === 0) return []
  return [...failureLines(failing, width - 2), 'To see their causes: migrate diagnose']
}

/** Whether failures follow each other more often than by chance. */
function clusteredText(p: number | null): string {
  if (p === null || p >= 0.05) return ''
  return `in bursts (${p < 0.001 ? 'p < 0.001' : `p = ${p.toFixed(3)}`})`
}

/** `refused 12, timeout 3` */
function failuresText({ attempts }: Series): string {
  const byOutcome = Map.groupBy(attempts.filter(failed), ([, , outcome]) => outcome)
  return [...byOutcome]
    .toSorted(([, a], [, b]) => b.length - a.length)
    .map(([outcome, list]) => `${outcome} ${list.length}`)
    .join(', ')
}

/** Failures come in bursts, so the interval is computed from blocks of attempts, not from single ones. */
function shareOf(list: readonly Series[]) {
  const hits = list.map(({ attempts }) => attempts.map(failed))
  const length = blockLength(hits)
  return proportionOfBlocks(hits.flatMap((one) => blocksOf(one, length)))
}

/** The rate is computed from parts of one minute, or of a tenth of a shorter watch. */
function rejects({ rejects: nodes, fromMs }: Evidence, lengthMs: number, width: number): string[] {
  const partMs = Math.min(60_000, lengthMs / 10)
  const parts = Math.floor(lengthMs / partMs)
  const rows = nodes
    .flatMap(({ node, rejects: pods }) =>
      pods.map(({ namespace, pod, increments }) => {
        const counts = Array.from({ length: parts }, () => 0)
        for (const [atMs, count] of increments) {
          const part = Math.max(0, Math.min(parts - 1, Math.floor((atMs - fromMs) / partMs)))
          counts[part] = (counts[part] ?? 0) + count
        }
        return { name: visible(`${namespace}/${pod}`), node, rate: rateOfParts(counts, partMs) }
      }),
    )
    .toSorted((a, b) => b.rate.count - a.rate.count)
    .map(({ name, node, rate: { count, perHour, interval } }) => [
      name,
      visible(node),
      `${count} packets`,
      `${number(perHour)} per hour`,
      `95 % interval ${number(interval[0])} to ${number(interval[1])}`,
    ])
  return capped(rows, width)
}

function reconciles({ rejects: nodes, churn }: Evidence, lengthMs: number, width: number): string[] {
  const byNode = nodes.map(({ node, reconcilesMs, gaps, problem }) => [
    visible(node),
    problem === null || reconcilesMs.length > 0 ? times(reconcilesMs.length) : 'not measured',
    gaps.length === 0 ? '' : `${gaps.length} ${gaps.length === 1 ? 'gap' : 'gaps'} without allow rules`,
  ])
  const changes = Map.groupBy(churn, ({ kind, verb, owner }) => `${kind} ${verb}${owner === null ? '' : ` (${owner})`}`)
  const byChange = [...changes]
    .toSorted(([, a], [, b]) => b.length - a.length)
    .map(([what, list]) => [
      visible(what),
      times(list.length),
      `${number((list.length * 3_600_000) / lengthMs)} per hour`,
    ])
  return [...table(byNode, width - 2), ...capped(byChange, width)]
}

function capped(rows: readonly string[][], width: number): string[] {
  if (rows.length === 0) return []
  const rest = rows.length - listed
  return [...table(rows.slice(0, listed), width - 2), ...(rest > 0 ? [`and ${rest} more`] : [])]
}

const times = (count: number) => (count === 1 ? 'once' : `${count} times`)

/** Two digits that matter. Never `0 %` for a share that is not zero. */
function percent(share: number): string {
  const value = share * 100
  return value === 0 || value >= 10 ? `${Math.round(value)} %` : `${Number(value.toPrecision(2))} %`
}

const number = (value: number) => (value >= 10 ? String(Math.round(value)) : String(Number(value.toPrecision(2))))
