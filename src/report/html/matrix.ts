import * as Plot from '@observablehq/plot'
import { duration } from '../../base/duration.ts'
import { visible } from '../../base/visible.ts'
import { type Cell, fromSeries, judgedCells, type Look, recordedCells, type Seen } from '../matrix-cells.ts'
import { dateAndTime } from '../times.ts'
import { figure, isNarrow, shortened } from './figure.ts'
import { html, htmlTable, type Markup, notMeasured } from './html.ts'
import type { Measured, ReportData } from './report-data.ts'

const cellWidth = 40
const cellHeight = 26
/** Room for the slanted names above the columns. */
const marginTop = 165
const marginRight = 125

const looks: Readonly<Record<Look, { name: string; sign: string; colour: string }>> = {
  works: { name: 'works', sign: '●', colour: 'var(--good)' },
  mixed: { name: 'fails sometimes', sign: '◐', colour: 'var(--doubt-ink)' },
  refused: { name: 'refused', sign: '✕', colour: 'var(--refused)' },
  timeout: { name: 'timed out', sign: '□', colour: 'var(--refused)' },
  'dns-failed': { name: 'name not found', sign: '△', colour: 'var(--refused)' },
  unknown: { name: 'no result', sign: '?', colour: 'var(--quiet)' },
}

const shownLooks = Object.keys(looks) as Look[]

/** Connectivity before and after in one picture, with the changes highlighted. */
export function matrixSection(data: ReportData): Markup {
  const source = lastCells(data)
  return source === null ? missing : matrixFigure(source.cells, source.from)
}

const missing = notMeasured(
  'Connectivity was not measured.',
  'A run records connectivity before its first change. To measure for longer, make a baseline before the run:',
  'migrate baseline --duration 10m',
)

/** The newest comparison of the pairs: that of `verify`, or else that of the run. */
export function lastCells({ baseline, verification, comparison, before, after }: ReportData) {
  if (baseline !== null && verification !== null && comparison !== null) {
    const said = ({ evidence }: Measured) =>
      `${duration(evidence.untilMs - evidence.fromMs)} from ${dateAndTime(evidence.fromMs)} UTC`
    const [then, now] = [fromSeries(baseline.evidence.series), fromSeries(verification.evidence.series)]
    return {
      cells: judgedCells(then, now, comparison.pairs),
      from: `Before: ${said(baseline)}; after: ${said(verification)}. Differences that may be chance are not shown as changes.`,
    }
  }
  if (!before?.reachability) return null
  const atEnd = after?.reachability
    ? `, and at the end, ${shownDate(after.readAt)} UTC.`
    : '. The run recorded nothing at its end.'
  return {
    cells: recordedCells(before, after),
    from: `Each connection was tried before the first change, ${shownDate(before.readAt)} UTC${atEnd}`,
  }
}

const shownDate = (iso: string) => dateAndTime(Date.parse(iso))

function matrixFigure(cells: readonly Cell[], from: string): Markup {
  const rows = [...new Set(cells.map((cell) => cell.from))].toSorted(byKindAndName)
  const columns = [...new Set(cells.map(({ to }) => to))].toSorted(byKindAndName)
  const changed = cells.filter(({ change }) => change !== 'none')
  const halves = cells.flatMap((cell) => [
    { ...half(cell, cell.before, 'before'), dx: -9 },
    { ...half(cell, cell.after, 'after'), dx: 9 },
  ])
  const signs = (dx: number) =>
    Plot.text(
      halves.filter((one) => one.dx === dx),
      { x: 'to', y: 'from', dx, text: 'sign', fill: 'colour', title: 'title', fontSize: 15 },
    )
  const used = new Set(halves.flatMap(({ look }) => (look === null ? [] : [look])))
  return figure({
    title: 'Connectivity, before and after',
    says: `${says(cells)} ${from}`,
    legend: html`<ul class="legend"><li>In each cell: <b>left</b> before, <b>right</b> after.</li>
${shownLooks.filter((look) => used.has(look)).map((look) => html`<li><span class="sign ${look}">${looks[look].sign}</span> ${looks[look].name}</li>`)}
<li><span class="swatch worse"></span>worse than before</li><li><span class="swatch better"></span>better than before</li></ul>`,
    picture: (width) => {
      const marginLeft = isNarrow(width) ? 110 : 230
      return {
        width: marginLeft + columns.length * cellWidth + marginRight,
        height: marginTop + rows.length * cellHeight + 10,
        marginLeft,
        marginTop,
        marginRight,
        marginBottom: 10,
        x: {
          type: 'band',
          domain: columns,
          axis: 'top',
          label: null,
          tickSize: 0,
          tickRotate: -50,
          padding: 0.06,
          tickFormat: (to: string) => shortened(to, 190),
        },
        y: {
          type: 'band',
          domain: rows,
          label: null,
          tickSize: 0,
          padding: 0.08,
          tickFormat: (name: string) => shortened(name, marginLeft - 8),
        },
        marks: [
          Plot.gridY({ stroke: 'var(--line)' }),
          Plot.cell(cells, { x: 'to', y: 'from', fill: 'var(--cell)', stroke: 'var(--line)' }),
          Plot.cell(changed, { x: 'to', y: 'from', fill: tint, stroke: edge, strokeWidth: 2 }),
          signs(-9),
          signs(9),
        ],
      }
    },
    table: cellTable(cells),
  })
}

const tint = ({ change }: Cell) => (change === 'worse' ? 'var(--worse)' : 'var(--better)')
const edge = ({ change }: Cell) => (change === 'worse' ? 'var(--bad)' : 'var(--good)')

function half({ from, to }: Cell, seen: Seen | null, when: string) {
  if (seen === null) return { from, to, look: null, sign: '', colour: 'none', title: '' }
  const { sign, colour } = looks[seen.look]
  return { from, to, look: seen.look, sign, colour, title: visible(`${from} → ${to}: ${when}: ${seen.text}`) }
}

/** Of those that were tried before and after. */
export function countCells(cells: readonly Cell[]) {
  const both = cells.filter(({ before, after }) => before !== null && after !== null)
  const count = (test: (cell: Cell) => boolean) => both.filter(test).length
  // Single lost attempts are no change.
  const works = ({ after, change }: Cell) => change !== 'worse' && (after?.look === 'works' || after?.look === 'mixed')
  return {
    tried: both.length,
    worked: count(({ before }) => before?.look === 'works'),
    working: count((cell) => cell.before?.look === 'works' && works(cell)),
    worse: count(({ change }) => change === 'worse'),
    better: count(({ change }) => change === 'better'),
    silenced: count(({ before, after }) => before?.look === 'refused' && after?.look === 'timeout'),
  }
}

function says(cells: readonly Cell[]): string {
  const { tried, worked, working, worse, better, silenced } = countCells(cells)
  if (tried === 0) return `${cells.length} connections were tried before the run, and none after it.`
  const timeouts = ` Refused at once before, and timing out now: ${silenced}. The timeouts are expected: kube-router rejects packets that a policy forbids, and Cilium drops them.`
  return `${tried} connections were tried before and after the run. ${worked} worked before, and ${working === worked ? 'all' : working} of them work after. Worse: ${worse}. Better: ${better}.${silenced > 0 ? timeouts : ''}`
}

/** Pods by namespace and name, then nodes, Services, DNS names and external targets. */
function byKindAndName(a: string, b: string): number {
  const kind = (name: string) =>
    ['node:', 'service:', 'dns:', 'external:'].findIndex((scheme) => name.startsWith(scheme))
  return kind(a) - kind(b) || (a < b ? -1 : 1)
}

function cellTable(cells: readonly Cell[]): Markup {
  const order = { worse: 0, better: 1, none: 2 }
  const verdict = { worse: html`<strong class="bad">worse</strong>`, better: html`<strong>better</strong>`, none: '' }
  return htmlTable(
    'All connections, changed ones first',
    ['From', 'To', 'Before', 'After', 'Change'],
    cells
      .toSorted((a, b) => order[a.change] - order[b.change])
      .map(({ from, to, before, after, change, note }) => [
        html`<code>${from}</code>`,
        html`<code>${to}</code>`,
        before?.text ?? 'not tried',
        after?.text ?? 'not tried',
        note === '' ? verdict[change] : [verdict[change], ' ', note],
      ]),
  )
}
