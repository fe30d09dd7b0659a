/*
 * Facts, plans, journals and reports have only the settings that are known to be harmless. Of all others they have the key, and
 * `***` for the value. Which are harmless, say inventory/harmless-values.ts for Cilium's Helm values, cluster/k3s/shown-flags.ts
 * for K3s' flags, and this file for the rest.
 */
import { isDeepStrictEqual } from 'node:util'
import { createRedactor, maskKnownPatterns } from '../../access/ssh/secrets.ts'
import { unlessThrown } from '../../base/errors.ts'
import { isMembers } from '../../base/files/yaml-value.ts'
import { parseJson } from '../../base/nesting.ts'
import { memoized, parseYaml, yamlText } from '../../base/yaml-text.ts'
import { sha256 } from '../../engine/json.ts'
import { isHarmlessFlag } from '../../inventory/harmless-values.ts'
import { hiddenIn, installedMark, Marks, withLeaves } from '../../inventory/marks.ts'
import type { Inventory } from '../../inventory/schema.ts'

export { isMark } from '../../inventory/marks.ts'

export const hidden = '***'

export const hasMarks = (text: string): boolean => text.includes(hidden)

/**
 * @param inventory with its secrets
 * @param found the release's values before a run's first write, in YAML
 */
export const marksOf = ({ cilium, spellings }: Pick<Inventory, 'cilium' | 'spellings'>, found?: string): Marks =>
  new Marks([cilium.values, cilium.wanted?.values ?? {}], spellings, found && parsedYaml(found))

/** The inventory as plans are made from it. */
export function inventoryWithoutSecrets(inventory: Inventory): Inventory {
  const [{ cilium }, marks] = [inventory, marksOf(inventory)]
  const wanted = cilium.wanted && { ...cilium.wanted, values: marks.hide(cilium.wanted.values) }
  return { ...inventory, cilium: { ...cilium, values: marks.hide(cilium.values), ...(wanted && { wanted }) } }
}

/** More takes seconds to parse. Values for Cilium have a few KB. */
const maxYamlLength = 100_000

/** undefined: it cannot be read. The parser's errors would quote the text. */
export const parsedYaml = (text: string): unknown =>
  text.length > maxYamlLength ? undefined : unlessThrown(() => parseYaml(text))

const withoutInventory = new Marks([])
const hiders = new WeakMap<Marks, (text: string) => string>()

function hiddenYaml(text: string, marks: Marks): string {
  const values = parsedYaml(text)
  if (values !== null && !isMembers(values)) return yamlText(installedMark)
  const shown = marks.hide(values)
  if (text.includes('#')) return values === null ? '' : yamlText(shown)
  return isDeepStrictEqual(values, shown) ? text : yamlText(shown)
}

/** Values of a chart in YAML, with marks and without comments. If the text cannot be read, all of it may be secret. */
export const valuesWithoutSecrets = (text: string, marks: Marks = withoutInventory): string =>
  hiders.getOrInsertComputed(marks, () => memoized((one) => hiddenYaml(one, marks)))(text)

/**
 * Puts the secrets back into values in YAML.
 * @param installed the values that Cilium's release has or had, the newest first
 * @throws FailedError when one is neither there nor in the inventory
 */
export function withSecrets(text: string, marks: Marks, installed: readonly (string | object)[]): string {
  const settings: unknown = parseYaml(text)
  const real = marks.restore(
    settings,
    installed.map((one) => (typeof one === 'string' ? parsedYaml(one) : one)),
  )
  return isDeepStrictEqual(settings, real) ? text : yamlText(real)
}

/** Shorter texts are in any message by chance. */
const leastQuotedLength = 4

/** A message about values in YAML, which may quote their secrets. */
export function messageWithoutSecrets(message: string, text: string): string {
  const redactor = createRedactor()
  for (const { leaf } of hiddenIn(parsedYaml(text))) {
    const secret = String(leaf).replace(/^--[a-z0-9-]+=/, '')
    if (secret.length >= leastQuotedLength) redactor.add(secret)
  }
  return redactor.mask(message)
}

/** A setting that checks read. If it is an address, only its host stays: before it can stand a password, and after it a token. */
export function shownValue(text: string): string {
  const [, scheme = '', user, rest = ''] = /^([a-z]+:\/\/)?(.*@(?!sha256:))?(.*)$/s.exec(text) ?? []
  const host = scheme === '' ? rest : rest.replace(/[/?#].+/s, `/${hidden}`)
  return maskKnownPatterns(`${scheme}${user === undefined ? '' : `${hidden}@`}${host}`)
}

/** The variables of K3s whose values checks read: cluster/k3s/known-flags.ts. */
const readVariables =
  /^(K3S_(URL|LB_SERVER_PORT|SYSTEM_DEFAULT_REGISTRY|SELINUX|RESOLV_CONF|CLUSTER_INIT|KUBECONFIG_(OUTPUT|GROUP|MODE)|DATASTORE_(CA|CERT|KEY)FILE|DATA_DIR|CONFIG_FILE|NODE_NAME|FLANNEL_[A-Z0-9_]+)|NO_PROXY|no_proxy)$/

export const shownVariable = (name: string, value: string): string =>
  readVariables.test(name) ? shownValue(value) : hidden

/** The annotation in which K3s records its variables. */
function shownVariables(text: string): string {
  const variables = unlessThrown(() => parseJson(text))
  if (!isMembers(variables)) return hidden
  const shown = Object.entries(variables).map(([name, value]) => [name, shownVariable(name, String(value))])
  return JSON.stringify(Object.fromEntries(shown))
}

/** What says which CNI a file configures, and how flannel is set up. */
const cniKeys = /(^|\.)(cniVersion|name|type|log-file|mtu|subnet|dst|(IPv6)?Network|Backend\.(Type|VNI|Port|MTU))$/

/** The configuration of a CNI plugin, or flannel's subnet.env. */
const shownCniFile = memoized((text): string => {
  const settings = unlessThrown(() => parseJson(text))
  if (!isMembers(settings)) return text.replace(/^(?!FLANNEL_\w+=[\w.:/,]*$).+$/gm, hidden)
  const shown = withLeaves(settings, (leaf, { place }) => (cniKeys.test(place) ? leaf : hidden))
  return isDeepStrictEqual(settings, shown) ? text : JSON.stringify(shown, null, 2)
})

/** Those that checks read. K3s' arguments get their marks in cluster/k3s/shown-flags.ts. */
const readAnnotations =
  /^(cni-migrate\.io\/|flannel\.alpha\.coreos\.com\/|k3s\.io\/node-args$|helm\.sh\/resource-policy$)/

function shownAnnotation(name: string, value: string): string {
  if (name === 'k3s.io/node-env') return shownVariables(value)
  return readAnnotations.test(name) || /^(true|false|)$/.test(value) ? value : hidden
}

/** Labels, rules and images are compared word for word. */
const comparedAsTheyAre = /(labels|selector)$|^(netfilter|images)$/i

const revisionLabel = 'controller-revision-hash'

/** Kubernetes hashes a pod's template into this label, and the templates of Cilium's pods have Helm values in them. */
function shownLabels(labels: unknown): unknown {
  const isOfCilium = isMembers(labels) && revisionLabel in labels && /^cilium/.test(String(labels['k8s-app']))
  return isOfCilium ? { ...labels, [revisionLabel]: hidden } : labels
}

/** These families hide their own secrets, because they have to parse them first. */
const ofK3s = ['k3s', 'unit']

const mapValues = (members: object, change: (key: string, value: never) => unknown): object =>
  Object.fromEntries(Object.entries(members).map(([key, value]) => [key, change(key, value as never)]))

/**
 * What a node or the API answered, with marks in place of secrets. The only way into the facts. Their other texts are names and
 * other programs' messages, in which only the usual forms of a secret can be found.
 */
export function factsWithoutSecrets<T>(facts: T, marks?: Marks): T {
  const shown = (value: unknown, key: string, parent: string): unknown => {
    if (typeof value === 'string') {
      if (key === 'values') return valuesWithoutSecrets(value, marks)
      return key === 'text' && parent.startsWith('/') ? shownCniFile(value) : maskKnownPatterns(value)
    }
    if (Array.isArray(value)) return value.map((one) => shown(one, '', key))
    if (!isMembers(value)) return value
    if (/annotations$/i.test(key)) return mapValues(value, shownAnnotation)
    if (key === 'config' && parent === 'cilium')
      return mapValues(value, (flag, text) => (isHarmlessFlag(flag, text) ? text : hidden))
    return mapValues(value, (name, inner) => {
      if (name === 'labels') return shownLabels(inner)
      const isLeft = comparedAsTheyAre.test(name) || (ofK3s.includes(name) && isMembers(inner))
      return isLeft ? inner : shown(inner, name, key)
    })
  }
  return shown(facts, '', '') as T
}

interface TextFile {
  sha256: string | null
  /** With marks. null: it stays on the node. */
  text: string | null
  sizeBytes?: number
}

/**
 * The digest by which plans and journals know a file. That of its bytes would let their reader test a guess at the secrets in it.
 * Facts of earlier releases still have that one.
 */
export const shownDigest = ({ sha256: ofBytes, text }: TextFile & { text: string }): string =>
  ofBytes === null || hasMarks(text) ? sha256(text) : ofBytes

export const withShownDigests = <File extends TextFile>(files: Readonly<Record<string, File>>): Record<string, File> =>
  Object.fromEntries(
    Object.entries(files).map(([path, file]) => {
      const { text } = file
      // The real size would tell how long the secret is.
      const size = text !== null && hasMarks(text) && 'sizeBytes' in file && { sizeBytes: Buffer.byteLength(text) }
      return [path, { ...file, ...size, sha256: text === null ? null : shownDigest({ ...file, text }) }]
    }),
  )
