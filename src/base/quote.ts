import { InputError } from './errors.ts'

/**
 * One argument, quoted for a POSIX shell. In single quotes, because dash does not know `$'...'`.
 * @throws InputError for a NUL byte, which no argument can hold, and for bytes that are not UTF-8, which ssh cannot send
 */
export function quote(argument: string): string {
  const shown = JSON.stringify(argument.slice(0, 80))
  if (!argument.isWellFormed()) throw new InputError(`an argument has bytes that are not UTF-8: ${shown}`)
  if (argument.includes('\0')) throw new InputError(`an argument has a NUL byte: ${shown}`)
  return `'${argument.replaceAll("'", `'\\''`)}'`
}

/** Arguments as one line for a shell. */
export const commandLine = (argv: readonly string[]): string => argv.map(quote).join(' ')

const needsNoQuotes = /^[A-Za-z0-9_@%+:,./-]+$/

/** A command line for people to read, with quotes only where they are needed. */
export const readableCommand = (argv: readonly string[]): string =>
  argv.map((word) => (needsNoQuotes.test(word) ? word : quote(word.replaceAll('\0', '\\0')))).join(' ')
