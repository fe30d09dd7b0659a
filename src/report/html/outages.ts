import * as Plot from '@observablehq/plot'
import { duration } from '../../base/duration.ts'
import { visible } from '../../base/visible.ts'
import { type Outage, type PairOutages, podOutages, summarize } from '../../evidence/outages/outages.ts'
import { expectedOf, isOverdue, type PairOutage, type StepOutage, stepOutages } from '../outages.ts'
import { type RunHistory, runHistory } from '../run-history.ts'
import { clockTime } from '../times.ts'
import { figure, isNarrow, type Picture, shortened } from './figure.ts'
import { html, htmlTable, type Markup, notMeasured, numeric } from './html.ts'
import type { ReportData } from './report-data.ts'
import { rowsOverTime } from './time-axis.ts'

/** Pairs in the picture. The table has all. */
const mostShown = 60

const unmeasured = notMeasured(
  'Interruptions of connections were not measured.',
  'The step “measure” was skipped, or its results are missing in the folder of the run.',
)

/** Announced and measured outages, by step and by pair. */
export function outageSection(data: ReportData): Markup {
  const steps = stepOutages(data.plan, data.journal, data.pairs, data.beforehand)
  return html`${steps.length === 0 ? html`<p>No step announced an interruption, and none was measured.</p>` : stepTable(steps)}
${data.pairs.length === 0 ? unmeasured : [podTable(data), pairFigure(data)]}`
}

function stepTable(steps: readonly StepOutage[]): Markup {
  const rows = steps.map((step) => {
    const { stepId, what, expectedMs, lasted, pairs } = step
    const longest = pairs?.toSorted((a, b) => b.ms - a.ms)[0]
    const cut = new Set(pairs?.map(({ pair }) => pair)).size
    return [
      html`<code>${stepId}</code>`,
      what,
      expectedMs === null || expectedMs === 0 ? '' : duration(expectedMs),
      (lasted ?? []).map(({ startMs, endMs, wayBack }, index) => [
        index > 0 ? ', ' : '',
        endMs === null ? html`<strong class="bad">not ended</strong>` : lastedCell(endMs - startMs, expectedMs),
        wayBack ? ' (during the rollback)' : '',
      ]),
      pairs === null
        ? 'not measured'
        : longest === undefined
          ? 'none'
          : pairCell(longest, expectedOf(step, longest.pair)),
      pairs === null ? '' : cut,
    ]
  })
  const figures = ['Expected', 'Lasted', 'Longest on one connection', 'Pairs'].map(numeric)
  return htmlTable('Announced and measured', ['Step', 'Announced as interrupted', ...figures], rows)
}

/** The remark is written out, not only coloured. */
const overdue = (text: string, expectedMs: number | null): Markup =>
  html`<strong class="bad">${text}, ${expectedMs === 0 ? 'not announced' : 'longer than expected'}</strong>`

const lastedCell = (ms: number, expectedMs: number | null): Markup =>
  expectedMs !== null && ms > expectedMs ? overdue(duration(ms), expectedMs) : html`${duration(ms)}`

function pairCell(outage: PairOutage, expectedMs: number | null): Markup {
  const text = [
    duration(outage.ms),
    ...(outage.failedAttempts === 1 ? ['one attempt'] : []),
    ...(outage.beforehand ? ['also failed before the run'] : []),
  ].join(', ')
  return isOverdue(outage, expectedMs) ? overdue(text, expectedMs) : html`${text}`
}

function pairFigure(data: ReportData): Markup {
  const history = runHistory(data.plan, data.journal)
  const cut = data.pairs
    .filter(({ outages }) => outages.length > 0)
    .toSorted((a, b) => b.longestMs - a.longestMs)
    .slice(0, mostShown)
    .toSorted((a, b) => (a.outages[0]?.startMs ?? 0) - (b.outages[0]?.startMs ?? 0))
  const { pairs, working, interrupted } = summarize(data.pairs)
  const isAnyOpen = cut.some(({ outages }) => outages.at(-1)?.endMs === null)
  const part = interrupted > cut.length ? ` The picture shows the ${cut.length} longest.` : ''
  return figure({
    title: 'Interruptions of each connection',
    says: `${pairs} connections were tried up to twice a second. ${working} worked at first, and ${interrupted} of these were interrupted.${part} Times are from the clocks of the nodes.`,
    legend: html`<ul class="legend"><li><span class="swatch away"></span>no connection</li>
${isAnyOpen ? html`<li><span class="swatch failed"></span>not over when the probes stopped</li>` : null}
${cut.some(({ unmeasured }) => unmeasured.length > 0) ? html`<li><span class="swatch gap"></span>not measured: the source pod was not running</li>` : null}
${history.pauses.length > 0 ? html`<li><span class="swatch pause"></span>run paused</li>` : null}</ul>`,
    picture: (width) => pairPicture(cut, history, width),
    table: pairTable(data),
  })
}

function podTable({ pairs }: ReportData): Markup {
  return htmlTable(
    'How long each pod was unreachable',
    ['Pod', numeric('Total'), numeric('Longest'), numeric('Failed attempts')],
    podOutages(pairs).map(({ pod, totalMs, longestMs, failedAttempts, isBack }) => [
      html`<code>${pod}</code>`,
      totalMs === 0 ? 'never' : [duration(totalMs), isBack ? '' : html` <strong class="bad">still failing</strong>`],
      totalMs === 0 ? '' : duration(longestMs),
      failedAttempts,
    ]),
  )
}

/** Names are left of their bars, or above them on a narrow screen. */
function pairPicture(cut: readonly PairOutages[], history: RunHistory, width: number): Picture {
  const narrow = isNarrow(width)
  const rows = cut.map(({ id }) => id)
  const { frame, pauses, place } = rowsOverTime(history, rows, {
    width,
    height: (Math.max(1, cut.length) + (narrow ? 1 : 0)) * (narrow ? 32 : 18) + 66,
    marginLeft: narrow ? 4 : 360,
    marginRight: narrow ? 105 : 130,
  })
  const bars = cut.flatMap(({ id, outages, longestMs }) =>
    outages.map((outage, index) => ({
      row: id,
      ...place(outage.startMs, outage.startMs + outage.lengthMs),
      // Only beside the last one: labels of outages that follow closely would lie on each other.
      text: index < outages.length - 1 ? '' : lengthsText(outages, longestMs),
      colour: outage.endMs === null ? 'var(--bad)' : 'var(--away)',
      title: visible(`${id}: ${outageText(outage)}`),
    })),
  )
  const gaps = cut.flatMap(({ id, unmeasured }) =>
    unmeasured.map(({ startMs, endMs }) => ({ row: id, ...place(startMs, endMs) })),
  )
  return {
    ...frame,
    // The first name needs room below the labels of pauses.
    y: narrow ? { ...frame.y, axis: null, paddingOuter: 0.7, paddingInner: 0.66 } : frame.y,
    marks: [
      Plot.gridX({ ticks: frame.x.ticks, stroke: 'var(--line)' }),
      pauses,
      Plot.barX(gaps, { x1: 'x1', x2: 'x2', y: 'row', fill: 'var(--gap)' }),
      Plot.barX(bars, { x1: 'x1', x2: 'x2', y: 'row', fill: 'colour', title: 'title' }),
      Plot.text(bars, { x: 'x2', y: 'row', text: 'text', textAnchor: 'start', dx: 4, fill: 'var(--ink)' }),
      ...(narrow
        ? [Plot.text(cut, { x: 0, y: 'id', text: ({ id }) => shortened(id, width - 20), textAnchor: 'start', dy: -14 })]
        : []),
    ],
  }
}

/** `948 ms, 5.5 s`, or `7 times, up to 5.5 s`. */
const lengthsText = (outages: readonly Outage[], longestMs: number): string =>
  outages.length > 3
    ? `${outages.length} times, up to ${duration(longestMs)}`
    : outages.map(({ endMs, lengthMs }) => (endMs === null ? 'still failing' : duration(lengthMs))).join(', ')

const outageText = ({ startMs, endMs, lengthMs, atMostMs, failedAttempts, outcomes }: Outage) =>
  `from ${clockTime(startMs)} UTC ${endMs === null ? 'until the end' : `for ${duration(lengthMs)}, at most ${duration(atMostMs ?? lengthMs)}`}; ${failedAttempts} attempts: ${outcomes.join(', ')}`

function pairTable({ pairs, beforehand }: ReportData): Markup {
  const rows = pairs
    .toSorted((a, b) => b.longestMs - a.longestMs)
    .map(({ id, attempts, workedAtFirst, outages, totalMs }) => {
      const also = outages.length > 0 && beforehand.includes(id) ? ['also failed before the run'] : []
      const each =
        [...outages.map(outageText), ...also].join('; ') || (workedAtFirst ? 'none' : 'did not work at first')
      return [html`<code>${id}</code>`, attempts, outages.length === 0 ? '' : duration(totalMs), each]
    })
  return htmlTable(
    'Connections by their longest interruption',
    ['Pair', numeric('Attempts'), numeric('Total'), 'Interruptions'],
    rows,
  )
}
