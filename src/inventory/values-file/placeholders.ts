/** What another program fills in before helm reads the values. Unfilled, it would reach Cilium as it stands. */
import { lineAt } from '../../base/files/text.ts'
import type { Json } from '../../engine/json.ts'

const kinds: readonly [pattern: RegExp, what: string][] = [
  // Not ${1}: that is Prometheus', in the chart's own defaults.
  [/\$\{[A-Za-z_]/, 'has a variable; write its value'],
  [/\{\{|\{%|<%|<path:/, 'has a template; replace it with the value that it produces'],
  [/^ENC\[/, 'encrypted by SOPS; name a decrypted copy of the file'],
]

/** Shells, Prometheus and injectors have their own use for these signs. */
const takenAsWritten = /(^|\.)(command|args|\w*Script|\w*[aA]nnotations|\w*[rR]elabelings|rules)\./

/** The paths of the values that hold a placeholder or a number that JSON lacks, each with what it is. */
export function placeholdersIn(value: Json, path = ''): [path: string, what: string][] {
  if (typeof value === 'object' && value !== null)
    return Object.entries(value).flatMap(([key, one]) => placeholdersIn(one, path === '' ? key : `${path}.${key}`))
  if (typeof value === 'number' && !Number.isFinite(value)) return [[path, 'helm does not accept .inf or .nan']]
  if (typeof value !== 'string') return []
  // Cilium's own annotations hold addresses and names.
  if (takenAsWritten.test(`${path}.`) && !/cilium/.test(path)) return []
  const found = kinds.find(([pattern]) => pattern.test(value))
  return found === undefined ? [] : [[path, found[1]]]
}

function lineWith(text: string, pattern: RegExp): number | undefined {
  const offset = text.search(pattern)
  return offset === -1 ? undefined : lineAt(text, offset)
}

/** The first line with a template's signs. Only of use for a text that is no YAML: they may be in a quoted value. */
export const templateLine = (text: string): number | undefined => lineWith(text, /^[^#\n]*(\{\{|\{%|<%|%\{|\$\{)/m)

/** makejinja's signs are often chosen so that YAML takes them for comments. */
export const hiddenTemplateLine = (text: string): number | undefined => lineWith(text, /^ *#% .*%#$|: "?#\{ /m)
