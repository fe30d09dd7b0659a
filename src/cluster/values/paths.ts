/** Chart values by their dotted paths, such as `bpf.masquerade`. Nothing here changes its arguments. */
import { isDeepStrictEqual } from 'node:util'
import { isMembers } from '../../base/files/yaml-value.ts'
import { valueAt } from './value-checks.ts'

export type Values = { [key: string]: unknown }

/** The chart also takes the text "true". */
export const isOn = (values: Values, path: string): boolean => String(valueAt(values, path)) === 'true'

/** `undefined` removes the key, and the keys above it that become empty. */
export function withValue(values: Values, path: string, value: unknown): Values {
  if (isDeepStrictEqual(valueAt(values, path), value)) return values
  const source = path.split('.').reduceRight((inner, key) => ({ [key]: inner }), value)
  return taken(values, source as Values, [path])
}

/** Each top key, with the rest of its paths. null: the key itself is among them. */
function byTopKey(paths: readonly string[]): [key: string, below: string[] | null][] {
  return [...Map.groupBy(paths, (path) => path.split('.', 1)[0] ?? '')].map(([key, those]) => [
    key,
    those.includes(key) ? null : those.map((path) => path.slice(key.length + 1)),
  ])
}

/** `values`, with these paths as they are in `source`. Each map is copied once, however many of its keys change. */
export function taken(values: Values, source: Values, paths: readonly string[]): Values {
  const result = new Map(Object.entries(values))
  for (const [key, below] of byTopKey(paths)) {
    const [had, given] = [valueAt(values, key), valueAt(source, key)]
    const tree = isMembers(had) ? had : {}
    const inner = below === null ? given : taken(tree, isMembers(given) ? given : {}, below)
    if (below !== null && isDeepStrictEqual(inner, tree)) continue
    if (inner === undefined || (below !== null && isDeepStrictEqual(inner, {}))) result.delete(key)
    else result.set(key, inner)
  }
  return Object.fromEntries(result)
}

/** The paths at which two sets of values differ. A list is one value, and so is a map with dots in its keys. */
export function differences(a: Values, b: Values): string[] {
  return [...new Set([...Object.keys(a), ...Object.keys(b)])].sort().flatMap((key) => {
    if (isDeepStrictEqual(a[key], b[key])) return []
    const [left, right] = [a[key] ?? {}, b[key] ?? {}]
    if (!isMembers(left) || !isMembers(right) || Object.keys({ ...left, ...right }).some((one) => one.includes('.')))
      return [key]
    const below = differences(left, right)
    return below.length === 0 ? [key] : below.map((path) => `${key}.${path}`)
  })
}

export const isUnder = (path: string, paths: readonly string[]): boolean =>
  paths.some((one) => path.startsWith(one) && (path.length === one.length || path[one.length] === '.'))

/** The chart's schema refuses a text at these keys. People quote them, as K3s' HelmChart and templates make them do. */
const numbers = ['MTU', 'tunnelPort', 'cluster.id', 'operator.replicas', 'ipam.operator.clusterPoolIPv4MaskSize']

/** `MTU: "1500"` becomes `MTU: 1500`. */
export const unquoted = (values: Values): Values =>
  numbers.reduce((result, path) => {
    const value = valueAt(values, path)
    return typeof value === 'string' && /^(0|[1-9]\d{0,8})$/.test(value)
      ? withValue(result, path, Number(value))
      : result
  }, values)

/** Where the chart takes both `6444` and `"6444"`, or `true` and `"true"`, it writes the same for them. The agent trims a text. */
export const isSameValue = (a: unknown, b: unknown): boolean =>
  isDeepStrictEqual(a, b) ||
  ([a, b].every((one) => /^(string|number|boolean)$/.test(typeof one)) && `${a}`.trimEnd() === `${b}`.trimEnd())

/** For a key that the chart has on. */
export const isOff = (values: Values, path: string): boolean => String(valueAt(values, path)) === 'false'
