/** A person's values file, of whichever kind, with more values in it. */
import { isDeepStrictEqual } from 'node:util'
import { InputError } from '../../base/errors.ts'
import { type Entry, withEntries, withValueIn } from '../../base/yaml-entries.ts'
import { parseYaml } from '../../base/yaml-text.ts'
import { type Path, valueAt } from '../problems.ts'
import { holdersOfCilium, valuesMapOf } from './holders.ts'
import { documentsOf, parseValuesFile } from './parse.ts'
import { isValues, type Wanted } from './wanted.ts'

/** Where a document may have its values. First the places that it uses, and of these the one that wins. */
function homesIn(document: unknown): Path[] {
  const paths = [...holdersOfCilium(document), ...valuesMapOf(document)].flatMap(({ values }) => values)
  const used = paths.filter((path) => valueAt(document, path) != null).reverse()
  if (paths.length > 0) return used.length > 0 ? used : paths
  return isValues(document) && !('kind' in document) ? [[]] : []
}

/** K3s and Argo CD take only a text under these keys. */
const takesText = (home: Path): boolean => /(\.valuesContent|\.source(s\.\d+)?\.helm\.values)$/.test(home.join('.'))

/** An umbrella chart and Ansible's variables have the values under one more key. */
function under(home: Path, values: unknown, entries: readonly Entry[]): Entry[][] {
  const keys = Object.keys(Object(values)).filter((key) => key.startsWith('cilium'))
  return [...keys.map((key) => [key]), []].map((key) =>
    entries.map((entry) => ({ ...entry, path: [...home, ...key, ...entry.path] })),
  )
}

/** The file with the entries in each place that may be the right one. */
function* drafts(text: string, file: string, entries: readonly Entry[]): Generator<string> {
  for (const [index, document] of documentsOf(text, file).entries()) {
    const place = { index, value: document.value }
    for (const home of homesIn(place.value)) {
      const held = valueAt(place.value, home) ?? (takesText(home) ? '' : {})
      if (typeof held !== 'string') {
        for (const placed of under(home, held, entries)) yield withEntries(text, place, placed)
        continue
      }
      const inner = { index: 0, value: parseYaml(held) }
      for (const placed of under([], inner.value, entries)) {
        const longer = withEntries(held, inner, placed)
        const value = held === '' || held.endsWith('\n') ? longer : longer.replace(/\n$/, '')
        yield withEntries(text, place, [{ path: home, value }])
      }
    }
  }
}

/** Whether helm would get these values from the text. */
function gives(draft: string, file: string, values: unknown): boolean {
  try {
    return isDeepStrictEqual(parseValuesFile(Buffer.from(draft), file).values, values)
  } catch (error) {
    if (error instanceof InputError) return false
    throw error
  }
}

/**
 * The file with exactly this version of the chart: a range, or none, would install the newest.
 * @returns null: it has no place for a version
 */
export function withChartVersion(text: string, file: string, version: string): string | null {
  for (const [index, { value }] of documentsOf(text, file).entries()) {
    const path = holdersOfCilium(value)[0]?.version
    // With Flux's `chartRef`, another object has the version.
    if (!path || !valueAt(value, path.slice(0, -1)) || valueAt(value, ['kind']) === 'HelmChartConfig') continue
    const stated = valueAt(value, path)
    if (stated === version) return text
    const comment = `${stated === undefined ? 'Added' : 'Changed'} by migrate: this version is installed`
    const draft = withEntries(text, { index, value }, [{ path, value: version, comment }])
    return gives(draft, file, parseValuesFile(Buffer.from(text), file).values) ? draft : null
  }
  return null
}

/**
 * @param text of the file that `wanted` was read from
 * @returns null: no edit gives these values. A parameter may override one, or an alias may need what it replaces
 */
export function completedFile(text: string, { file, values }: Wanted, entries: readonly Entry[]): string | null {
  if (entries.length === 0) return text
  const expected = entries.reduce<unknown>((tree, { path, value }) => withValueIn(tree, path, value), values)
  return drafts(text, file, entries).find((draft) => gives(draft, file, expected)) ?? null
}

/** Whether the file has Cilium's values in an Application of Argo CD. */
export const isApplication = (text: string, file: string): boolean =>
  documentsOf(text, file).some(({ value }) => valueAt(value, ['kind']) === 'Application' && holdersOfCilium(value)[0])
