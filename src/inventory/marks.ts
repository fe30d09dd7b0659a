/*
 * Plans, journals and facts have a mark in place of each Helm value that is not known to be harmless. A mark has nothing of its
 * value, and only says where to find it:
 * - `*** (yours)`: the inventory or its values file has it at that place.
 * - `*** (installed)`: only Cilium's release has it.
 * So two marks differ if the inventory asks for another value than the installed one, and every machine that has the inventory
 * makes the same marks, without a key. Where a place has several values, as in a list, a number tells them apart.
 * In a run, the installed values that it found keep their numbers. So one that somebody has set since gets another.
 */
import { FailedError } from '../base/errors.ts'
import { isMembers } from '../base/files/yaml-value.ts'
import { formerMark, isFormerMark, type Spellings } from './earlier-releases/marks.ts'
import { isHarmless, type Position } from './harmless-values.ts'

export type Leaf = string | number

export const isMark = (value: unknown): boolean =>
  typeof value === 'string' &&
  (/^(--[\w-]+=)?\*{3}( \((yours|installed)( \d+)?\))?$/.test(value) || isFormerMark(value))

/** A copy in which `replace` has replaced every text and number. It is called in the order of the keys' names. */
export function withLeaves<T>(settings: T, replace: (leaf: Leaf, position: Position) => unknown): T {
  const copy = (value: unknown, position: Position): unknown => {
    if (typeof value === 'string' || typeof value === 'number') return replace(value, position)
    const [place, holders] = [position.place, [...position.holders, value]]
    if (Array.isArray(value)) return value.map((one, at) => copy(one, { place, holders, before: value[at - 1] }))
    if (!isMembers(value)) return value
    const copied = new Map(
      Object.keys(value)
        .sort()
        .map((key) => [key, copy(value[key], { place: place === '' ? key : `${place}.${key}`, holders })]),
    )
    return Object.fromEntries(Object.keys(value).map((key) => [key, copied.get(key)]))
  }
  return copy(settings, { place: '', holders: [] }) as T
}

const isHidden = (leaf: Leaf, position: Position): boolean => !isMark(leaf) && !isHarmless(String(leaf), position)

/** The values of these settings that plans must not show. */
export function hiddenIn(settings: unknown): { place: string; leaf: Leaf }[] {
  const found: { place: string; leaf: Leaf }[] = []
  withLeaves(settings, (leaf, position) => isHidden(leaf, position) && found.push({ place: position.place, leaf }))
  return found
}

/** The number of each value at each place. */
type Numbers = Map<string, Map<Leaf, number>>

function numbered(numbers: Numbers, place: string, leaf: Leaf): number {
  const known = numbers.getOrInsertComputed(place, () => new Map())
  return known.getOrInsert(leaf, known.size + 1)
}

/** An argument keeps the name of its flag. */
function markOf(whose: 'yours' | 'installed', number: number, place: string, leaf: Leaf): string {
  const [flag = ''] = /[aA]rgs$/.test(place) ? (/^--[a-z][a-z0-9-]*=/.exec(String(leaf)) ?? []) : []
  return `${flag}*** (${whose}${number === 1 ? '' : ` ${number}`})`
}

export const installedMark = markOf('installed', 1, '', '')

export const hasInstalledMarks = (text: string): boolean => text.includes('*** (installed')

export class Marks {
  readonly #own: readonly object[]
  readonly #yours: Numbers = new Map()
  readonly #spellings: Spellings | undefined
  readonly #found: unknown

  /**
   * @param own the inventory's values and those of its values file, with their secrets
   * @param found the release's values before a run's first write, with their secrets
   */
  constructor(own: readonly object[], spellings?: Spellings, found?: unknown) {
    this.#found = found
    this.#own = own
    this.#spellings = spellings
    for (const { place, leaf } of own.flatMap(hiddenIn)) numbered(this.#yours, place, leaf)
  }

  #speller(): (leaf: Leaf, position: Position) => Leaf {
    const installed: Numbers = new Map()
    const spell = (leaf: Leaf, position: Position): Leaf => {
      const { place } = position
      const spelled = this.#spellings?.get(place)
      if (spelled?.has(formerMark(leaf))) return formerMark(leaf)
      if (spelled?.has(leaf) || !isHidden(leaf, position)) return leaf
      const number = this.#yours.get(place)?.get(leaf)
      return number === undefined
        ? markOf('installed', numbered(installed, place, leaf), place, leaf)
        : markOf('yours', number, place, leaf)
    }
    withLeaves(this.#found, spell)
    return spell
  }

  /** The settings as plans have them. */
  hide<T>(settings: T): T {
    return withLeaves(settings, this.#speller())
  }

  /**
   * Puts the values back. A mark finds only a value that stood at its own place.
   * @param installed the values that Cilium's release has or had, the newest first
   * @throws FailedError when a value is nowhere
   */
  restore<T>(settings: T, installed: readonly unknown[]): T {
    const byMark = new Map<string, Leaf>()
    for (const source of [...this.#own, ...installed]) {
      const spell = this.#speller()
      withLeaves(source, (leaf, position) => {
        for (const mark of isMark(leaf) ? [] : [spell(leaf, position), formerMark(leaf)])
          byMark.getOrInsert(`${position.place}\n${mark}`, leaf)
      })
    }
    return withLeaves(settings, (leaf, { place }) => {
      // The owner's own asterisks.
      if (!isMark(leaf) || String(leaf).endsWith('*')) return leaf
      const found = byMark.get(`${place}\n${leaf}`)
      if (found !== undefined) return found
      throw new FailedError(
        `the value of ${place} that the plan was made with is not in the inventory or the release`,
        {
          next: 'Restore that value',
        },
      )
    })
  }
}
