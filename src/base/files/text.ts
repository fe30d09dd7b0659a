import { InputError } from '../errors.ts'

/** By the byte order mark. Without one, by the zero that UTF-16 puts beside a Latin letter. */
export function encodingOf([first, second]: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le'
  if ((first === 0xfe && second === 0xff) || (first === 0 && second !== 0)) return 'utf-16be'
  return 'utf-8'
}

/** The line of an offset, from 1. */
export function lineAt(text: string, offset: number): number {
  let line = 1
  for (let at = text.indexOf('\n'); at !== -1 && at < offset; at = text.indexOf('\n', at + 1)) line++
  return line
}

/** Windows ends lines with CR LF, and a file that was converted twice with CR CR LF. */
const withLineFeeds = (text: string): string => text.replace(/\r{1,2}\n|\r/g, '\n')

/**
 * A file's text, however an editor or PowerShell saved it: without a byte order mark, with `\n` at the end of lines.
 * @throws InputError with the first line that is neither UTF-8 nor UTF-16
 */
export function textOf(bytes: Uint8Array, file: string): string {
  const encoding = encodingOf(bytes)
  try {
    // The decoder drops one mark. A tool that did not know of the first may have added another.
    return withLineFeeds(new TextDecoder(encoding, { fatal: true }).decode(bytes)).replace(/^\ufeff+/, '')
  } catch {
    const text = withLineFeeds(new TextDecoder(encoding).decode(bytes))
    throw new InputError(`${file}:${lineAt(text, text.indexOf('\ufffd'))} the line is not UTF-8 text`, {
      next: `Save ${file} as UTF-8`,
    })
  }
}
