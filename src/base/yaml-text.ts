import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { Document, isCollection, isMap, isScalar, type Node, parseDocument, type Tags, visit, type YAMLMap } from 'yaml'
import { helmScalar } from './files/helm-scalar.ts'
import { isMembers, type Members, yamlValue } from './files/yaml-value.ts'

/**
 * For kubectl, helm and K3s, some of these end a line: what the `yaml` package takes for a comment or a text can be keys for them.
 * They refuse the others.
 */
const unlikeYaml11 = /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g
const isLikeYaml11 = (text: string): boolean => text.search(unlikeYaml11) < 0

/** YAML for kubectl, helm and K3s. They read version 1.1, where `yes`, `on` and `1:20` are texts only in quotes. */
export function yamlText(value: unknown): string {
  const document = new Document(value, { compat: 'yaml-1.1', aliasDuplicateObjects: false })
  visit(document, {
    Scalar(_key, scalar) {
      const { value: word } = scalar
      if (typeof word === 'string' && (word === '<<' || helmScalar(word) !== word)) scalar.type = 'QUOTE_DOUBLE'
    },
  })
  const text = document.toString({ lineWidth: 0 })
  if (isLikeYaml11(text)) return text
  // JSON is YAML too, and its texts can be written without these characters.
  const escaped = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  return `${JSON.stringify(value, null, 2).replace(unlikeYaml11, escaped)}\n`
}

/**
 * Keeps the last results of a pure function of a YAML text. Each look at the cluster brings the same values of Cilium's chart, and
 * parsing them takes longer than the rest of it. Every caller gets a copy of its own.
 * @param read may name `file` only in errors, which are not kept
 */
export function memoized<Result>(
  read: (text: string, file: string) => Result,
): (text: string, file?: string) => Result {
  const results = new LRUCache<string, [Result], { file: string }>({
    // A fleet's worker has the inventories of a whole wave in use.
    max: 1000,
    maxSize: 3_200_000,
    maxEntrySize: 100_000,
    sizeCalculation: (_result, text) => text.length + 1,
    memoMethod: (text, _stale, { context }) => [read(text, context.file)],
  })
  return (text, file = '') => {
    // A text that was cut out of a long answer would keep all of that in memory.
    const [result] = results.get(text) ?? results.memo(structuredClone(text), { context: { file } })
    return typeof result === 'object' ? structuredClone(result) : result
  }
}

function asHelmReads(contents: unknown): unknown {
  const wrong = (_offset: number, text: string) => {
    throw new SyntaxError(text)
  }
  return yamlValue(contents, { asHelm: true, where: () => 'the YAML text', wrong })
}

/**
 * A chart's values, as helm reads them.
 * @throws YAMLError, which quotes the text; another error for aliases that are wrong or too large
 */
export const parseYaml = memoized((text): ReturnType<Document['toJS']> => {
  const { errors, contents } = parseDocument(text, { uniqueKeys: false })
  if (errors[0] !== undefined) throw errors[0]
  return asHelmReads(contents)
})

/** Numbers stay as they are written: the `yaml` package would write 0644 as 644. */
const numbersAsWritten = (tags: Tags): Tags =>
  tags.map((tag) =>
    typeof tag === 'object' && tag.collection === undefined && /:(int|float)$/.test(tag.tag)
      ? { ...tag, stringify: (item, ...rest) => item.source ?? tag.stringify?.(item, ...rest) ?? String(item.value) }
      : tag,
  )

/** Changes what differs, and nothing else. */
function edit(map: YAMLMap<unknown, Node | null>, wanted: Members): void {
  // Of a key that stands twice, the last counts.
  const pairs = new Map(map.items.map((one) => [String(asHelmReads(one.key)), one]))
  map.items = [...pairs].flatMap(([key, pair]) => (Object.hasOwn(wanted, key) ? [pair] : []))
  for (const [key, after] of Object.entries(wanted)) {
    const pair = pairs.get(key)
    if (pair !== undefined && isDeepStrictEqual(asHelmReads(pair.value), after)) continue
    if (pair !== undefined && isMap<unknown, Node | null>(pair.value) && isMembers(after)) {
      edit(pair.value, after)
      continue
    }
    // With its key, which may need quotes too.
    const { contents } = parseDocument<YAMLMap<unknown, Node>>(yamlText({ [key]: after }))
    const [written] = contents?.items ?? []
    if (pair === undefined) map.items.push(...(written === undefined ? [] : [written]))
    else {
      const comment = pair.value?.comment
      pair.value = written?.value ?? null
      if (pair.value !== null && comment) pair.value.comment = comment
    }
  }
}

/**
 * The text, changed so that it says `wanted`. Keeps order, comments and the way of writing where nothing changes.
 */
export function rewritten(text: string, wanted: Members): string {
  const document = parseDocument(text, { customTags: numbersAsWritten, uniqueKeys: false })
  if (document.errors.length > 0 || !isMap<unknown, Node | null>(document.contents)) return yamlText(wanted)
  // Refuses too many aliases.
  document.toJS()
  visit(document, {
    Alias: (_key, alias) => {
      const copy = alias.resolve(document)?.clone()
      if (isScalar(copy) || isCollection(copy)) delete copy.anchor
      return copy as Node | undefined
    },
  })
  edit(document.contents, wanted)
  const result = document.toString({ lineWidth: 0 })
  return isLikeYaml11(result) && isDeepStrictEqual(parseYaml(result), wanted) ? result : yamlText(wanted)
}

/** Compares what the values say, not how they are written: helm stores them as JSON. */
export const sameValues = (a: string, b: string): boolean => a === b || isDeepStrictEqual(parseYaml(a), parseYaml(b))
