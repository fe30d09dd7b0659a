import { parse } from 'yaml'
import { parsedYaml } from '../facts/secrets.ts'

/** By YAML 1.2, as the journals of 0.1.0 have the chart's values: `yes` as a text, 0644 as 644. Their rollback must find them. */
export function asFormerlyRead(text: string): object {
  if (parsedYaml(text) === undefined) return {}
  return Object(parse(text, { logLevel: 'error', uniqueKeys: false, maxAliasCount: -1 }))
}
