import { InputError } from '../../base/errors.ts'

/** One ipset, as `ipset save` prints it. */
export interface IpSet {
  readonly name: string
  /** Such as `hash:ip` or `list:set`. */
  readonly type: string
  /** Its `create` and `add` lines, unchanged. */
  readonly lines: readonly string[]
}

/**
 * Reads the output of `ipset save`.
 * @throws InputError with the line's number
 */
export function parseIpsets(text: string, what = 'ipset save'): IpSet[] {
  const sets = new Map<string, { name: string; type: string; lines: string[] }>()
  for (const [index, line] of text.split('\n').entries()) {
    if (line === '') continue
    const [, command, name, type] = /^(create|add) (\S+) (\S+)/.exec(line) ?? []
    const known = name === undefined ? undefined : sets.get(name)
    if (command === 'create' && name && type && !known) sets.set(name, { name, type, lines: [line] })
    else if (command === 'add' && known) known.lines.push(line)
    else
      throw new InputError(
        `${what}, line ${index + 1}: expected "create NAME TYPE ..." or "add NAME ..." of a set above, got ${JSON.stringify(line.slice(0, 80))}`,
        { next: 'run the same command again. If the error stays, migrate cannot read this version of ipset' },
      )
  }
  return [...sets.values()]
}

export const printIpsets = (sets: readonly IpSet[]): string =>
  sets.flatMap((set) => set.lines.map((line) => `${line}\n`)).join('')

/** The names in the order in which the sets can be destroyed: first sets of sets, because their members are in use. */
export const destroyOrder = (sets: readonly IpSet[]): string[] =>
  [...sets].sort((a, b) => Number(b.type === 'list:set') - Number(a.type === 'list:set')).map((set) => set.name)

/** The output of `ipset save` after these sets are destroyed. */
export function withoutSets(text: string, names: readonly string[]): string {
  const gone = new Set(names)
  return printIpsets(parseIpsets(text).filter(({ name }) => !gone.has(name)))
}

/** Input for `ipset restore` that destroys these sets. Remove the rules that use them first. */
export const destroyScript = (names: readonly string[]): string => names.map((name) => `destroy ${name}\n`).join('')
