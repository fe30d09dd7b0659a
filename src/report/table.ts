import { styleText } from 'node:util'
import sliceAnsi from 'slice-ansi'
import stringWidth from 'string-width'
import wrapAnsi from 'wrap-ansi'
import { asCalled } from '../base/called.ts'

export interface TextOptions {
  colour: boolean
  /** Characters in a line. */
  width: number
}

const styles = ['bold', 'dim', 'reset', 'red', 'green', 'yellow', 'magenta', 'cyan'] as const
export type Colours = Record<(typeof styles)[number], (text: string) => string>

/** The caller has decided whether there is colour, so Node.js must not ask the terminal again. */
export const coloursOf = (colour: boolean): Colours =>
  Object.fromEntries(
    styles.map((style) => [
      style,
      (text: string) => (colour && text !== '' ? styleText(style, asCalled(text), { validateStream: false }) : text),
    ]),
  ) as Colours

/** Text in at most `width` columns. A longer one ends with an ellipsis. */
export const shorten = (text: string, width: number): string =>
  stringWidth(text) <= width ? text : `${sliceAnsi(text, 0, Math.max(0, width - 1)).trimEnd()}…`

/** `1 check`, `2 checks` */
export const counted = (count: number, thing: string): string => `${count} ${thing}${count === 1 ? '' : 's'}`

export const capitalised = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1)

export const firstSentence = (text: string): string => text.replace(/\. \p{Lu}.*/su, '')

/** Text with spaces after it, to fill `width` columns. */
const padded = (text: string, width: number): string => text + ' '.repeat(Math.max(0, width - stringWidth(text)))

/** Wraps text at spaces into lines of at most `width` columns. A longer word is cut. */
export const wrap = (text: string, width: number): string[] =>
  wrapAnsi(asCalled(text), Math.max(1, width), { hard: true }).split('\n')

/**
 * Wraps text after `first`, and indents its further lines by `rest`. A word that is too long is left to the terminal, so that a name
 * or a path can still be copied.
 */
export function paragraph(text: string, width: number, first = '', rest = ' '.repeat(stringWidth(first))): string[] {
  const room = Math.max(1, width - Math.max(stringWidth(first), stringWidth(rest)))
  const lines = wrapAnsi(asCalled(text), room).split('\n')
  return lines.map((line, index) => `${index === 0 ? first : rest}${line}`)
}

/**
 * Aligned columns, two spaces apart, within `width`. If they are too wide, the cells of the widest columns
 * are wrapped.
 * @param rows all of the same length; each line must be safe to print (visible.ts). A cell of one line may have a colour
 */
export function table(rows: readonly (readonly string[])[], width: number): string[] {
  const widest = (between: RegExp) =>
    (rows[0] ?? []).map((_, column) =>
      rows
        .flatMap((row) => asCalled(row[column] ?? '').split(between))
        .reduce((most, part) => Math.max(most, stringWidth(part)), 1),
    )
  const words = widest(/[ \n]/).map((columns) => Math.min(columns, 40))
  const widths = narrow(widest(/\n/), words, width)
  return rows.flatMap((row) => {
    const wrapped = widths.map((columns, at) => wrap(row[at] ?? '', columns))
    return Array.from({ length: Math.max(...wrapped.map((lines) => lines.length)) }, (_, line) =>
      widths
        .map((columns, at) => padded(wrapped[at]?.[line] ?? '', columns))
        .join('  ')
        .trimEnd(),
    )
  })
}

/** A table below a heading. */
export const indentedTable: typeof table = (rows, width) => table(rows, width - 2).map((line) => `  ${line}`)

/** Narrows the widest column that can be narrowed, until the row fits or no column can. */
function narrow(widths: readonly number[], least: readonly number[], width: number): number[] {
  const narrowed = [...widths]
  const tooWide = () => narrowed.reduce((sum, w) => sum + w, 0) + 2 * (narrowed.length - 1) > width
  while (tooWide()) {
    const spare = narrowed.map((w, column) => (w > (least[column] ?? 1) ? w : 0))
    const widest = Math.max(...spare)
    if (widest === 0) break
    const column = spare.indexOf(widest)
    narrowed[column] = widest - 1
  }
  return narrowed
}

/** The first rows, and how many more there are. */
export const cappedTable = (rows: readonly (readonly string[])[], most: number, width: number): string[] => [
  ...indentedTable(rows.slice(0, most), width),
  ...(rows.length > most ? [`  and ${rows.length - most} more`] : []),
]

/** Lines under a heading, after an empty line. Nothing, if there are none. */
export const section = (heading: string, lines: readonly string[]): string[] =>
  lines.length === 0 ? [] : ['', heading, ...lines]

/** The parts that have lines, with an empty line between them. */
export const spaced = (parts: readonly (readonly string[])[]): string[] =>
  parts.flatMap((part) => (part.length === 0 ? [] : ['', ...part])).slice(1)
