import { figures } from 'listr2'
import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { Now } from './renderer.ts'
import { coloursOf } from './table.ts'

const { dim, green, red, yellow } = coloursOf(true)

/** A longer list does not fit a terminal. */
const mostRows = 12
const foldedRows = 5

/** A target that is at work. */
interface Row {
  text: string
  sinceMs: number
  timeoutMs?: number | undefined
  message?: string
}

export const indented = (text: string, first = '  '): string => first + text.replaceAll('\n', '\n    ')

const endLine = (text: string, hasFailed: boolean): string =>
  indented(text, `  ${hasFailed ? red(figures.cross) : green(figures.tick)} `)

/** The lines of one step. If it has many targets, those that are done are only counted. */
export function stepDisplay(targets: number, now: Now) {
  const isFolded = targets > mostRows
  /** In the order in which they began. */
  const rows = new Map<string, Row>()
  const ends = { done: 0, failed: 0 }
  const counts = () => `${ends.done} of ${targets} nodes done${ends.failed === 0 ? '' : `, ${ends.failed} failed`}`

  function rowLines({ text, sinceMs, timeoutMs, message }: Row, spinner: string): string[] {
    const elapsedMs = Math.floor((now() - sinceMs) / 1000) * 1000
    const limit = timeoutMs === undefined ? '' : ` of at most ${duration(timeoutMs)}`
    const time = elapsedMs === 0 ? '' : ` (${duration(elapsedMs)}${limit})`
    return [`  ${yellow(spinner)} ${text}${time}`, ...(message === undefined ? [] : [indented(dim(message), '    ')])]
  }

  return {
    /** The targets that are at work. */
    working: (): string[] => [...rows.keys()],
    started(target: string, text: string, timeoutMs?: number): void {
      rows.set(target, { text, sinceMs: now(), timeoutMs })
    },
    /** @param remainingMs if the row's deadline has moved */
    said(target: string, message: string, remainingMs?: number): void {
      const row = rows.getOrInsert(target, { text: visible(target), sinceMs: now() })
      row.message = message
      if (remainingMs !== undefined) row.timeoutMs = now() - row.sinceMs + remainingMs
    },
    /** @returns the lines that stay on the screen */
    ended(target: string, text: string, hasFailed: boolean): string[] {
      rows.delete(target)
      ends[hasFailed ? 'failed' : 'done']++
      return isFolded && !hasFailed ? [] : [endLine(text, hasFailed)]
    },
    /** What is at work now. */
    lines: (spinner: string): string[] => [
      ...(isFolded ? [`  ${counts()}, ${rows.size} in progress`] : []),
      ...[...rows.values()].slice(0, isFolded ? foldedRows : mostRows).flatMap((row) => rowLines(row, spinner)),
    ],
    /** @param isCutShort the run has stopped, so what has not ended must not get a check mark */
    lastLines(isCutShort: boolean): string[] {
      if (isFolded) return [endLine(counts(), ends.failed > 0 || (isCutShort && ends.done < targets))]
      return isCutShort
        ? [...rows.values()].map(({ text }) => `  ${yellow(figures.warning)} ${text}: not finished`)
        : []
    },
  }
}
