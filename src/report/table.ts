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
      (text: string) => (colour ? styleText(style, text, { validateStream: false }) : text),
    ]),
  ) as Colours

/** Plain text of one or more lines. Its style is applied after the layout, because colour codes have no width. */
export interface Cell {
  text: string
  style?: (text: string) => string
}

/** Text in at most `width` columns. A longer one ends with an ellipsis. */
export const shorten = (text: string, width: number): string =>
  stringWidth(text) <= width ? text : `${sliceAnsi(text, 0, Math.max(0, width - 1)).trimEnd()}…`

/** `1 check`, `2 checks` */
export const counted = (count: number, thing: string): string => `${count} ${thing}${count === 1 ? '' : 's'}`

export const firstSentence = (text: string): string => text.replace(/\. \p{Lu}.*/su, '')

/** Text with spaces after it, to fill `width` columns. */
export const padded = (text: string, width: number): string => text + ' '.repeat(Math.max(0, width - stringWidth(text)))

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
 * @param rows all of the same length; each line must be safe to print (visible.ts)
 */
export function table(rows: readonly (readonly (Cell | string)[])[], width: number): string[] {
  const cells = rows.map((row) =>
    row.map((cell): Cell => {
      const { text, ...style } = typeof cell === 'string' ? { text: cell } : cell
      return { text: asCalled(text), ...style }
    }),
  )
  const longest = (parts: string[]) => Math.max(...parts.map((part) => stringWidth(part)))
  const widths = narrow(
    columnWidths(cells, (text) => longest(text.split('\n'))),
    columnWidths(cells, (text) => Math.min(longest(text.split(/[ \n]/)), 40)),
    width,
  )
  return cells.flatMap((row) => {
    const wrapped = row.map((cell, column) => wrap(cell.text, widths[column] ?? 1))
    const height = Math.max(...wrapped.map((lines) => lines.length))
    return Array.from({ length: height }, (_, lineIndex) =>
      row
        .map((cell, column) => {
          const text = wrapped[column]?.[lineIndex] ?? ''
          const padding = padded(text, widths[column] ?? 0).slice(text.length)
          return `${text !== '' && cell.style ? cell.style(text) : text}${padding}`
        })
        .join('  ')
        .trimEnd(),
    )
  })
}

/** A table below a heading. */
export const indentedTable: typeof table = (rows, width) => table(rows, width - 2).map((line) => `  ${line}`)

function columnWidths(rows: readonly (readonly Cell[])[], widthOf: (text: string) => number): number[] {
  const widths: number[] = []
  for (const row of rows) {
    for (const [column, cell] of row.entries()) widths[column] = Math.max(widths[column] ?? 1, widthOf(cell.text))
  }
  return widths
}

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
