import { createHash, hash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'

export type Json = null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json }

export type DeepReadonly<T> = { readonly [Key in keyof T]: DeepReadonly<T[Key]> }

/**
 * Any value that JSON.parse has returned. Only its absence is wrong. zod's own schema checks every value inside, which takes longer
 * than everything else about a journal.
 */
export const parsedJson: z.ZodType<Json> = z.custom<Json>((value) => value !== undefined, 'expected a value')

/** SHA-256 of UTF-8 text or of bytes, in hex. */
export function sha256(content: string | Uint8Array): string {
  return hash('sha256', content)
}

/** SHA-256 of a value's JSON with sorted keys: equal values have equal digests. */
export function digestOf(value: unknown): string {
  const digest = createHash('sha256')
  for (const part of sortedJson(value, 2)) digest.update(part)
  return digest.digest('hex')
}

/** The text in parts, because facts of a thousand nodes have a hundred megabytes. Maps are taken apart down to `levels`. */
function* sortedJson(value: unknown, levels: number): Generator<string> {
  if (levels === 0 || !isObject(value)) return yield JSON.stringify(sorted(value))
  let separator = '{'
  for (const key of Object.keys(value).sort()) {
    if (value[key] === undefined) continue
    yield `${separator}${JSON.stringify(key)}:`
    yield* sortedJson(value[key], levels - 1)
    separator = ','
  }
  yield separator === '{' ? '{}' : '}'
}

function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted)
  if (!isObject(value)) return value
  const keys = Object.keys(value).sort()
  return Object.fromEntries(keys.map((key) => [key, sorted(value[key])]))
}

/** A place where two JSON values differ. `undefined`: nothing is there. */
export interface Difference {
  /** `$.rules[3].chain` */
  path: string
  before: Json | undefined
  now: Json | undefined
}

/** Where two values differ, down to the deepest path they share. Empty when they are equal. */
export function differences(before: Json | undefined, now: Json | undefined, path = '$'): Difference[] {
  if (isDeepStrictEqual(before, now)) return []
  if (isArray(before) && isArray(now)) {
    const length = Math.max(before.length, now.length)
    return Array.from({ length }, (_, index) => differences(before[index], now[index], `${path}[${index}]`)).flat()
  }
  if (isObject(before) && isObject(now)) {
    const keys = new Set([...Object.keys(before), ...Object.keys(now)])
    return [...keys].flatMap((key) => differences(before[key], now[key], `${path}${member(key)}`))
  }
  return [{ path, before, now }]
}

/** One side of a difference, for a message. */
export function shortJson(value: Json | undefined): string {
  const text = value === undefined ? 'nothing' : JSON.stringify(value)
  return text.length > 80 ? `${text.slice(0, 79)}…` : text
}

function member(key: string): string {
  return /^[A-Za-z_][\w-]*$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`
}

function isArray(value: Json | undefined): value is readonly Json[] {
  return Array.isArray(value)
}

function isObject(value: unknown): value is { readonly [key: string]: Json } {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}
