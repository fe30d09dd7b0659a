import { z } from 'zod'
import { compiled } from './compiled.ts'

/** Our files are nested far less; deeper values could overflow the stack of code that walks them. */
export const maxLevels = 100

/** Whether lists and maps are nested more than `levels` deep. Also ends for values that contain themselves. */
export function isNestedDeeper(value: unknown, levels = maxLevels): boolean {
  if (typeof value !== 'object' || value === null) return false
  return levels === 0 || Object.values(value).some((inner) => isNestedDeeper(inner, levels - 1))
}

/**
 * JSON.parse for files that anyone may have written.
 * @throws SyntaxError, also when the value is nested too deeply
 */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text)
  if (isNestedDeeper(value)) throw new SyntaxError(`it is nested more than ${maxLevels} levels deep`)
  return value
}

/**
 * More than this in one answer is refused. In memory, a value takes up to a hundred times its bytes: 30 MB of `{},{},{}` fill
 * a gigabyte. 20,000 firewall rules, or 500 pods, have less than a quarter of it.
 */
export const mostValues = 2_000_000

/** 1 for each byte that separates values. A table, because every byte of every answer is looked up. */
const separators = Uint8Array.from({ length: 256 }, (_, byte) => Number('\0\n {[,'.includes(String.fromCharCode(byte))))

/** About how many values a parser would make of these bytes: words, lines, fields, and lists and maps of JSON. */
export function countValues(bytes: Uint8Array): number {
  let count = 0
  let last = 0
  // By index: an iterator takes several times as long.
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] ?? 0
    // Spaces that indent are one.
    if (separators[byte] === 1 && (byte !== 0x20 || last !== 0x20)) count++
    last = byte
  }
  return count
}

/** For `safeParse`: zod ends a list at its first wrong item. Its types do not name the option, so a test holds it. */
export const untilFirstIssue = { abortEarly: true } as z.core.ParseContext<z.core.$ZodIssue>

/** A list that is read up to its first wrong item. zod itself describes each of a million wrong ones. */
export const listOf = <T extends z.ZodType>(item: T) =>
  z.array(z.unknown()).transform((items, context) => {
    const list: z.output<T>[] = []
    for (const [at, one] of items.entries()) {
      const { data, error } = compiled(item).safeParse(one)
      const issue = error?.issues[0]
      if (issue !== undefined) {
        context.issues.push({ code: 'custom', message: issue.message, path: [at, ...issue.path], input: one })
        return z.NEVER
      }
      list.push(data as z.output<T>)
    }
    return list
  })
