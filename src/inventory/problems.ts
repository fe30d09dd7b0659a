import { type Document, isCollection, isMap, isScalar, type LineCounter, stringify } from 'yaml'
import type { z } from 'zod'
import { shorten } from '../base/files/yaml.ts'

export type Path = readonly (string | number)[]

/** A mistake in the inventory. `key: true` points at the key itself, not at its value. */
export interface Problem {
  path: Path
  text: string
  key?: boolean
}

/** A value in one line of YAML: `{repo: https://helm.cilium.io}`. */
export const inYaml = (value: unknown): string =>
  stringify(value, { collectionStyle: 'flow', flowCollectionPadding: false, lineWidth: 0 }).trim()

/** `nodes[1].ssh.port`. Keys that are not plain words are quoted. */
export function pathName(path: Path): string {
  return path
    .map((part, index) => {
      if (typeof part === 'number') return `[${part}]`
      return `${index === 0 ? '' : '.'}${shorten(/^[\w-]+$/.test(part) ? part : JSON.stringify(part))}`
    })
    .join('')
}

/** Offset of a path's key or value in the text. When it is missing: of the nearest part around it. */
export function offsetOf(document: Document, path: Path, wantKey: boolean): number {
  for (let length = path.length; length > 0; length--) {
    const parent: unknown = length === 1 ? document.contents : document.getIn(path.slice(0, length - 1), true)
    const part = path[length - 1]
    if (isMap(parent)) {
      const pair = parent.items.find((item) => isScalar(item.key) && String(item.key.value) === String(part))
      if (isScalar(pair?.key) && (wantKey || length < path.length || !hasRange(pair.value)))
        return pair.key.range?.[0] ?? 0
      if (hasRange(pair?.value)) return pair.value.range[0]
    } else if (isCollection(parent)) {
      const item: unknown = parent.get(part, true)
      if (hasRange(item)) return item.range[0]
    }
  }
  return 0
}

function hasRange(value: unknown): value is { range: [number, number, number] } {
  return typeof value === 'object' && value !== null && 'range' in value && Array.isArray(value.range)
}

/** Finding a key's place takes a look at all keys beside it. */
const mostProblems = 1000

/** `file:line:column key: text`, in the order of the file. */
export function describe(file: string, lines: LineCounter, document: Document, problems: readonly Problem[]): string[] {
  return problems
    .slice(0, mostProblems)
    .map((problem) => ({ problem, offset: offsetOf(document, problem.path, problem.key === true) }))
    .sort((a, b) => a.offset - b.offset)
    .map(({ problem, offset }) => {
      const { line, col } = lines.linePos(offset)
      const name = pathName(problem.path)
      return `${file}:${Math.max(line, 1)}:${Math.max(col, 1)} ${name === '' ? '' : `${name}: `}${problem.text}`
    })
}

/** The value at a path, or undefined. */
export function valueAt(value: unknown, path: Path): unknown {
  return path.reduce<unknown>(
    (current, part) => (typeof current === 'object' && current !== null ? Reflect.get(current, part) : undefined),
    value,
  )
}

/** The value in a few words. */
function found(value: unknown): string {
  if (value === undefined) return 'missing'
  if (value === null) return 'empty'
  if (Array.isArray(value)) return `found a list of ${value.length}`
  if (typeof value === 'object') return 'found a map'
  const shown = JSON.stringify(value)
  return `found ${typeof value === 'string' ? '' : `the ${typeof value} `}${shorten(shown)}`
}

const typeNames: Readonly<Record<string, string>> = {
  string: 'text',
  number: 'a number',
  int: 'an integer',
  boolean: 'true or false',
  array: 'a list',
  object: 'a map (key: value)',
  record: 'a map (key: value)',
}

/** @param example a correct value for this key, when the schema has one */
function expected(issue: z.core.$ZodIssue, value: unknown, example: unknown): string {
  const such = example === undefined ? '' : `, such as ${inYaml(example)}`
  switch (issue.code) {
    case 'invalid_type': {
      const needsQuotes = issue.expected === 'string' && (typeof value === 'number' || typeof value === 'boolean')
      if (needsQuotes) return `text in quotes${example === undefined ? '' : `, such as ${JSON.stringify(example)}`}`
      return `${typeNames[issue.expected] ?? issue.expected}${such}`
    }
    case 'invalid_value':
      return issue.values.map((allowed) => JSON.stringify(allowed)).join(' or ')
    case 'too_small':
      if (issue.origin === 'string') return `text${such}`
      return issue.origin === 'array' ? `at least ${issue.minimum} in the list` : `at least ${issue.minimum}`
    case 'too_big':
      return issue.origin === 'string' ? `at most ${issue.maximum} characters` : `at most ${issue.maximum}`
    case 'invalid_format':
      return `${issue.format === 'url' ? 'a URL, https://...' : issue.message}${such}`
    default:
      return `${issue.message}${such}`
  }
}

/** The parts of a JSON Schema that are used here. */
export interface KeySchema {
  properties?: Record<string, KeySchema>
  items?: KeySchema
  examples?: readonly unknown[]
}

const schemaAt = (schema: KeySchema, path: Path): KeySchema | undefined =>
  path.reduce<KeySchema | undefined>(
    (current, part) => (typeof part === 'number' ? current?.items : current?.properties?.[part]),
    schema,
  )

/** Zod's issues as problems. `schema` is the inventory's JSON Schema: it has the known keys and the examples. */
export function fromIssues(issues: readonly z.core.$ZodIssue[], value: unknown, schema: KeySchema): Problem[] {
  return issues.slice(0, mostProblems).flatMap((issue): Problem[] => {
    const path = issue.path.map((part) => (typeof part === 'symbol' ? String(part) : part))
    const here = schemaAt(schema, path)
    if (issue.code === 'unrecognized_keys') {
      const known = Object.keys(here?.properties ?? {})
      return issue.keys.slice(0, mostProblems).map((key) => {
        const meant = suggest(shorten(key), known)
        const hint = meant === null ? `Known keys: ${known.join(', ')}` : `Did you mean "${meant}"?`
        return { path: [...path, key], key: true, text: `unknown key. ${hint}` }
      })
    }
    const at = valueAt(value, path)
    return [{ path, text: `${found(at)}; expected ${expected(issue, at, here?.examples?.[0])}` }]
  })
}

/** The number of edits that turn one word into the other: insert, delete, replace, swap neighbours. */
export function editDistance(from: string, to: string): number {
  let beforeLast: number[] = []
  let last = Array.from({ length: to.length + 1 }, (_, column) => column)
  for (let i = 1; i <= from.length; i++) {
    const row = [i]
    for (let j = 1; j <= to.length; j++) {
      const same = from[i - 1] === to[j - 1]
      let cost = Math.min((last[j] ?? 0) + 1, (row[j - 1] ?? 0) + 1, (last[j - 1] ?? 0) + (same ? 0 : 1))
      if (i > 1 && j > 1 && from[i - 1] === to[j - 2] && from[i - 2] === to[j - 1]) {
        cost = Math.min(cost, (beforeLast[j - 2] ?? 0) + 1)
      }
      row.push(cost)
    }
    beforeLast = last
    last = row
  }
  return last[to.length] ?? 0
}

/** `enableIPv4Masquerade` has `enable`, `ipv4` and `masquerade`. */
export const wordsOfKey = (key: string): string[] =>
  (key.match(/IPv\d|[A-Z]{2,}s?(?![a-z])\d*|[A-Z]?[a-z\d]+|[A-Z]\d*/g) ?? []).map((word) => word.toLowerCase())

/**
 * The known key that this one is a misspelling of: it differs only in case and dashes, or by one slip in one word. A key with
 * another word means something else, however alike it looks. null: there is none, or there are several.
 */
export function suggest(key: string, known: readonly string[]): string | null {
  const plain = (text: string) => text.toLowerCase().replaceAll(/[-_]/g, '')
  const digitsOf = (text: string) => text.replaceAll(/\D/g, '')
  const vocabulary = new Set(known.flatMap(wordsOfKey))
  const isSlipOf = (other: string): boolean => {
    const strange = wordsOfKey(key).filter((word) => !wordsOfKey(other).includes(word))
    return (
      editDistance(plain(key), plain(other)) === 1 &&
      digitsOf(key) === digitsOf(other) &&
      // `ip` is no slip for `id`, and neither is `node` for `mode` if a key has each.
      strange.every((word) => word.length > 2 && (!vocabulary.has(word) || plain(other).includes(`${word}s`)))
    )
  }
  const [found = []] = [known.filter((other) => plain(other) === plain(key)), known.filter(isSlipOf)].filter(
    ({ length }) => length > 0,
  )
  return found.length === 1 ? (found[0] ?? null) : null
}
