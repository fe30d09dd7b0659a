import { asCalled } from '../base/called.ts'

/** Plain text of one or more lines. Its style is applied after the layout, because colour codes have no width. */
export interface Cell {
  text: string
  style?: (text: string) => string
}

/** Text in at most `width` characters. A longer one ends with an ellipsis. */
export const shorten = (text: string, width: number): string =>
  text.length <= width ? text : `${text.slice(0, Math.max(0, width - 1)).trimEnd()}…`

/** Wraps text at spaces into lines of at most `width` characters. A longer word is cut. */
export function wrap(text: string, width: number): string[] {
  return asCalled(text)
    .split('\n')
    .flatMap((line) => wrapLine(line, width))
}

function wrapLine(text: string, width: number): string[] {
  const lines: string[] = []
  let line = ''
  for (const word of text.split(' ').flatMap((part) => cut(part, width))) {
    if (line !== '' && line.length + 1 + word.length > width) {
      lines.push(line)
      line = word
    } else line = line === '' ? word : `${line} ${word}`
  }
  return [...lines, line]
}

function cut(word: string, width: number): string[] {
  if (word.length <= width) return [word]
  return Array.from({ length: Math.ceil(word.length / width) }, (_, i) => word.slice(i * width, (i + 1) * width))
}

/**
 * Aligned columns, two spaces apart, within `width` characters. If they are too wide, the cells of the widest columns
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
  const longest = (parts: string[]) => Math.max(...parts.map((part) => part.length))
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
          const padding = column === row.length - 1 ? '' : ' '.repeat((widths[column] ?? 0) - text.length)
          return `${text !== '' && cell.style ? cell.style(text) : text}${padding}`
        })
        .join('  ')
        .trimEnd(),
    )
  })
}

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
