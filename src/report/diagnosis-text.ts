import { duration } from '../base/duration.ts'
import { visible, visibleLines } from '../base/visible.ts'
import type { Diagnoses } from '../evidence/diagnosis/diagnose.ts'
import type { Advice, Detail, Figure, Point } from '../evidence/diagnosis/diagnosis.ts'
import { firstFew } from '../model/steps/finding.ts'
import { failuresText, moveText, verdictText } from './failures-text.ts'
import { mostNamed } from './findings-text.ts'
import { type Cell, type Colours, coloursOf, type TextOptions, table, wrap } from './table.ts'

type Diagnosis = Diagnoses['diagnoses'][number]

/** What has failed, then the causes, and then what was not measured. */
export function diagnosisText(found: Diagnoses, options: TextOptions): string[] {
  const { colour, width } = options
  const colours = coloursOf(colour)
  const missing = table(
    found.notMeasured.map((what) => ['-', visible(what)]),
    width - 2,
  )
  return [
    ...wrap(verdictText(found), width).map((line) => colours.bold(line)),
    ...failuresText(found, options),
    ...found.diagnoses.flatMap((one, index) => ['', ...oneText(one, index + 1, colours, width)]),
    ...(missing.length === 0 ? [] : ['', colours.bold('Not measured'), ...indented(missing)]),
  ]
}

const indented = (lines: readonly string[], by = 2) => lines.map((line) => (line === '' ? '' : ' '.repeat(by) + line))

function oneText(diagnosis: Diagnosis, number: number, colours: Colours, width: number): string[] {
  const inner = width - 3
  const style = { certain: colours.red, likely: colours.yellow, possible: colours.dim }[diagnosis.confidence]
  const heading = wrap(visible(`${diagnosis.title} (${diagnosis.rule})`), inner)
  const text = (content: string) => wrap(visible(content), inner)
  const row = (name: string, content: string) => table([[{ text: name, style: colours.bold }, visible(content)]], inner)
  // Without points of its own, a cause rests on the failures that stand above it.
  const signs =
    diagnosis.points.length === 0
      ? []
      : [
          ...row('where', whereText(diagnosis)),
          '',
          colours.bold('Figures'),
          ...indented(figuresText(diagnosis.figures, inner - 2)),
          '',
          colours.bold('Evidence'),
          ...indented(pointsText(diagnosis.points, colours, inner - 2)),
          ...(diagnosis.details ?? []).flatMap((detail) => ['', ...detailText(detail, colours, inner)]),
          '',
          ...row('Not the cause if', diagnosis.disproof),
          '',
        ]
  const rest = [
    ...heading.map((line) => colours.bold(line)),
    ...table([[{ text: diagnosis.confidence, style }, `${sinceText(diagnosis)}${moveText(diagnosis.move)}`]], inner),
    '',
    ...text(diagnosis.what),
    '',
    ...signs,
    colours.bold('What to do'),
    ...indented(diagnosis.advice.flatMap((one) => adviceText(one, colours, inner - 2))),
    ...(signs.length === 0 ? [] : ['', ...row('source', diagnosis.source)]),
  ]
  const [first = '', ...others] = rest
  return [`${number}. ${first}`, ...indented(others, 3)]
}

const whereText = ({ where }: Diagnosis) =>
  `${firstFew(where, mostNamed)}${where.length > mostNamed ? ' (--json lists all)' : ''}`

const sinceText = ({ sinceMs }: Diagnosis) => (sinceMs === null ? '' : `Since ${new Date(sinceMs).toISOString()}. `)

const number = (value: number) => value.toLocaleString('en', { maximumFractionDigits: 1 })

/** A number in its unit: `39.2 %`, `12,345 packets`, `5.1 s`. */
export function figureValue({ value, unit }: Pick<Figure, 'value' | 'unit'>): string {
  if (unit === 'ms') return duration(value)
  const shown = number(value)
  if (unit === 'count') return shown
  if (value === 1 && (unit === 'rules' || unit === 'packets')) return `1 ${unit.slice(0, -1)}`
  return unit.startsWith('/') ? `${shown}${unit}` : `${shown} ${unit}`
}

function figuresText(figures: readonly Figure[], width: number): string[] {
  return table(
    figures.map((figure) => [
      visible(figure.what),
      figureValue(figure),
      figure.interval === undefined ? '' : `${number(figure.interval[0])} to ${number(figure.interval[1])}`,
      figure.threshold === undefined ? '' : `limit: ${figureValue({ value: figure.threshold, unit: figure.unit })}`,
    ]),
    width,
  )
}

function pointsText(points: readonly Point[], colours: Colours, width: number): string[] {
  const cells: Record<Point['holds'], Cell> = {
    true: { text: 'true', style: colours.bold },
    false: { text: 'false', style: colours.dim },
    unknown: { text: 'unknown', style: colours.yellow },
  }
  return table(
    points.map(({ claim, holds, figure }) => [cells[holds], visible(claim), visible(figure)]),
    width,
  )
}

function detailText({ title, head, rows }: Detail, colours: Colours, width: number): string[] {
  const cells = [
    head.map((text) => ({ text: visible(text), style: colours.dim })),
    ...rows.map((row) => row.map((text) => visible(text))),
  ]
  return [colours.bold(visible(title)), ...indented(table(cells, width - 2))]
}

/** A manifest is indented evenly, so it is still valid YAML when copied. */
function adviceText({ text, warning, command, manifest }: Advice, colours: Colours, width: number): string[] {
  const rows: (string | Cell)[][] = [['-', visible(text)]]
  if (warning !== undefined) rows.push(['!', { text: visible(warning), style: colours.yellow }])
  const lines = table(rows, width)
  // Not wrapped, so it can be copied.
  if (command !== undefined) lines.push(`   ${colours.bold(`$ ${visible(command)}`)}`)
  if (manifest !== undefined) lines.push(...indented(visibleLines(manifest.trimEnd()).split('\n'), 5))
  return lines
}
