/** Which keys a chart reads. Its schema allows any other, and helm says nothing about them. */

import { parse } from 'yaml'
import { unlessThrown } from '../../base/errors.ts'
import { inPackedChart } from '../../inventory/chart-images.ts'
import type { Marks } from '../../inventory/marks.ts'
import { suggest, wordsOfKey } from '../../inventory/problems.ts'
import { isValues } from '../../inventory/values-file/wanted.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import type { ChartFacts, Rendering } from '../values/chart-facts.ts'
import { valuesAtEnd, valuesAtStart } from '../values/ends.ts'
import { differences } from '../values/paths.ts'
import { valueAt } from '../values/value-checks.ts'
import { keysDigest, writtenValues } from '../values/written.ts'

export interface ChartKeys {
  defaults: unknown
  /** Paths that a template names, and all above them. Many have no default. */
  named: ReadonlySet<string>
  /** Paths that a template takes with all below them. */
  whole: ReadonlySet<string>
}

export function keysIn(defaults: unknown, templates: string): ChartKeys {
  const [named, whole] = [new Set<string>(), new Set<string>()]
  const name = (keys: string[]) => keys.map((_, at) => named.add(keys.slice(0, at + 1).join('.')))
  for (const [, test, path = '', key] of templates.matchAll(
    /(hasKey |if |and \(?|or \(?|not )?\$?\.Values((?:\.\w+)*)(?: "(\w+)")?/g,
  )) {
    name([...path.split('.').slice(1), ...(key === undefined ? [] : [key])])
    if (test === undefined) whole.add(path.slice(1))
  }
  return { defaults, named, whole }
}

/** undefined: the archive can't be read. */
export function keysOfChart(packed: Uint8Array): ChartKeys | undefined {
  const [defaults, templates, files] = ['values.yaml', 'templates', 'files'].map((path) => inPackedChart(packed, path))
  if (defaults === undefined || templates === undefined) return undefined
  const text = `${templates}\n${files ?? ''}`
  return unlessThrown(() => keysIn(parse(defaults, { logLevel: 'error', uniqueKeys: false }), text))
}

/** A misspelling of a key beside it, or a key with the same words at another place: `enableBPFMasquerade` for `bpf.masquerade`. */
function keyMeant({ named }: ChartKeys, above: string, key: string, value: unknown): string | null {
  const all = [...named]
  const beside = all.filter((other) => other.startsWith(above)).map((other) => other.slice(above.length))
  const misspelt = suggest(
    key,
    beside.filter((other) => !other.includes('.')),
  )
  if (misspelt !== null) return above + misspelt
  const isIdle = (word: string) => typeof value === 'boolean' && /^enabled?$/.test(word)
  const meaningOf = (path: string) => String(wordsOfKey(path).filter((word) => !isIdle(word)))
  const same = all.filter(
    (path) =>
      meaningOf(path) === meaningOf(above + key) &&
      all.some((other) => other.startsWith(`${path}.`)) === isValues(value),
  )
  return same.length === 1 ? (same[0] ?? null) : null
}

/** The topmost keys of the values that the chart neither has a default for, nor names. */
export function unreadKeys(
  keys: ChartKeys,
  values: unknown,
  above = '',
  defaults = keys.defaults,
): Rendering['unread'] {
  if (!isValues(values)) return []
  const known = isValues(defaults) ? defaults : {}
  return Object.entries(values).flatMap(([key, value]) => {
    const path = above + key
    if (keys.whole.has(path)) return []
    if (keys.named.has(path)) {
      const hasNamedKeys = [...keys.named].some((other) => other.startsWith(`${path}.`))
      return hasNamedKeys ? unreadKeys(keys, value, `${path}.`, known[key] ?? null) : []
    }
    if (Object.hasOwn(known, key) || value === null) return []
    return [{ path, meant: keyMeant(keys, above, key.slice(0, 80), value) }]
  })
}

/** What the stages must know of the chart. */
export function keysOnTheWay(context: PlanningContext, keys: ChartKeys, marks: Marks): NonNullable<ChartFacts['keys']> {
  const [start, end] = [valuesAtStart(context), valuesAtEnd(context)]
  // As the person's values are masked, so that they can be compared.
  const masked = marks.hide(keys.defaults)
  const paths = [start, end, writtenValues(context.inventory.cilium)].flatMap((values) => differences({}, values))
  const defaults = paths.map((path) => [path, valueAt(masked, path)])
  return {
    digest: keysDigest(context),
    unread: [start, end].flatMap((values) => unreadKeys(keys, values)).map(({ path }) => path),
    defaults: Object.fromEntries(defaults.filter(([, value]) => value !== undefined)),
  }
}

const holds = (value: unknown, wanted: string): boolean =>
  typeof value === 'object' && value !== null
    ? Object.values(value).some((one) => holds(one, wanted))
    : String(value) === wanted || String(value).endsWith(`:${wanted}`)

/** The one key with this name or port: among the values, or else among the chart's defaults. */
export function keyWith(wanted: string | number, values: unknown, keys: ChartKeys | undefined): { path?: string } {
  const [paths = []] = [values, keys?.defaults]
    .filter(isValues)
    .map((tree) => differences({}, tree).filter((path) => holds(valueAt(tree, path), String(wanted))))
    .filter((found) => found.length > 0)
  const [path] = paths
  return path !== undefined && paths.length === 1 ? { path } : {}
}
