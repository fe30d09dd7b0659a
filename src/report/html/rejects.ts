import * as Plot from '@observablehq/plot'
import type { Evidence } from '../../evidence/baseline/evidence.ts'
import type { Rate } from '../../evidence/statistics/intervals.ts'
import { countEvidence } from '../evidence-counts.ts'
import { refusalRate, refusedByPod } from '../evidence-text.ts'
import { perHour } from '../numbers.ts'
import { capitalised } from '../table.ts'
import { dateAndTime } from '../times.ts'
import { ruleRows } from '../verify-text.ts'
import { figure, isNarrow, type Picture } from './figure.ts'
import { html, htmlTable, type Markup, notMeasured, numeric } from './html.ts'
import type { ReportData } from './report-data.ts'
import { roundStep } from './time-axis.ts'

/** The highest number of bars for one measurement. */
const barCount = 90
const panelHeight = 120

/** Packets that kube-router refused, before and after, and the times of its syncs. */
export function rejectSection(data: ReportData): Markup {
  const { baseline, verification, comparison, before, after } = data
  const measured = (['before', 'after'] as const).flatMap((when): MeasuredTime | [] => {
    const { evidence } = (when === 'before' ? baseline : verification) ?? {}
    if (evidence === undefined) return []
    return { when, evidence, rate: comparison?.rejects?.[when] ?? refusalRate(evidence, incrementsOf(evidence)) }
  })
  const lacking = (when: string, how: string, command: string) =>
    notMeasured(`Refused packets were not measured ${when} this run.`, how, `migrate ${command} --duration 10m`)
  return html`${measured.length === 0 ? null : rejectFigure(measured)}
${baseline === null ? lacking('before', 'To measure them, make a baseline before the next run:', 'baseline') : null}
${verification === null ? lacking('after', 'To measure them now:', baseline === null ? 'baseline' : 'verify') : null}
${before && after && htmlTable('Counted by the run before its first change and at its end', ['On all nodes', numeric('Before'), numeric('At the end')], ruleRows({ before: countEvidence(before), now: countEvidence(after) }))}`
}

interface MeasuredTime {
  when: string
  evidence: Evidence
  rate: Rate
}

function rejectFigure(measured: readonly MeasuredTime[]): Markup {
  const longestMs = Math.max(1000, ...measured.map(({ evidence }) => evidence.untilMs - evidence.fromMs))
  const binMs = roundStep(longestMs, barCount)
  const bars = measured.flatMap(({ when, evidence }) => binned(evidence, binMs).map((bin) => ({ when, ...bin })))
  return figure({
    title: 'Packets refused by kube-router',
    says: `${measured.map(saysOf).join(' ')} This includes packets that policies forbid. The brackets have the 95 % intervals.`,
    legend: html`<ul class="legend"><li><span class="swatch reject"></span>packets refused per ${binMs / 1000} s, on all nodes</li>
<li><span class="sign reconcile">|</span> kube-router synced its rules</li></ul>`,
    picture: (width) => rejectPicture(measured, bars, longestMs, width),
    table: htmlTable(
      'Refused packets by pod',
      ['Pod', 'Node', numeric('Refused'), numeric('Rate (95 % interval)'), 'When'],
      measured.flatMap(({ when, evidence }) => refusedByPod(evidence).map((row) => [...row, when])),
    ),
  })
}

type Bar = ReturnType<typeof binned>[number] & { when: string }

/** One panel for each measurement, with the same scale. The syncs of kube-router are above the bars. */
function rejectPicture(
  measured: readonly MeasuredTime[],
  bars: readonly Bar[],
  longestMs: number,
  width: number,
): Picture {
  const most = Math.max(1, ...bars.map(({ packets }) => packets))
  const reconciles = measured.flatMap(({ when, evidence }) =>
    evidence.rejects.flatMap(({ reconcilesMs }) => reconcilesMs).map((ms) => ({ when, at: ms - evidence.fromMs })),
  )
  const panels = measured.map(({ when, evidence }) => ({
    when,
    lengthMs: evidence.untilMs - evidence.fromMs,
    text: bars.some((bar) => bar.when === when) ? '' : 'none',
  }))
  return {
    width,
    height: measured.length * panelHeight + 66,
    marginLeft: 36,
    marginRight: 50,
    marginBottom: 40,
    x: {
      domain: [0, longestMs],
      label: 'since the start',
      labelAnchor: 'right',
      labelArrow: 'none',
      ticks: Plot.numberInterval(roundStep(longestMs, isNarrow(width) ? 4 : 10)),
      tickFormat: elapsed,
    },
    y: { grid: true, label: null, tickSize: 0, ticks: Math.min(3, most), tickFormat: 'd', domain: [0, most * 1.3] },
    fy: { domain: measured.map(({ when }) => when), label: null, padding: 0.2 },
    marks: [
      Plot.ruleY(panels, { fy: 'when', y: 0, x1: 0, x2: 'lengthMs', stroke: 'var(--axis)' }),
      Plot.text(panels, {
        fy: 'when',
        x: 0,
        y: 0,
        text: 'text',
        textAnchor: 'start',
        dx: 4,
        dy: -8,
        fill: 'var(--ink)',
      }),
      Plot.rectY(bars, {
        fy: 'when',
        x1: 'x1',
        x2: 'x2',
        y: 'packets',
        fill: 'var(--reject)',
        inset: 0.5,
        insetBottom: 0,
        title: 'title',
      }),
      Plot.ruleX(reconciles, { fy: 'when', x: 'at', y1: most * 1.1, y2: most * 1.25, stroke: 'var(--ink)' }),
    ],
  }
}

const incrementsOf = ({ rejects }: Evidence) => rejects.flatMap((node) => node.rejects.flatMap((pod) => pod.increments))

/** Bins without packets are left out. */
function binned(evidence: Evidence, binMs: number) {
  const bins = Map.groupBy(incrementsOf(evidence), ([atMs]) => Math.floor((atMs - evidence.fromMs) / binMs))
  return [...bins].map(([bin, list]) => {
    const packets = list.reduce((sum, [, count]) => sum + count, 0)
    return { x1: bin * binMs, x2: (bin + 1) * binMs, packets, title: `${packets} packets from ${elapsed(bin * binMs)}` }
  })
}

/** `2:30` minutes and seconds. */
const elapsed = (ms: number) =>
  `${Math.floor(ms / 60_000)}:${String(Math.floor((ms % 60_000) / 1000)).padStart(2, '0')}`

function saysOf({ when, evidence, rate }: MeasuredTime): string {
  const reconciles = evidence.rejects.reduce((sum, { reconcilesMs }) => sum + reconcilesMs.length, 0)
  const gaps = evidence.rejects.reduce((sum, one) => sum + one.gaps.length, 0)
  const seen =
    gaps === 0 ? '' : `. ${gaps} times, a pod's firewall chain was active before its allow rules were written`
  const problems = evidence.rejects.flatMap(({ node, problem }) => (problem === null ? [] : [`${node}: ${problem}`]))
  const start = `${capitalised(when)} (from ${dateAndTime(evidence.fromMs)} UTC):`
  return `${start} ${rate.count} packets, or ${perHour(rate)} per hour, and ${reconciles} syncs of kube-router on ${evidence.rejects.length} nodes${seen}.${problems.length === 0 ? '' : ` Not measured: ${problems.join('; ')}.`}`
}
