import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { maskKnownPatterns } from '../access/ssh/secrets.ts'
import { type ErrorCode, type ErrorContext, exitCodes, MigrateError, messageOf } from '../base/errors.ts'
import { printedJson, visible, visibleLines } from '../base/visible.ts'

/** What is printed of an error, and the exit code. */
export interface Failure extends ErrorContext {
  exitCode: number
  code?: ErrorCode
  message: string
}

/** Any error as a user may see it. An unexpected one is a bug: its stack trace goes to a file, never to the screen. */
export function failureOf(error: unknown): Failure {
  if (error instanceof MigrateError) {
    const { exitCode, code, message, context } = error
    return { exitCode, ...(code && { code }), message: bounded(maskKnownPatterns(message)), ...context }
  }
  const message = messageOf(error)
  return {
    exitCode: exitCodes.failed,
    message: `${bounded(maskKnownPatterns(message))} (this is a bug in migrate, not in your cluster)`,
    next: `Report it with ${writeStack(error)}. To see whether a run can continue: migrate status`,
  }
}

/** One or two screens. A message may quote a key of an input, and that key may be very long. */
const maxChars = 8_000

function bounded(text: string): string {
  return text.length > maxChars ? `${text.slice(0, maxChars)}... (${text.length} characters in total)` : text
}

function writeStack(error: unknown): string {
  const text = error instanceof Error ? (error.stack ?? error.message) : String(error)
  try {
    const file = join(mkdtempSync(join(tmpdir(), 'migrate-bug-')), 'stack.txt')
    writeFileSync(file, `${maskKnownPatterns(text)}\n`, { mode: 0o600 })
    return `the file ${file}`
  } catch (cause) {
    return `the command that you ran (the stack trace could not be saved: ${messageOf(cause)})`
  }
}

const lastTexts = new WeakMap<object, string>()

/** Has this text printed below the error. @returns the error */
export function printLast<Thrown>(error: Thrown, text: string): Thrown {
  if (error instanceof Error) lastTexts.set(error, text)
  return error
}

export const lastTextOf = (error: unknown): string => lastTexts.get(Object(error)) ?? ''

/** For people, on stderr: what went wrong, where, and what to do next. */
export function failureText(failure: Failure): string {
  // Stopping on request is not an error.
  const lines = [`${failure.exitCode === exitCodes.stopped ? '' : 'error: '}${visibleLines(failure.message)}`]
  for (const [name, text] of [
    ['node', failure.host],
    ['step', failure.step],
    ['command', failure.command],
    ['next', failure.next],
  ] as const) {
    if (text !== undefined && text !== '') lines.push(`  ${name}: ${visible(text)}`)
  }
  return `${lines.join('\n')}\n`
}

/** For programs: the last line of `--json`. */
export function failureJson(failure: Failure): string {
  return printedJson({ kind: 'error', ...failure })
}
