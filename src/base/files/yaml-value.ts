import { isAlias, isMap, isNode, isPair, isScalar, isSeq, type Pair } from 'yaml'
import { helmScalar } from './helm-scalar.ts'
import { limits, refusePast } from './limits.ts'

export interface Reading {
  /** Read words, keys and merges as helm does. Else as YAML 1.2 does. */
  asHelm: boolean
  /** Names the place of an offset in the text. */
  where(offset: number): string
  /** Gets each mistake. The value is of no use after one. */
  wrong(offset: number, text: string): void
  /** Gets each key that its map has already. The last one wins. */
  twice?(offset: number, key: string): void
}

export type Members = Record<string, unknown>
export const isMembers = (value: unknown): value is Members =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
const offsetOf = (node: unknown): number => (isNode(node) ? (node.range?.[0] ?? 0) : 0)
const isMerge = ({ key }: Pair): boolean => isScalar(key) && key.type === 'PLAIN' && key.source === '<<'

/** A value, and how large it is with its aliases written out. */
interface Sized {
  value: unknown
  values: number
  characters: number
  levels: number
}

/**
 * The value of a parsed document's contents. The parser's own `toJS` and its search for repeated keys take quadratic time, and
 * it limits how often an anchor is used, not how much comes of it.
 * @throws InputError past a limit
 */
export function yamlValue(contents: unknown, { asHelm, where, wrong, twice }: Reading): unknown {
  const anchors = new Map<string, Sized>()
  let [values, characters, deepest] = [0, 0, 0]

  function read(node: unknown, level: number): unknown {
    const before = { values, characters, deepest }
    deepest = level
    const value = isAlias(node) ? aliased(node.source, offsetOf(node), level) : written(node, level)
    if (isNode(node) && !isAlias(node) && node.anchor !== undefined) {
      const size = { values: values - before.values, characters: characters - before.characters }
      anchors.set(node.anchor, { value, ...size, levels: deepest - level })
    }
    deepest = Math.max(deepest, before.deepest)
    return value
  }

  function aliased(name: string, offset: number, level: number): unknown {
    const found = anchors.get(name)
    if (found === undefined) return wrong(offset, 'this alias has no anchor (&name) that ends before it')
    values += found.values
    characters += found.characters
    deepest = level + found.levels
    refusePast(limits.yamlValues, values, where(offset))
    refusePast(limits.yamlCharacters, characters, where(offset))
    refusePast(limits.levels, deepest, where(offset))
    return found.value
  }

  function written(node: unknown, level: number): unknown {
    values++
    if (isScalar(node)) {
      characters += node.source?.length ?? 0
      if (!asHelm) return node.value
      if (node.value instanceof Uint8Array) return Buffer.from(node.value).toString()
      if (node.value instanceof Date) return node.source
      const isWord = node.type === 'PLAIN' && (node.tag === undefined || /:(int|float|bool)$/.test(node.tag))
      return isWord ? helmScalar(node.source ?? '') : node.value
    }
    if (!isSeq(node) && !isMap(node) && !isPair(node)) return null
    deepest = level + 1
    if (deepest > limits.levels.most) refusePast(limits.levels, deepest, where(offsetOf(node)))
    if (isSeq(node)) return node.items.map((item) => read(item, level + 1))
    return membersOf(isMap(node) ? node.items : [node], level + 1)
  }

  function membersOf(pairs: readonly Pair[], level: number): Members {
    const members = new Map<string, unknown>()
    const own = new Set<string>()
    for (const pair of pairs) {
      if (isMerge(pair)) {
        const sources = [read(pair.value, level - 1)].flat()
        if (!sources.every(isMembers)) wrong(offsetOf(pair.key), '<< takes a map, or a list of maps')
        // Of the sources, the first wins. For helm they also win over the keys above them.
        const maps = sources.filter(isMembers)
        for (const [key, value] of (asHelm ? maps.toReversed() : maps).flatMap((map) => Object.entries(map)))
          if (asHelm || !members.has(key)) members.set(key, value)
        continue
      }
      const name = read(pair.key, level)
      if (typeof name === 'object' && name !== null) wrong(offsetOf(pair.key), 'a list or a map cannot be a key')
      const key =
        !asHelm && isScalar(pair.key)
          ? (pair.key.source ?? '')
          : isMembers(name) || Array.isArray(name)
            ? ''
            : String(name)
      if (own.has(key)) twice?.(offsetOf(pair.key), key)
      own.add(key)
      members.set(key, read(pair.value, level))
    }
    return Object.fromEntries(members)
  }

  return read(contents, 0)
}
