import { InputError } from '../../base/errors.ts'

/** An empty line or a `#` comment, without the line break. */
interface Remark {
  readonly kind: 'remark'
  readonly text: string
}

/** `:NAME POLICY [packets:bytes]`. Only built-in chains have a policy. */
export interface Chain {
  readonly kind: 'chain'
  readonly name: string
  readonly policy: string | null
  /** `[packets:bytes]`; null: not printed. */
  readonly counters: string | null
}

/** `[packets:bytes] -A CHAIN ...` */
export interface Rule {
  readonly kind: 'rule'
  readonly chain: string
  readonly counters: string | null
  /** From `-A` to the end, as printed. A quoted comment may have line breaks. */
  readonly text: string
}

export interface Table {
  readonly kind: 'table'
  readonly name: string
  /** In the printed order. */
  readonly lines: readonly (Remark | Chain | Rule)[]
}

/** The output of iptables-save. `print(parse(text)) === text`. */
export interface Ruleset {
  readonly parts: readonly (Remark | Table)[]
}

export const tablesOf = (ruleset: Ruleset): Table[] => ruleset.parts.filter((part) => part.kind === 'table')
export const chainsOf = (table: Table): Chain[] => table.lines.filter((line) => line.kind === 'chain')
export const rulesOf = (table: Table): Rule[] => table.lines.filter((line) => line.kind === 'rule')

/** The words after `-A CHAIN`, without quotes and escapes. Not kept: most of 20,000 rules are never looked at. */
export const wordsOf = (rule: Pick<Rule, 'text'>): string[] => splitWords(rule.text).slice(2)

/** The value of an option; null: the rule does not have the option, or has it with `!`. */
export function optionOf(rule: Rule, option: string): string | null {
  const words = wordsOf(rule)
  const at = words.indexOf(option)
  return at < 0 || words[at - 1] === '!' ? null : (words[at + 1] ?? null)
}

/**
 * The target of a rule, after -j or -g. A comment may also be the word `-j`. Then the next word is an option and not a target, so it
 * is not mistaken for a jump.
 */
export function targetOf(rule: Rule): string | null {
  const words = wordsOf(rule)
  const at = words.findIndex((word, index) => {
    const next = words[index + 1]
    return (word === '-j' || word === '-g') && next !== undefined && !next.startsWith('-') && next !== '!'
  })
  return at < 0 ? null : (words[at + 1] ?? null)
}

export const commentOf = (rule: Rule): string | null => optionOf(rule, '--comment')

/** One line of the input. A rule whose comment has line breaks is one line, with the number of its first. */
interface Line {
  text: string
  number: number
}

const cut = (text: string, length = 80) => JSON.stringify(text.length > length ? `${text.slice(0, length)}...` : text)

function fail(what: string, line: number, expected: string): never {
  throw new InputError(`${what}, line ${line}: expected ${expected}`, {
    next: 'run the same command again. If the error stays, migrate cannot read this version of iptables',
  })
}

/** Joins lines that are inside the same quotes. */
function logicalLines(text: string, what: string): Line[] {
  if (text === '') return []
  const physical = text.split('\n')
  if (physical.pop() !== '') fail(what, physical.length + 1, 'a line break at the end: the text is cut off')
  const lines: Line[] = []
  for (let at = 0; at < physical.length; at++) {
    const number = at + 1
    let line = physical[at] ?? ''
    // Only in rules do quotes matter.
    for (let open = isRule(line) && endsInQuotes(line); open;) {
      const next = physical[++at]
      if (next === undefined) fail(what, number, 'the end of a quoted text')
      open = endsInQuotes(next, true)
      line += `\n${next}`
    }
    lines.push({ text: line, number })
  }
  return lines
}

const isRule = (line: string) => /^(\[\d+:\d+\] )?-A /.test(line)
const isRemark = (line: string) => line === '' || line.startsWith('#')

function parseChain({ text, number }: Line, what: string): Chain {
  const match = /^:(\S+) (\S+)(?: (\[\d+:\d+\]))?$/.exec(text)
  if (!match?.[1] || !match[2]) fail(what, number, `":CHAIN POLICY [packets:bytes]", got ${cut(text)}`)
  return { kind: 'chain', name: match[1], policy: match[2] === '-' ? null : match[2], counters: match[3] ?? null }
}

function parseRule({ text, number }: Line, what: string): Rule {
  const match = /^(?:(\[\d+:\d+\]) )?(-A (\S+)(?: [\s\S]*)?)$/.exec(text)
  const [, counters, rule, chain] = match ?? []
  if (!rule || !chain) fail(what, number, `"-A CHAIN ...", got ${cut(text)}`)
  return { kind: 'rule', chain, counters: counters ?? null, text: rule }
}

/**
 * Reads the output of iptables-save, with or without counters.
 * @param what for messages: "n1, ip-nft"
 * @throws InputError with the line's number
 */
export function parse(text: string, what = 'iptables-save'): Ruleset {
  const parts: (Remark | Table)[] = []
  const names = new Set<string>()
  let open: { name: string; number: number; lines: (Remark | Chain | Rule)[]; chains: Set<string> } | null = null
  for (const line of logicalLines(text, what)) {
    if (isRemark(line.text)) (open?.lines ?? parts).push({ kind: 'remark', text: line.text })
    else if (!open) {
      const name = /^\*(\S+)$/.exec(line.text)?.[1]
      if (name === undefined) fail(what, line.number, `"*TABLE", got ${cut(line.text)}`)
      if (names.has(name)) fail(what, line.number, `each table once; ${name} is here again`)
      names.add(name)
      open = { name, number: line.number, lines: [], chains: new Set() }
    } else if (line.text === 'COMMIT') {
      parts.push({ kind: 'table', name: open.name, lines: open.lines })
      open = null
    } else if (line.text.startsWith(':')) {
      const chain = parseChain(line, what)
      if (open.chains.has(chain.name)) fail(what, line.number, `each chain once; ${chain.name} is here again`)
      open.chains.add(chain.name)
      open.lines.push(chain)
    } else if (isRule(line.text)) {
      const rule = parseRule(line, what)
      if (!open.chains.has(rule.chain)) fail(what, line.number, `a chain of this table; ${cut(rule.chain)} is none`)
      open.lines.push(rule)
    } else fail(what, line.number, `a chain, a rule or COMMIT, got ${cut(line.text)}`)
  }
  if (open) fail(what, open.number, `COMMIT after the table ${open.name}: the text is cut off`)
  return { parts }
}

function printLine(line: Remark | Chain | Rule): string {
  if (line.kind === 'remark') return line.text
  const counters = line.counters ?? ''
  if (line.kind === 'rule') return counters === '' ? line.text : `${counters} ${line.text}`
  return `:${line.name} ${line.policy ?? '-'}${counters === '' ? '' : ` ${counters}`}`
}

/** The text of a rule set, for iptables-restore. */
export function print(ruleset: Ruleset): string {
  const lines = ruleset.parts.flatMap((part) =>
    part.kind === 'remark' ? [part.text] : [`*${part.name}`, ...part.lines.map(printLine), 'COMMIT'],
  )
  return lines.map((line) => `${line}\n`).join('')
}

/** A rule set without comments and counters, which change all the time. */
export function normalise(ruleset: Ruleset): Ruleset {
  const parts = tablesOf(ruleset).map((table) => ({
    ...table,
    lines: [
      ...chainsOf(table).map((chain) => ({ ...chain, counters: '[0:0]' })),
      ...rulesOf(table).map((rule) => ({ ...rule, counters: null })),
    ],
  }))
  return { parts }
}

/** Whether a rule set has no effect: no rules, and only built-in chains that accept. */
export const isEmpty = (ruleset: Ruleset): boolean =>
  tablesOf(ruleset).every(
    (table) => rulesOf(table).length === 0 && chainsOf(table).every((chain) => chain.policy === 'ACCEPT'),
  )

/** Whether a text ends inside quotes. `open`: it also begins inside quotes. */
function endsInQuotes(text: string, open = false): boolean {
  let inside = open
  if (!text.includes('\\')) {
    for (let at = text.indexOf('"'); at >= 0; at = text.indexOf('"', at + 1)) inside = !inside
    return inside
  }
  for (let at = 0; at < text.length; at++) {
    const char = text[at]
    if (char === '"') inside = !inside
    else if (inside && char === '\\') at++
  }
  return inside
}

/** One word: characters and quoted texts in any order. The last quote may be missing. */
const word = /(?:[^\s"]+|"(?:[^"\\]|\\[\s\S])*(?:"|\\?$))+/g

/** Splits a rule into words, as iptables-restore does. Inside quotes, a backslash escapes the next character. */
export function splitWords(text: string): string[] {
  if (!text.includes('"')) return text.match(/\S+/g) ?? []
  return (text.match(word) ?? []).map((one) =>
    one.includes('"')
      ? one.replace(/"((?:[^"\\]|\\[\s\S])*)(?:"|\\?$)/g, (_, inside: string) => inside.replace(/\\([\s\S])/g, '$1'))
      : one,
  )
}

export const chainNames = (table: Table, isOwn: (name: string) => boolean): string[] =>
  chainsOf(table)
    .map(({ name }) => name)
    .filter(isOwn)
