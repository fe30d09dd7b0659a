import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { countsIn } from '../evidence/baseline/compare-periods.ts'
import type { Evidence, Series } from '../evidence/baseline/evidence.ts'
import { diagnose } from '../evidence/diagnosis/diagnose.ts'
import { blockLength, blocksOf } from '../evidence/statistics/blocks.ts'
import { proportionOfBlocks, type Rate, rateOfParts } from '../evidence/statistics/intervals.ts'
import { flowName } from '../traffic/flows/names.ts'
import { pairSorts } from '../traffic/probes/pairs.ts'
import { failureLines } from './failures-text.ts'
import { percentages, perHour } from './numbers.ts'
import { cappedTable, indentedTable, paragraph, section } from './table.ts'
import { clockTime, dateAndTime } from './times.ts'

/** This many names are listed, worst first. The rest is counted. */
const listed = 10

const worked = ([, , outcome]: Series['attempts'][number]) => outcome === 'ok'

/** What was measured: connections by kind, those that fail, and refused packets by pod. `diagnose` has the causes. */
export function evidenceText(evidence: Evidence, width: number): string[] {
  const { cluster, facts, fromMs, untilMs, series } = evidence
  const sentences = (texts: readonly string[]) => texts.flatMap((text) => paragraph(visible(text), width, '  '))
  const failing = failureLines(diagnose(evidence).failures, width - 2).map((line) => `  ${line}`)
  const opened = series
    .filter(({ allowed, attempts }) => allowed === false && attempts.some(worked))
    .map(({ id, attempts }) => [visible(id), `${attempts.filter(worked).length} of ${attempts.length}`])
  const refused = refusedByPod(evidence).map((row) => row.map(visible))
  return [
    `${visible(cluster)}: ${Object.keys(facts.nodes).length} nodes watched for ${duration(untilMs - fromMs)}, from ${clockTime(fromMs)} UTC to ${clockTime(untilMs)} UTC.`,
    ...section('Connections', connections(series, width)),
    ...section('Flows', sentences(flows(evidence))),
    ...section('Failed, although no policy denies them. To see why: migrate diagnose', failing),
    ...section('Connected, although a policy denies them', cappedTable(opened, listed, width)),
    ...section('Packets that kube-router refused, by pod (with 95 % intervals)', cappedTable(refused, listed, width)),
    ...section('Not measured', sentences(evidence.notMeasured)),
  ]
}

function connections(series: readonly Series[], width: number): string[] {
  const groups = Map.groupBy(series, ({ sort, allowed }) => (allowed === false ? 'denied by policy' : sort))
  const rows = [...pairSorts, 'denied by policy' as const].flatMap((name) => {
    const list = groups.get(name) ?? []
    const attempts = list.flatMap((one) => one.attempts)
    if (attempts.length === 0) return []
    const result =
      name === 'denied by policy' ? `${attempts.filter(worked).length} connected` : percentages(failedShare(list))
    return [[name, String(list.length), String(attempts.length), result]]
  })
  if (rows.length === 0) return ['  No connection was tried.']
  return indentedTable([['', 'pairs', 'attempts', 'failed (95 % interval)'], ...rows], width)
}

function flows({ flows: recorded, untilMs }: Evidence): string[] {
  if (recorded === undefined) return []
  const answered = new Set(recorded.flows.filter((flow) => flow.answered).map(flowName))
  const others = new Set(recorded.flows.map(flowName).filter((name) => !answered.has(name)))
  const { goesOnUntilMs } = recorded
  return [
    `${answered.size} flows got an answer and ${others.size} got none, in ${duration(recorded.untilMs - recorded.fromMs)}.`,
    goesOnUntilMs !== null && goesOnUntilMs > untilMs
      ? `The nodes keep recording flows until ${dateAndTime(goesOnUntilMs).slice(0, -3)} UTC. This machine may be off meanwhile.`
      : 'To also record traffic that occurs only at night or once a week: migrate baseline --flows-for 7d',
    ...recorded.leftOut.map((one) => `Left out: ${one}`),
  ]
}

/** Failures come in bursts, so the interval is computed from blocks of attempts, not from single ones. */
function failedShare(list: readonly Series[]) {
  const hits = list.map(({ attempts }) => attempts.map((one) => !worked(one)))
  const length = blockLength(hits)
  return proportionOfBlocks(hits.flatMap((one) => blocksOf(one, length)))
}

/** Packets are refused in bursts, so they are counted in parts of one minute, or of a tenth of a shorter watch. */
export function refusalRate(evidence: Evidence, increments: readonly (readonly [number, number])[]): Rate {
  const partMs = Math.min(60_000, Math.max(1, evidence.untilMs - evidence.fromMs) / 10)
  return rateOfParts(countsIn(evidence, increments, partMs), partMs)
}

/** The pod, its node, its packets and their rate. The most first. */
export const refusedByPod = (evidence: Evidence): string[][] =>
  evidence.rejects
    .flatMap(({ node, rejects }) =>
      rejects.map((pod) => ({ node, ...pod, rate: refusalRate(evidence, pod.increments) })),
    )
    .toSorted((a, b) => b.rate.count - a.rate.count)
    .map(({ namespace, pod, node, rate }) => [
      `${namespace}/${pod}`,
      node,
      `${rate.count} packets`,
      `${perHour(rate)} per hour`,
    ])
