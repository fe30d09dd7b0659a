import { isDeepStrictEqual } from 'node:util'
import { createRedactor, maskKnownPatterns } from '../../access/ssh/secrets.ts'
import { cached } from '../../base/cached.ts'
import { FailedError, unlessThrown } from '../../base/errors.ts'
import { isMembers, type Members } from '../../base/files/yaml-value.ts'
import { parseJson } from '../../base/nesting.ts'
import { memoized, parseYaml, yamlText } from '../../base/yaml-text.ts'
import { sha256 } from '../../engine/json.ts'
import type { Inventory } from '../../inventory/schema.ts'

/*
 * Facts, plans, journals and reports have marks in place of secrets. A mark is `***`, and says nothing of its secret. Only in
 * Cilium's settings it also has the beginning of the secret's digest, `*** 1a2b3c`: a run must notice that such a secret has
 * changed, and put the right one back. So no plan is made of settings with a password that can be guessed: `guessablePasswords`.
 */

type Leaf = string | number
type Path = readonly (string | number)[]
const isLeaf = (value: unknown): value is Leaf => typeof value === 'string' || typeof value === 'number'
export const isMark = (value: unknown): boolean => typeof value === 'string' && /^\*{3}( [0-9a-f]{6})?$/.test(value)
const bare = '***'
export const markOf = (value: Leaf): string =>
  isMark(value) ? String(value) : `*** ${sha256(JSON.stringify(value)).slice(0, 6)}`

/** `clientSecret`, `DB_PASS`, `vpn-auth`. Not `secretName` and `token-file`, which only refer to a secret. */
const isSecretName = (name: string): boolean =>
  // Nearly every name ends here, with one look.
  /pass|pwd|psk|auth|dsn|secret|token|credential|key/i.test(name) &&
  /(password|passwd|passphrase|secret|token|credential|key)s?$|(^|[^a-z])(pass|pwd|psk|auth|dsn)$/.test(
    name.replace(/([a-z0-9])([A-Z])/g, '$1-$2').toLowerCase(),
  ) &&
  name !== 'topologyKey'

/** Beside one of these, `key` is the name of a label, a taint or an entry. */
const besideNames = ['operator', 'effect', 'values', 'value', 'name', 'path']
/** Anything can stand there, under any name. */
const freeTexts = /(annotations|^data|^stringData)$/i
/** These are read by checks, and never hold a secret. */
const ownAnnotations =
  /^(cni-migrate\.io\/|flannel\.alpha\.coreos\.com\/|k3s\.io\/node-args$|helm\.sh\/resource-policy$)/
const harmless = /^(true|false|\d{1,5}[A-Za-z%]{0,2}|)$/

/** Labels, rules and images are compared word for word. */
const comparedAsTheyAre = /(labels|selector)$|^(netfilter|images)$/i

const aboutKey = cached((key) => ({
  isSecret: isSecretName(key),
  hasFreeTexts: freeTexts.test(key),
  isComparedAsItIs: comparedAsTheyAre.test(key),
}))

/** Whether the place of a value says that it is a secret, or may be one. */
function isSecretPlace(members: Members, areFreeTexts: boolean, key: string): boolean {
  if (key === 'key' && besideNames.some((name) => name in members)) return false
  if (aboutKey(key).isSecret) return true
  const isFree = areFreeTexts ? !ownAnnotations.test(key) : key === 'value' && typeof members.name === 'string'
  return isFree && !harmless.test(String(members[key]))
}

/** In a list of arguments, `--password` comes before its value. */
const isSecretFlag = (value: unknown): boolean =>
  typeof value === 'string' && isSecretName(/^--?([\w-]+)$/.exec(value)?.[1] ?? '')

/**
 * A copy in which `replace` has replaced every text and number. `isSecret`: the name of its key says that it is a secret.
 * `path` is valid only during the call.
 */
function mapped(root: unknown, replace: (leaf: Leaf, isSecret: boolean, path: Path) => unknown): unknown {
  const path: (string | number)[] = []
  const copyAt = (key: string | number, value: unknown, isSecret: boolean): unknown => {
    path.push(key)
    const result = copy(value, isSecret)
    path.pop()
    return result
  }
  const copy = (value: unknown, isSecret: boolean): unknown => {
    if (isLeaf(value)) return replace(value, isSecret, path)
    if (Array.isArray(value))
      return value.map((one, at) => copyAt(at, one, isSecret || (at > 0 && isSecretFlag(value[at - 1]))))
    if (!isMembers(value)) return value
    const members = { ...value }
    const parent = path.at(-1)
    const areFreeTexts = typeof parent === 'string' && aboutKey(parent).hasFreeTexts
    for (const key in members) {
      if (aboutKey(key).isComparedAsItIs) continue
      const inner = members[key]
      const replaced = copyAt(key, inner, isSecret || isSecretPlace(value, areFreeTexts, key))
      if (replaced !== inner) members[key] = replaced
    }
    return members
  }
  return copy(root, false)
}

/** Letters of both cases with digits, or hex: a key or token, whatever its name is. */
const isRandom = (text: string): boolean => /^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)[\w+/=-]{20,}$|^[0-9a-f]{32,}$/.test(text)

/** Credentials as programs take them. A match only has to find one: the whole text is masked. */
const inCommands = [
  // curl -u admin:secret, --proxy-user=admin:secret
  /(^|[\s"'])(-[A-Za-z]{0,6}[uU]|--(proxy-)?user(name)?|--(src-|dest-)?creds|--auth|-a)[\s="']{0,9}[^\s:]{0,200}:\S/,
  /\b(authorization|cookie|x-[\w-]{0,40}(auth|signature)[\w-]{0,40})["']?\s{0,9}[:=]\s{0,9}\S/i,
  /\b(Basic|Negotiate|NTLM) [A-Za-z0-9+/]{8,}={0,2}($|["'])/,
  // mysql -psecret, sshpass -p secret, redis-cli -a secret, docker login -p secret
  /\b(mysql\w{0,9}|mariadb|sshpass|mongo\w{0,9}|login|mosquitto_[ps]ub)\b[^\n|;&]{0,200}\s-[pP]/,
  /\b(redis-cli|valkey-cli|ldap[a-z]{3,9})\b[^\n|;&]{0,200}\s-[aw]\s/,
  /\b(htpasswd|chpasswd)\b|--password-stdin|\bpass:\S|(\b|_)(pass|pwd|psk)=\S/i,
  // A token as the user of a URL, or a signed one.
  /https?:\/\/[^/@\s]{1,200}@|[?&](sig|signature|x-amz-signature|key)=/i,
]

/** Whether the text holds a credential, or is one by the arguments before it in its list. */
function isInCommand(leaf: Leaf, before: readonly unknown[]): boolean {
  const text = String(leaf)
  if (inCommands.some((pattern) => pattern.test(text))) return true
  const flag = before.at(-1)
  if (typeof flag !== 'string' || !(flag.startsWith('-') || text.startsWith('-'))) return false
  const start = before.filter(isLeaf).join(' ')
  return (
    inCommands.some((pattern) => !pattern.test(start) && pattern.test(`${start} ${text}`)) || isAfterPassword(before)
  )
}

/** `sshpass -p`, and then the password. */
const isAfterPassword = (before: readonly unknown[]): boolean =>
  /^-[pP]$/.test(String(before.at(-1))) && inCommands.some((pattern) => pattern.test(before.filter(isLeaf).join(' ')))

/** How far back a program's name is looked for. */
const mostArguments = 20

/** In doubt, a value is a secret. */
function isSecretSetting(settings: unknown, leaf: Leaf, isSecret: boolean, path: Path): boolean {
  const at = path.at(-1)
  const list = typeof at === 'number' ? valueAt(settings, path.slice(0, -1)) : null
  const before = Array.isArray(list) ? list.slice(Math.max(0, Number(at) - mostArguments), Number(at)) : []
  const text = String(leaf)
  if (isSecret || isRandom(text) || maskKnownPatterns(text) !== text) return true
  return /authorization$|^cookie$/i.test(String(at)) || isInCommand(leaf, before)
}

/** Settings with marks in place of secrets. */
export const settingsWithoutSecrets = <T>(settings: T, mark: (leaf: Leaf) => string = markOf): T =>
  mapped(settings, (leaf, isSecret, path) => (isSecretSetting(settings, leaf, isSecret, path) ? mark(leaf) : leaf)) as T

/** Not `key` and `secret`: in Cilium's chart, those are private keys, or the names of Secrets and their entries. */
const passwordKey = /(password|passwd|passphrase|token|clientSecret|^pass|^pwd|psk|dsn|authorization|^cookie)s?$/i

const hasRandomWord = (text: string): boolean =>
  /(?<![0-9a-f-])([0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})/.test(text) ||
  text
    .split(/[\s:@="',]/)
    .some((word) => word.length >= 20 && [/[a-z]/, /[A-Z]/, /\d/].every((kind) => kind.test(word)))

/** The keys whose values are credentials, or hold one, and have no long random part. Their marks would confirm a guess. */
export function guessablePasswords(settings: unknown): string[] {
  const found: string[] = []
  mapped(settings, (leaf, _isSecret, path) => {
    const [text, key, holder] = [String(leaf), path.at(-1), valueAt(settings, path.slice(0, -1))]
    const before = Array.isArray(holder) ? holder.slice(Math.max(0, Number(key) - mostArguments), Number(key)) : []
    const isPassword =
      passwordKey.test(String(key)) ||
      (key === 'value' && isSecretName(String(Object(holder).name))) ||
      isSecretFlag(before.at(-1)) ||
      maskKnownPatterns(text) !== text ||
      isInCommand(leaf, before)
    if (isPassword && !/^(true|false|)$/.test(text) && !hasRandomWord(text)) found.push(path.join('.'))
    return leaf
  })
  return found
}

/** The inventory as plans are made from it. */
export function inventoryWithoutSecrets(inventory: Inventory): Inventory {
  const { cilium } = inventory
  const wanted = cilium.wanted && { ...cilium.wanted, values: settingsWithoutSecrets(cilium.wanted.values) }
  return {
    ...inventory,
    cilium: { ...cilium, values: settingsWithoutSecrets(cilium.values), ...(wanted && { wanted }) },
  }
}

/** Where the inventory has the secrets that `inventoryWithoutSecrets` took out. */
export const secretSources = ({ cilium }: Inventory): object[] => [cilium.values, cilium.wanted?.values ?? {}]

/** More takes seconds to parse. Values for Cilium have a few KB. */
const maxYamlLength = 100_000

/** undefined: it cannot be read. The parser's errors would quote the text. */
export function parsedYaml(text: string): unknown {
  if (text.length > maxYamlLength) return undefined
  try {
    return parseYaml(text)
  } catch {
    return undefined
  }
}

/**
 * Values of a chart in YAML. Without secrets the text stays as it is, otherwise it loses its comments. If it cannot be read,
 * all of it may be secret.
 */
export const valuesWithoutSecrets = memoized((text): string => {
  const values = parsedYaml(text)
  if (values !== null && !isMembers(values)) return yamlText(markOf(text))
  const masked = settingsWithoutSecrets(values)
  const comments = text.match(/(^|\s)#.*/g)?.join('\n') ?? ''
  return isDeepStrictEqual(values, masked) && maskKnownPatterns(comments) === comments && !isInCommand(comments, [])
    ? text
    : yamlText(masked)
})

const jsonWithoutSecrets = memoized((text): string => {
  try {
    const settings = parseJson(text)
    const masked = settingsWithoutSecrets(settings, () => bare)
    return isDeepStrictEqual(settings, masked) ? text : JSON.stringify(masked, null, 2)
  } catch {
    return maskKnownPatterns(text)
  }
})

/** A message, or a file: those of CNI plugins are JSON. */
const textWithoutSecrets = (text: string): string =>
  /^\s*[{[]/.test(text) ? jsonWithoutSecrets(text) : maskKnownPatterns(text)

/** The variables that are compared with K3s' files: src/cluster/k3s/pending-flags.ts. Any other may be a secret. */
const comparedVariables =
  /^K3S_(URL|LB_SERVER_PORT|SYSTEM_DEFAULT_REGISTRY|SELINUX|RESOLV_CONF|CLUSTER_INIT|KUBECONFIG_(OUTPUT|GROUP|MODE)|DATASTORE_(ENDPOINT|(CA|CERT|KEY)FILE))$/

/** The annotation in which K3s records its variables. Of the datastore's address, only that there is one. */
function variablesWithoutSecrets(text: string): string {
  const variables = unlessThrown(() => parseJson(text))
  if (!isMembers(variables)) return bare
  const kept = Object.entries(variables)
    .filter(([name]) => comparedVariables.test(name))
    .map(([name, value]) => [name, name.endsWith('_ENDPOINT') ? bare : maskKnownPatterns(String(value))])
  return JSON.stringify(Object.fromEntries(kept))
}

/** What a node or the API answered, with marks in place of secrets. The only way into the facts. */
export const factsWithoutSecrets = <T>(facts: T): T =>
  mapped(facts, (leaf, isSecret, path) => {
    if (path.at(-1) === 'k3s.io/node-env') return variablesWithoutSecrets(String(leaf))
    if (isSecret) return path.includes('cilium') ? markOf(leaf) : bare
    if (typeof leaf !== 'string') return leaf
    return path.at(-1) === 'values' ? valuesWithoutSecrets(leaf) : textWithoutSecrets(leaf)
  }) as T

interface TextFile {
  sha256: string | null
  /** With marks. null: it stays on the node. */
  text: string | null
}

export const hasMarks = (text: string): boolean => text.includes(bare)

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
      return [path, { ...file, sha256: text === null ? null : shownDigest({ ...file, text }) }]
    }),
  )

const valueAt = (settings: unknown, path: Path): unknown =>
  path.reduce<unknown>((value, key) => (Object.hasOwn(Object(value), key) ? Object(value)[key] : undefined), settings)

/**
 * Puts the secrets back into settings in YAML. Each is looked for at the same place in the sources, which are settings too.
 * @throws FailedError when none of the sources has the secret that the mark was made of
 */
export function withSecrets(text: string, sources: readonly (string | object)[]): string {
  const known = sources.map((source) => (typeof source === 'string' ? parsedYaml(source) : source))
  const settings: unknown = parseYaml(text)
  const real = mapped(settings, (leaf, _isSecret, path) => {
    if (!isMark(leaf) || leaf === bare) return leaf
    const found = known
      .map((source) => valueAt(source, path))
      .find((value) => isLeaf(value) && !isMark(value) && markOf(value) === leaf)
    if (found !== undefined) return found
    throw new FailedError(`the secret ${path.join('.')} is not the one that the plan was made with`, {
      next: "Restore the secret's former value",
    })
  })
  return isDeepStrictEqual(settings, real) ? text : yamlText(real)
}

/** A message about settings in YAML, which may quote their secrets. */
export function messageWithoutSecrets(message: string, text: string): string {
  const redactor = createRedactor()
  const settings = parsedYaml(text)
  mapped(settings, (leaf, isSecret, path) => {
    if (isSecretSetting(settings, leaf, isSecret, path)) redactor.add(String(leaf))
    return leaf
  })
  return redactor.mask(message)
}
