import { InputError } from '../../base/errors.ts'

/** One flag to set in one file. */
export interface FlagEdit {
  key: string
  value: string
}

export const defaultConfig = '/etc/rancher/k3s/config.yaml'

const ownEnding = '-cni-migrate.yaml'
export const isOwnDropIn = (path: string): boolean => path.endsWith(ownEnding)

/**
 * A drop-in of our own, beside the configuration file that K3s reads. It needs no config.yaml, and wins because its name
 * sorts last.
 * @param present paths of K3s' files
 */
export function dropInPath(config = defaultConfig, present: readonly string[] = []): string {
  const folder = `${config}.d/`
  const last =
    present
      .filter((path) => path.startsWith(folder))
      .sort()
      .at(-1) ?? ''
  if (isOwnDropIn(last)) return last
  return ['90', 'zz'].map((start) => folder + start + ownEnding).find((path) => path > last) ?? last + ownEnding
}

/** The edits as words of a command line. */
export const asArguments = (edits: readonly FlagEdit[]): string =>
  edits.map(({ key, value }) => `--${key}=${value}`).join(' ')

/**
 * Sets a top-level key of a K3s configuration file, and changes no other byte.
 * @throws InputError when the key is not written as a plain `key: value`: as a list, `key+` or an anchor
 */
export function editYaml(text: string, { key, value }: FlagEdit, path: string): string {
  const next = `write the present value of ${key} there as a plain "key: value", then plan again`
  const lines = text.split(/(?<=\n)/)
  let found = false
  for (const [index, line] of lines.entries()) {
    const [prefix, , name, plus] = /^(['"]?)([A-Za-z0-9-]+)(\+?)\1[ \t]*:[ \t]*/.exec(line) ?? []
    if (prefix === undefined || name !== key) continue
    const [written = ''] = line.slice(prefix.length).split(/[ \t]#/, 1)
    const old = written.trimEnd()
    const rest = line.slice(prefix.length + old.length)
    if (plus === '+' || old === '' || /^[[{&*|>#]/.test(old))
      throw new InputError(`${path}, line ${index + 1}: expected ${key} as a plain "key: value"`, { next })
    // If the file has the key twice, K3s uses the last one. Both are set, so that readers of the file see one value.
    lines[index] = prefix + value + rest
    found = true
  }
  if (!found) throw new InputError(`${path}: expected a line "${key}: ..."`, { next })
  return lines.join('')
}

/**
 * Sets an argument in a unit's ExecStart, and changes no other byte. Understands `--key=old`, the same in quotes, and
 * the two lines that install.sh writes.
 */
export function editUnit(text: string, { key, value }: FlagEdit, path: string): string {
  const joined = new RegExp(`(^|[\\s'"])(--${key}=)([^\\s'"\\\\]*)`, 'gm')
  if (joined.test(text)) return text.replace(joined, `$1$2${value}`)
  const two = new RegExp(
    `(^|[\\s])((['"]?)--${key}\\3\\s+(?:\\\\\\r?\\n\\s*)?(['"]?))([^\\s'"\\\\-][^\\s'"\\\\]*)\\4`,
    'gm',
  )
  if (two.test(text)) return text.replace(two, `$1$2${value}$4`)
  // A boolean flag without a value, such as '--disable-network-policy', means true.
  const bare = new RegExp(`(^|\\s)(['"]?)--${key}\\2(?=\\s|$)`, 'gm')
  if (bare.test(text)) return text.replace(bare, `$1$2--${key}=${value}$2`)
  throw new InputError(`${path}: expected --${key} in ExecStart`, {
    next: `write the present value there as --${key}=VALUE, then plan again`,
  })
}

/** The value of an argument that `editUnit` can set. Of several, K3s takes the last. */
export function argumentIn(unit: string, key: string): string {
  const written = new RegExp(
    `[\\s'"]--${key}(?![\\w-])(?:(?:=|['"]?[ \\t]+(?:\\\\\\r?\\n\\s*)?['"]?)([^\\s'"\\\\-][^\\s'"\\\\]*))?`,
    'g',
  )
  return [...unit.replace(/^\s*[#;].*$/gm, '').matchAll(written)].at(-1)?.[1] ?? 'true'
}

/** The value of a key that `editYaml` can set, as it is written. */
export const settingIn = (yaml: string, key: string): string =>
  [...yaml.matchAll(new RegExp(`^['"]?${key}['"]?[ \\t]*:[ \\t]*(\\S+)`, 'gm'))].at(-1)?.[1] ?? ''

const heading = '# Written by cni-migrate. Its rollback deletes this file.\n'

/** Whether a run may have written this line of our drop-in. */
export const isOwnLine = (line: string): boolean =>
  line === heading.trim() ||
  /^((flannel-backend|disable-network-policy|disable-kube-proxy|disable\+): [\w-]+)?$/.test(line)

/**
 * Sets flags in our drop-in, and adds those that it does not have.
 * @param text the drop-in; empty when it does not exist yet
 */
export function editDropIn(text: string, edits: readonly FlagEdit[]): string {
  const start = text === '' ? heading : text
  return edits.reduce((now, edit) => {
    const line = `${edit.key}: ${edit.value}`
    const adds = edit.key.endsWith('+')
    if (adds && now.split('\n').includes(line)) return now
    const isSet = !adds && new RegExp(`^${edit.key}:`, 'm').test(now)
    return isSet ? editYaml(now, edit, dropInPath()) : `${now}${now.endsWith('\n') ? '' : '\n'}${line}\n`
  }, start)
}

/**
 * Takes these edits out of our drop-in, and leaves every other line. So steps that share the file can be undone in any order.
 * @param former the file before the edits
 * @returns null: no setting is left
 */
export function uneditDropIn(text: string, edits: readonly FlagEdit[], former: string): string | null {
  const lines = text.split(/(?<=\n)/).flatMap((line) => {
    if (line === heading && former === '') return []
    const edit = edits.find(({ key, value }) => line.replace(/[ \t]#.*/, '').trimEnd() === `${key}: ${value}`)
    if (edit === undefined) return line
    const start = edit.key.endsWith('+') ? `${edit.key}: ${edit.value}` : `${edit.key}:`
    return former.split(/(?<=\n)/).findLast((one) => one.startsWith(start)) ?? []
  })
  return lines.some((line) => /^[^#\s]/.test(line)) ? lines.join('') : null
}
