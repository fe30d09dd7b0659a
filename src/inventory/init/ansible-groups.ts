/** Both forms of Ansible's inventory. What is not understood is refused with its line: a guess could be a stranger's host. */
import { isIP } from 'node:net'
import { limits, refusePast } from '../../base/files/limits.ts'
import { mistakes, shorten, type YamlFile } from '../../base/files/yaml.ts'
import { isMembers } from '../../base/files/yaml-value.ts'
import { type Path, type Problem, problemsError } from '../problems.ts'

export type Vars = Readonly<Record<string, unknown>>

interface Group {
  /** With the variables of each line that lists the host. */
  hosts: Map<string, Vars[]>
  children: Set<string>
  vars: Record<string, unknown>
}

export type Groups = ReadonlyMap<string, Group>

const adviceFor = (file: string) => `Fix ${file}. This shows how Ansible reads it: ansible-inventory -i ${file} --graph`

/** Collects the groups of a file, within the limits. */
function collection(file: string) {
  const groups = new Map<string, Group>()
  let entries = 0
  function group(name: string): Group {
    const known = groups.getOrInsert(name, { hosts: new Map(), children: new Set(), vars: Object.create(null) })
    refusePast(limits.groups, groups.size, file)
    return known
  }
  /** @returns what is wrong with the pattern, or null */
  function addHosts({ hosts }: Group, pattern: string, vars: Vars): string | null {
    const parts = pattern.length > 300 ? [null] : pattern.split(/(\[\w*:\w+(?::\d+)?\])/).map(partOf)
    if (!parts.every((part) => part !== null)) return 'expected a host, or a range such as node[01:20] or node[a:c]'
    entries += parts.reduce((count, part) => count * part.count, 1)
    refusePast(limits.hosts, entries, file)
    const names = parts.reduce(
      (starts, { count, at }) =>
        starts.flatMap((start) => Array.from({ length: count }, (_, index) => start + at(index))),
      [''],
    )
    if (!names.every(isHostName)) return 'expected a host: a name or an address, perhaps with :port'
    for (const name of names) hosts.getOrInsert(name, []).push(vars)
    return null
  }
  return { groups, group, addHosts }
}

const isHostName = (name: string): boolean => isIP(name) !== 0 || /^(\w[\w.@-]*|\[[\da-f:]+\])(:\d+)?$/i.test(name)

/** A part of a pattern: a text, or at odd places a range. `[10:12]` has three values, `[a:c]` too. null: it is wrong. */
function partOf(text: string, place: number): { count: number; at(index: number): string } | null {
  if (place % 2 === 0) return { count: 1, at: () => text }
  const [start, last = '', by = '1'] = text.slice(1, -1).split(':')
  const first = start || '0'
  const isNumber = /^\d+$/.test(first + last)
  if (!isNumber && !/^([a-z]{2}|[A-Z]{2})$/.test(first + last)) return null
  const [from, to] = isNumber ? [Number(first), Number(last)] : [first.charCodeAt(0), last.charCodeAt(0)]
  const step = Number(by)
  if (to < from || step === 0) return null
  const written = (value: number) => (isNumber ? String(value).padStart(first.length, '0') : String.fromCharCode(value))
  return { count: Math.floor((to - from) / step) + 1, at: (index) => written(from + index * step) }
}

/** `name user="a b" # comment`: words as a shell splits them. null: a quote is not closed. */
function words(line: string): string[] | null {
  const found: string[] = []
  let isInWord = false
  for (const [piece] of line.matchAll(/\s+|"[^"\\]*(?:\\.[^"\\]*)*"|'[^']*'|[^\s"']+|["']/g)) {
    if (!isInWord && piece.startsWith('#')) break
    if (piece === '"' || piece === "'") return null
    const isBlank = /^\s/.test(piece)
    if (!isBlank) found.push((isInWord ? found.pop() : '') + (/^["']/.test(piece) ? piece.slice(1, -1) : piece))
    isInWord = !isBlank
  }
  return found
}

const isAssignment = (text: string): boolean => /^[\w.-]+\s*=/.test(text)
const assignments = (parts: readonly string[]): Vars =>
  Object.fromEntries(parts.map((part) => [part.split('=', 1)[0]?.trim(), part.slice(part.indexOf('=') + 1).trim()]))

/**
 * The INI form: `[group]`, `[group:children]`, `[group:vars]`.
 * @throws InputError with each line that is wrong
 */
export function iniGroups(text: string, file: string): Groups {
  const { groups, group, addHosts } = collection(file)
  const lines = text.split('\n')
  refusePast(limits.yamlLines, lines.length - 1, file)
  let [name, kind]: (string | undefined)[] = ['ungrouped']

  function mistakeIn(line: string): string | null {
    if (/^([#;]|$)/.test(line)) return null
    const section = /^\[([^\]:\s]+)(?::(children|vars|hosts))?\]\s*([#;].*)?$/.exec(line)
    if (section !== null) [, name, kind] = section
    const current = group(name ?? '')
    if (section !== null) return null
    if (/^\[(?![\da-f:]+\]\S)/i.test(line)) return 'expected [group], [group:children] or [group:vars]'
    const all = words(line)
    if (kind === 'vars') {
      Object.assign(current.vars, assignments([all?.join(' ') ?? line]))
      return isAssignment(line) ? null : `expected name=value in [${name}:vars]`
    }
    if (all === null) return 'a quote is not closed'
    const [first = '', ...rest] = all
    if (kind === 'children') {
      current.children.add(first)
      return rest.length === 0 ? null : `expected one group a line in [${name}:children]`
    }
    if (!rest.every(isAssignment)) return 'expected one host a line, and after it only name=value'
    return addHosts(current, first, assignments(rest))
  }

  const found = lines.flatMap((line, at) => {
    const mistake = mistakeIn(line.trim())
    return mistake === null ? [] : `${file}:${at + 1} ${mistake}`
  })
  if (found.length > 0) throw mistakes(found, adviceFor(file))
  return groups
}

const parts = ['hosts', 'children', 'vars']
const isAnsibles = (key: string): boolean => key.startsWith('ansible_')

/** A key among variables that has slid there: a host or a group, by its name or by what is below it. */
const hasSlid = ([key, value]: [string, unknown]): boolean =>
  isIP(key) !== 0 ||
  (isMembers(value) &&
    (parts.includes(key) || 'ansible_host' in value || 'ansible_ssh_host' in value || isMembers(value.hosts)))

/**
 * The YAML form: groups with `hosts`, `children` and `vars`. A line that is indented wrongly is often valid YAML.
 * @throws InputError with each key that is wrong
 */
export function yamlGroups(yaml: YamlFile): Groups {
  const { groups, group, addHosts } = collection(yaml.file)
  const problems: Problem[] = []
  const wrong = (path: Path, text: string) => problems.push({ path, key: true, text })
  const misplaced = (path: Path, expected: string) => wrong(path, `expected ${expected}; check the indentation`)

  function entriesAt(path: Path, content: unknown, expected: string): [string, unknown][] {
    if (content !== null && !isMembers(content)) misplaced(path, expected)
    return isMembers(content) ? Object.entries(content) : []
  }
  /** Ansible takes a single name in place of a map. */
  const named = (content: unknown): unknown => (typeof content === 'string' ? { [content]: null } : content)

  function varsAt(path: Path, content: unknown, expected: string): Vars {
    const entries = entriesAt(path, content, expected)
    const areOnlyNames = entries.every(([key, one]) => one === null && !key.includes('_'))
    for (const [key] of areOnlyNames ? entries : entries.filter(hasSlid))
      misplaced([...path, key], 'a variable, but this looks like a host or a group')
    return Object.fromEntries(entries)
  }

  function readGroup(path: Path, name: string, content: unknown): void {
    const current = group(name)
    if (isIP(name) !== 0 || (path.length > 1 && parts.includes(name))) misplaced(path, 'the name of a group')
    for (const [part, inner] of entriesAt(path, content, 'a group, with hosts, children or vars below it')) {
      const here = [...path, part]
      if (part === 'vars') Object.assign(current.vars, varsAt(here, inner, 'variables below it'))
      else if (part === 'children') {
        for (const [child, below] of entriesAt(here, named(inner), 'groups below it, each as "name:"')) {
          current.children.add(child)
          readGroup([...here, child], child, below)
        }
      } else if (part === 'hosts') {
        for (const [pattern, own] of entriesAt(here, named(inner), 'hosts below it, each as "name:"'))
          readHost(current, [...here, pattern], pattern, own)
      } else misplaced(here, `hosts, children or vars in the group ${shorten(name)}`)
    }
  }

  function readHost(current: Group, path: Path, pattern: string, own: unknown): void {
    if (isAnsibles(pattern) || parts.includes(pattern)) return void misplaced(path, 'the name of a host')
    const mistake = addHosts(current, pattern, varsAt(path, own, 'a host, with its variables below it'))
    if (mistake !== null) wrong(path, mistake)
  }

  for (const [name, content] of entriesAt([], yaml.value, "an inventory's groups")) readGroup([name], name, content)
  if (problems.length > 0) throw problemsError(yaml, problems, adviceFor(yaml.file))
  return groups
}
