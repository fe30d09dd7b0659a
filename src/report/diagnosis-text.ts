import { duration } from '../base/duration.ts'
import { visible, visibleLines } from '../base/visible.ts'
import type { Diagnoses } from '../evidence/diagnosis/diagnose.ts'
import type { Advice, Figure } from '../evidence/diagnosis/diagnosis.ts'
import { firstFew } from '../model/steps/finding.ts'
import { failuresText, moveText, verdictText } from './failures-text.ts'
import { mostNamed } from './findings-text.ts'
import { type Colours, coloursOf, indentedTable, section, type TextOptions, table, wrap } from './table.ts'

type Diagnosis = Diagnoses['diagnoses'][number]

/** What has failed, then the causes, and then what was not measured. */
export function diagnosisText(found: Diagnoses, options: TextOptions): string[] {
  const { colour, width } = options
  const colours = coloursOf(colour)
  const missing = found.notMeasured.map((what) => ['-', visible(what)])
  return [
    ...wrap(verdictText(found), width).map(colours.bold),
    ...failuresText(found, options),
    ...found.diagnoses.flatMap((one, index) => ['', ...oneText(one, index + 1, colours, width)]),
    ...section(colours.bold('Not measured'), indentedTable(missing, width)),
  ]
}

const indented = (lines: readonly string[], by = 2) => lines.map((line) => (line === '' ? '' : ' '.repeat(by) + line))

function oneText(diagnosis: Diagnosis, number: number, colours: Colours, width: number): string[] {
  const inner = width - 3
  const style = { certain: colours.red, likely: colours.yellow, possible: colours.dim }[diagnosis.confidence]
  const { points, figures, details = [], advice } = diagnosis
  const row = (name: string, content: string) => table([[name, visible(content)]], inner)
  const part = (title: string, rows: string[][]) => section(colours.bold(visible(title)), indentedTable(rows, inner))
  const holds = { true: colours.bold, false: colours.dim, unknown: colours.yellow }
  const signs = [
    '',
    ...row(colours.bold('where'), whereText(diagnosis)),
    ...part('Figures', figures.map(figureRow)),
    ...part(
      'Evidence',
      points.map((one) => [holds[one.holds](one.holds), visible(one.claim), visible(one.figure)]),
    ),
    ...details.flatMap(({ title, head, rows }) =>
      part(title, [head.map(visible).map(colours.dim), ...rows.map((cells) => cells.map(visible))]),
    ),
    '',
    ...row(colours.bold('Not the cause if'), diagnosis.disproof),
  ]
  const [first = '', ...others] = [
    ...wrap(visible(`${diagnosis.title} (${diagnosis.rule})`), inner).map(colours.bold),
    ...row(style(diagnosis.confidence), `${sinceText(diagnosis)}${moveText(diagnosis.move)}`),
    '',
    ...wrap(visible(diagnosis.what), inner),
    // Without points of its own, a cause rests on the failures that stand above it.
    ...(points.length === 0 ? [] : signs),
    ...section(colours.bold('What to do'), indented(advice.flatMap((one) => adviceText(one, colours, inner - 2)))),
    ...(points.length === 0 ? [] : ['', ...row(colours.bold('source'), diagnosis.source)]),
  ]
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

export const figureRow = (figure: Figure): string[] => [
  visible(figure.what),
  figureValue(figure),
  figure.interval?.map(number).join(' to ') ?? '',
  figure.threshold === undefined ? '' : `limit: ${figureValue({ value: figure.threshold, unit: figure.unit })}`,
]

/** A manifest is indented evenly, so it is still valid YAML when copied. */
function adviceText({ text, warning, command, manifest }: Advice, colours: Colours, width: number): string[] {
  const rows = [['-', visible(text)]]
  if (warning !== undefined) rows.push(['!', colours.yellow(visible(warning))])
  const lines = table(rows, width)
  // Not wrapped, so it can be copied.
  if (command !== undefined) lines.push(`   ${colours.bold(`$ ${visible(command)}`)}`)
  if (manifest !== undefined) lines.push(...indented(visibleLines(manifest.trimEnd()).split('\n'), 5))
  return lines
}
