/** Writes values into a YAML text that a person keeps. Every other line stays as it is, so that a diff shows only these. */
import { isDeepStrictEqual } from 'node:util'
import { isCollection, isMap, isNode, isPair, isScalar, isSeq, type Pair, parseAllDocuments, parseDocument } from 'yaml'
import { isMembers } from './files/yaml-value.ts'
import { yamlText } from './yaml-text.ts'

type Path = readonly (string | number)[]

export interface Entry {
  path: Path
  value: unknown
  /** One line, which stands above the key. */
  comment?: string
}

/** One document of a text. */
interface Place {
  index: number
  /** What it says. */
  value: unknown
}

const valueIn = (tree: unknown, path: Path): unknown => path.reduce((value, key) => Object(value)[key], tree)

/** A copy of `tree`. What is no map on the way becomes one. */
export function withValueIn(tree: unknown, [key, ...below]: Path, value: unknown): unknown {
  if (key === undefined) return value
  if (Array.isArray(tree) && typeof key === 'number') return tree.with(key, withValueIn(tree[key], below, value))
  const members = isMembers(tree) ? tree : {}
  return { ...members, [key]: withValueIn(members[key], below, value) }
}

/** Of a key that stands twice, the last counts. */
const pairOf = (map: unknown, key: unknown): Pair | undefined =>
  isMap(map) ? map.items.findLast((pair) => isScalar(pair.key) && String(pair.key.value) === key) : undefined
const childOf = (node: unknown, key: string | number): unknown =>
  isSeq(node) ? node.items[Number(key)] : pairOf(node, key)?.value
const isBlock = (node: unknown): boolean => isCollection(node) && !node.flow

const startOf = (node: unknown): number => (isPair(node) ? startOf(node.key) : (isNode(node) && node.range?.[0]) || 0)

/** Without the comments that follow it. */
function endOf(node: unknown): number {
  if (isPair(node)) return Math.max(endOf(node.key), endOf(node.value))
  if (isCollection(node) && !node.flow) return endOf(node.items.at(-1))
  return (isNode(node) && node.range?.[1]) || 0
}

const columnOf = (text: string, offset: number): number => offset - (text.slice(0, offset).lastIndexOf('\n') + 1)
/** After the line's end. A block of text ends there already. */
const afterLine = (text: string, offset: number): number => text.indexOf('\n', offset - 1) + 1
/** All lines but the first. */
const indented = (lines: string, column: number): string => lines.replace(/\n(?=.)/g, `\n${' '.repeat(column)}`)

/** With the comment above the key at `path`. */
function written(tree: unknown, { path, comment }: Omit<Entry, 'value'>): string {
  const document = parseDocument(yamlText(tree))
  const { key } = pairOf(path.slice(0, -1).reduce(childOf, document.contents), path.at(-1)) ?? {}
  if (isNode(key) && comment !== undefined) key.commentBefore = ` ${comment}`
  return document.toString({ lineWidth: 0 })
}

/** A comment at the end of what is replaced goes above the new lines. */
function replaced(text: string, node: unknown, lines: string): string {
  const [start, end] = [startOf(node), afterLine(text, endOf(node))]
  const comment = /#.*\n/.exec(text.slice(endOf(node), end))?.[0] ?? ''
  return text.slice(0, start) + indented(comment + lines, columnOf(text, start)) + text.slice(end)
}

/** After the comments that are indented further: they belong to the last item. */
function appended(text: string, collection: unknown, lines: string): string {
  const column = columnOf(text, startOf(isMap(collection) ? collection.items[0] : collection))
  const end = afterLine(text, endOf(collection))
  const at = end + (new RegExp(`^( {${column + 1},}#.*\n)*`).exec(text.slice(end))?.[0].length ?? 0)
  return `${text.slice(0, at)}${' '.repeat(column)}${indented(lines, column)}${text.slice(at)}`
}

function withEntry(text: string, { index, value: whole }: Place, entry: Entry): string {
  const { path, value, comment } = entry
  const after = withValueIn(whole, path, value)
  let node: unknown = parseAllDocuments(text, { uniqueKeys: false })[index]?.contents
  if (!isCollection(node)) return text + written(after, entry)
  let depth = 0
  for (const key of path) {
    const child = childOf(node, key)
    if (!isBlock(node) || !(isBlock(child) || isSeq(node))) break
    const before = valueIn(whole, path.slice(0, depth + 1))
    if (depth === path.length - 1) {
      const isLonger =
        Array.isArray(before) && Array.isArray(value) && isDeepStrictEqual(value.slice(0, before.length), before)
      if (!isLonger) break
      return appended(text, child, `${comment ? `# ${comment}\n` : ''}${yamlText(value.slice(before.length))}`)
    }
    node = child
    depth++
  }
  const [here, rest] = [valueIn(after, path.slice(0, depth)), { ...entry, path: path.slice(depth) }]
  // JSON, or braces in a list, have no room for a comment.
  if (!isBlock(node)) return replaced(text, node, written(here, rest))
  const [key = ''] = rest.path
  const [pair, lines] = [pairOf(node, key), written({ [key]: Object(here)[key] }, rest)]
  return pair ? replaced(text, pair, lines) : appended(text, node, lines)
}

/** Read the result before you use it: a value that is replaced may have an anchor which other lines need. */
export function withEntries(text: string, { index, value }: Place, entries: readonly Entry[]): string {
  let [result, whole] = [text === '' || text.endsWith('\n') ? text : `${text}\n`, value]
  for (const entry of entries) {
    result = withEntry(result, { index, value: whole }, entry)
    whole = withValueIn(whole, entry.path, entry.value)
  }
  return result
}
