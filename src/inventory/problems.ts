import { type Document, isCollection, isMap, isScalar, stringify } from 'yaml'
import { z } from 'zod'
import { mistakes, shorten, type YamlFile } from '../base/files/yaml.ts'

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

/** One error with a line for each problem, in the order of the file: `file:line:column key: text`. */
export function problemsError({ file, lines, document }: YamlFile, problems: readonly Problem[], next: string) {
  const described = problems
    .slice(0, mostProblems)
    .map((problem) => ({ problem, offset: offsetOf(document, problem.path, problem.key === true) }))
    .sort((a, b) => a.offset - b.offset)
    .map(({ problem, offset }) => {
      const { line, col } = lines.linePos(offset)
      const name = pathName(problem.path)
      return `${file}:${Math.max(line, 1)}:${Math.max(col, 1)} ${name === '' ? '' : `${name}: `}${problem.text}`
    })
  return mistakes(described, next)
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

/** The schema as JSON Schema, which has the known keys and the examples. */
export const keysOf = (schema: z.ZodType) => z.toJSONSchema(schema, { io: 'input' }) as KeySchema

/** The value of a file, by its schema. @throws InputError with the place and the key of each mistake */
export function checkedBy<T>(schema: z.ZodType<T>, yaml: YamlFile, next: string, value = yaml.value): T {
  const { data, error } = schema.safeParse(value)
  if (error === undefined) return data
  throw problemsError(yaml, fromIssues(error.issues, value, keysOf(schema)), next)
}

function fromIssues(issues: readonly z.core.$ZodIssue[], value: unknown, schema: KeySchema): Problem[] {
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

/** Whether exactly one slip turns one word into the other: a letter more, less or other, or neighbours swapped. */
export function isOneSlip(a: string, b: string): boolean {
  let at = 0
  while (at < a.length && a[at] === b[at]) at++
  const sameAfter = (inA: number, inB: number) => a.slice(at + inA) === b.slice(at + inB)
  const isSwap = a[at] === b[at + 1] && a[at + 1] === b[at] && sameAfter(2, 2)
  return a !== b && (sameAfter(1, 1) || sameAfter(1, 0) || sameAfter(0, 1) || isSwap)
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
      isOneSlip(plain(key), plain(other)) &&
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
