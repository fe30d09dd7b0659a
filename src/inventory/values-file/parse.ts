import { isDeepStrictEqual } from 'node:util'
import { isMap, isScalar, isSeq, type LineCounter } from 'yaml'
import { InputError } from '../../base/errors.ts'
import { textOf } from '../../base/files/text.ts'
import { mistakes, parseYamlFile, parseYamlFiles, shorten, type YamlFile } from '../../base/files/yaml.ts'
import { offsetOf, type Path, problemsError, valueAt } from '../problems.ts'
import { dataOf, type Holder, holdersOfCilium, usualValuesKey, valuesMapOf } from './holders.ts'
import { hiddenTemplateLine, placeholdersIn, templateLine } from './placeholders.ts'
import { isValues, merged, placeOf, type Stated, type Wanted } from './wanted.ts'

type Layer = Pick<Wanted, 'values' | 'lines'> & { repeated: Stated[] }
type Found = Layer & Pick<Wanted, 'release'>

/** One document of the file. Its value is what helm reads in it. */
type Source = YamlFile

const nextFor = (file: string) => `Fix ${file}, or name another file as cilium.valuesFile. See docs/values.md`
const asHelm = (yaml: YamlFile): Source => ({ ...yaml, value: yaml.helmValue() })
const lineIn = ({ lines, document }: Source, path: Path): number =>
  lines.linePos(path.length === 0 ? (document.contents?.range?.[0] ?? 0) : offsetOf(document, path, true)).line || 1
const wrong = (source: Source, path: Path, text: string): InputError =>
  problemsError(source, [{ path, text, key: true }], nextFor(source.file))

export const documentsOf = (text: string, file: string): Source[] =>
  parseYamlFiles(text, file, nextFor(file), { several: true, lastWins: true }).map(asHelm)

/**
 * Finds the values of Cilium's chart in a file as people keep it.
 * @throws InputError with file and line. No value is quoted: it may be a secret
 */
export function parseValuesFile(bytes: Uint8Array, file: string): Wanted {
  const text = textOf(bytes, file)
  const template = (line: number) =>
    mistakes(
      [`${file}:${line} this is a template, not YAML`],
      'Render the template, and name the result as cilium.valuesFile',
    )
  const hidden = hiddenTemplateLine(text)
  if (hidden !== undefined) throw template(hidden)
  let found: Found
  try {
    found = chosen(file, documentsOf(text, file))
  } catch (error) {
    const isBroken = error instanceof InputError && /not valid YAML|cannot be a key/.test(error.message)
    const line = isBroken ? templateLine(text) : undefined
    throw line === undefined ? error : template(line)
  }
  const { repeated, ...rest } = found
  const wanted = { file, ...rest, ...(repeated.length > 0 && { repeated: repeated.slice(0, 20) }) }
  const open = placeholdersIn(wanted.values)
  if (open.length === 0) return wanted
  throw mistakes(
    open.map(([path, what]) => `${placeOf(wanted, path)} ${shorten(path)}: ${what}`),
    `migrate does not fill in placeholders. Fix ${file}, or name a copy with the real values as cilium.valuesFile`,
  )
}

const isAnsible = (value: unknown): boolean => Array.isArray(value) && value.some(isValues)
const isObject = (value: unknown): boolean =>
  isAnsible(value) || (isValues(value) && ('kind' in value || 'apiVersion' in value))

/** Those with Cilium in their name. A file with nothing else needs no name. */
const valuesMaps = (sources: readonly Source[]): { source: Source; holder?: Holder }[] =>
  sources
    .filter(({ value }) => sources.length === 1 || /cilium/.test(String(valueAt(value, ['metadata', 'name']))))
    .flatMap((source) => valuesMapOf(source.value).map((holder) => ({ source, holder })))

/** Of all documents, the one with Cilium's values. */
function chosen(file: string, sources: readonly Source[]): Found {
  const written = sources.filter(({ value }) => value !== null)
  const candidates = written.flatMap((source): { source: Source; holder?: Holder }[] =>
    isObject(source.value) ? holdersOfCilium(source.value).map((holder) => ({ source, holder })) : [{ source }],
  )
  const [first, second] = candidates.length > 0 ? candidates : valuesMaps(written)
  const tasks = written.find(({ value }) => isAnsible(value))
  if (first === undefined && tasks !== undefined)
    throw mistakes(
      [
        `${file}:${lineIn(tasks, [])} this is a list, like Ansible's tasks, and none installs the chart cilium with kubernetes.core.helm`,
      ],
      'Copy the values into a file of their own, and name that as cilium.valuesFile. Write each --set a.b=c there as a: { b: c }',
    )
  if (first === undefined) {
    const what =
      written[0] === undefined
        ? '1 the file is empty'
        : `${lineIn(written[0], [])} no object in this file installs the chart cilium`
    const expected = "Cilium's values, or their ConfigMap, HelmRelease, Application or HelmChart"
    throw mistakes([`${file}:${what}; expected ${expected}`], nextFor(file))
  }
  if (second !== undefined) {
    const [one, other] = [first, second].map(({ source, holder }) => lineIn(source, holder?.names[0] ?? []))
    throw mistakes(
      [`${file}:${other} a second set of values for Cilium begins here, after the one at line ${one}; merge the two`],
      nextFor(file),
    )
  }
  const { source, holder } = first
  if (holder !== undefined) return held(source, holder, written)
  if (valueAt(source.value, ['cluster', 'name']) !== undefined && Array.isArray(valueAt(source.value, ['nodes'])))
    throw wrong(source, ['nodes'], "this file is an inventory; expected Cilium's values")
  return { ...unwrapped(layerAt(source, [])), release: {} }
}

const valuesFrom = ['spec', 'valuesFrom']

/** What a HelmRelease takes from other documents of its file. undefined: some of it is not there. */
function layersFrom(source: Source, sources: readonly Source[]): Layer[] | undefined {
  const layers = [valueAt(source.value, valuesFrom) ?? []].flat().map((reference) => {
    const { kind, name, valuesKey = usualValuesKey, targetPath } = Object(reference)
    const named = sources.find(
      ({ value }) => valueAt(value, ['kind']) === kind && valueAt(value, ['metadata', 'name']) === name,
    )
    const path = [...(dataOf(named?.value) ?? []), String(valuesKey)]
    return named && !targetPath && typeof valueAt(named.value, path) === 'string' ? layerAt(named, path) : undefined
  })
  return layers.every((layer) => layer !== undefined) ? layers : undefined
}

/** Flux names a release after its target namespace too, and keeps helm's record of it beside the HelmRelease. */
function releaseOfFlux(source: Source): Wanted['release'] {
  const at = (path: string) => valueAt(source.value, path.split('.')) ?? undefined
  const implied = (text: string, path: string, absentKey: string): Stated => ({
    text: shorten(text),
    line: lineIn(source, path.split('.')),
    absentKey,
  })
  const [target, name, own] = [at('spec.targetNamespace'), at('metadata.name'), at('metadata.namespace')]
  const usual = target
    ? implied(`${target}-${name}`, 'spec.targetNamespace', 'spec.releaseName')
    : implied(`${name}`, 'metadata.name', 'spec.releaseName')
  return {
    ...(name !== undefined && { name: usual }),
    ...(target !== undefined &&
      own !== undefined && { storage: implied(`${own}`, 'metadata.namespace', 'spec.storageNamespace') }),
  }
}

function held(source: Source, holder: Holder, sources: readonly Source[]): Found {
  const at = (path: Path) => valueAt(source.value, path) ?? undefined
  const referenced = holder.isFlux && layersFrom(source, sources)
  const isRead = (path: Path) => referenced && isDeepStrictEqual(path, valuesFrom)
  const outside = holder.elsewhere.find((path) => !isRead(path) && Object.keys(at(path) ?? {}).length > 0)
  if (outside !== undefined) {
    const text = 'these values are in another file or object; name that file, with any values from here merged into it'
    throw wrong(source, outside, text)
  }
  const layers = [
    ...(referenced || []),
    ...holder.values.filter((path) => at(path) !== undefined).map((path) => layerAt(source, path)),
    ...(holder.set === undefined ? [] : setLayers(source, holder.set)),
  ]
  const stated = (key: string, paths: readonly (Path | undefined)[]) => {
    const path = paths.find((one) => one !== undefined && at(one) !== undefined)
    if (path === undefined) return {}
    // 1.20 is a number for YAML.
    const node = source.document.getIn(path, true)
    const text = (isScalar(node) ? node.source : undefined) ?? String(at(path))
    return { [key]: { text: shorten(text), line: lineIn(source, path) } }
  }
  return {
    ...unwrapped({
      values: layers.map(({ values }) => values).reduce(merged, {}),
      lines: Object.fromEntries(layers.flatMap(({ lines }) => Object.entries(lines))),
      repeated: layers.flatMap(({ repeated }) => repeated),
    }),
    release: {
      ...(holder.isFlux && { ...releaseOfFlux(source), ...stated('storage', [['spec', 'storageNamespace']]) }),
      ...stated('version', [holder.version]),
      ...stated('name', [holder.releaseName]),
      ...stated('namespace', holder.namespace),
    },
  }
}

/** An umbrella chart has them under `cilium`, Ansible's variables under `cilium_values`. Cilium's chart has no such key. */
function unwrapped(layer: Layer): Layer {
  const { values, lines } = layer
  const key = Object.keys(values).find((one) => /^cilium(_(helm_)?values)?$/.test(one) && isValues(values[one]))
  const inner = key === undefined ? undefined : values[key]
  if (!isValues(inner)) return layer
  const own = Object.entries(lines).filter(([path]) => path.startsWith(`${key}.`))
  return {
    ...layer,
    values: inner,
    lines: Object.fromEntries(own.map(([path, line]) => [path.replace(`${key}.`, ''), line])),
  }
}

/** The values at a path: a map, or a text with one. */
function layerAt(source: Source, path: Path): Layer {
  const { file, document } = source
  const value = valueAt(source.value, path)
  const node = path.length === 0 ? document.contents : document.getIn(path, true)
  if (isValues(value)) {
    const lines = linesIn(node, source.lines)
    return { values: value, lines: Object.fromEntries(lines), repeated: repeatedIn(lines) }
  }
  if (typeof value !== 'string' || path.length === 0)
    throw wrong(source, path, "expected a map (key: value) with Cilium's values")
  // With blank lines before it, the text's lines have the numbers that they have in the file.
  const line = lineIn(source, path)
  const inner = asHelm(parseYamlFile('\n'.repeat(line) + value, file, nextFor(file), { lastWins: true }))
  if (inner.value === null) return { values: {}, lines: {}, repeated: [] }
  const layer = layerAt(inner, [])
  if (isScalar(node) && /^BLOCK/.test(node.type ?? '')) return layer
  return { ...layer, lines: Object.fromEntries(Object.keys(layer.lines).map((key) => [key, line])) }
}

/** The topmost ones: what stands in both maps of a repeated key is no mistake of its own. */
function repeatedIn(lines: readonly [path: string, line: number][]): Stated[] {
  const [seen, repeated] = [new Set<string>(), [] as Stated[]]
  let above: string | undefined
  for (const [path, line] of lines) {
    if (seen.has(path) && !path.startsWith(`${above}.`) && !path.endsWith('<<')) {
      above = path
      repeated.push({ text: shorten(path), line })
    }
    seen.add(path)
  }
  return repeated
}

function linesIn(node: unknown, lines: LineCounter, above = ''): [string, number][] {
  const entry = (name: unknown, at: unknown, value: unknown): [string, number][] => [
    [`${above}${name}`, lines.linePos(Object(at).range?.[0] ?? 0).line],
    ...linesIn(value, lines, `${above}${name}.`),
  ]
  if (isSeq(node)) return node.items.flatMap((item, index) => entry(index, item, item))
  return isMap(node) ? node.items.flatMap(({ key, value }) => (isScalar(key) ? entry(key.source, key, value) : [])) : []
}

/** One layer for each `name=value`, typed as `helm --set` does. */
function setLayers(source: Source, path: Path): Layer[] {
  const given = valueAt(source.value, path)
  const entries = Array.isArray(given)
    ? given.map((one, index) => ({ ...Object(one), place: [...path, index] }))
    : Object.entries(isValues(given) ? given : {}).map(([name, value]) => ({ name, value, place: [...path, name] }))
  return entries.map(({ name, value, forceString, place }) => {
    const isPlain = /^[\w-]+(\.[\w-]+){0,20}$/.test(name ?? '') && Object(value) !== value && !/^\{[^{]/.test(value)
    if (!isPlain)
      throw wrong(
        source,
        place,
        'migrate reads only plain keys with plain values here; move this entry into the Helm values',
      )
    const isTyped = forceString !== true && /^(true|false|null|0|-?[1-9]\d{0,14})$/.test(value)
    const keys = String(name).split('.')
    const line = lineIn(source, place)
    return {
      values: keys.reduceRight((inner, key) => ({ [key]: inner }), isTyped ? JSON.parse(value) : String(value ?? '')),
      lines: Object.fromEntries(keys.map((_, at) => [keys.slice(0, at + 1).join('.'), line])),
      repeated: [],
    }
  })
}
