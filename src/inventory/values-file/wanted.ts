import type { Json } from '../../engine/json.ts'

export type Values = { [key: string]: Json }

/** A text of the file, and its line. */
export interface Stated {
  text: string
  line: number
  /** The text is not written, but follows from the lack of this key. */
  absentKey?: string
}

/** The Cilium that the person wants at the end: what `cilium.valuesFile` says. */
export interface Wanted {
  /** As the inventory names it, so that a plan reads the same on every machine. */
  file: string
  /** As helm reads them. A null removes a default of the chart. */
  values: Values
  /** The line of each key, by its path: `hubble.relay.enabled`, `tolerations.0.key`. */
  lines: Readonly<Record<string, number>>
  /** What an object around the values says of the release. `version` may be a range. */
  release: { version?: Stated; name?: Stated; namespace?: Stated; storage?: Stated }
  /** Keys that their map has already. */
  repeated?: Stated[]
}

/** The line of a key such as `hubble.relay.enabled`, else of the nearest key around it. undefined: there is none. */
export function lineOf({ lines }: Pick<Wanted, 'lines'>, path: string): number | undefined {
  if (Object.hasOwn(lines, path)) return lines[path]
  return path.includes('.') ? lineOf({ lines }, path.slice(0, path.lastIndexOf('.'))) : undefined
}

/** `values.yaml:12`, or the file alone if it has nothing of the key. */
export function placeOf(wanted: Pick<Wanted, 'file' | 'lines'>, path: string): string {
  const line = lineOf(wanted, path)
  return line === undefined ? wanted.file : `${wanted.file}:${line}`
}

export const isValues = (value: unknown): value is Values =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

/** As helm merges values files: maps key by key, and all else is replaced. */
export const merged = (base: Values, over: Values): Values => ({
  ...base,
  ...Object.fromEntries(
    Object.entries(over).map(([key, value]) => {
      const before = base[key]
      return [key, isValues(before) && isValues(value) ? merged(before, value) : value]
    }),
  ),
})
