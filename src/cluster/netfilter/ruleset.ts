import { InputError } from '../../base/errors.ts'

/** `:NAME POLICY [packets:bytes]`. Only built-in chains have a policy. */
interface Chain {
  readonly name: string
  readonly policy: string | null
}

/** `[packets:bytes] -A CHAIN ...` */
export interface Rule {
  readonly chain: string
  readonly counters: string | null
  /** From `-A` to the end, as printed. A quoted comment may have line breaks. */
  readonly text: string
}

/** Its chains and rules are in the printed order. */
export interface Table {
  readonly name: string
  readonly chains: readonly Chain[]
  readonly rules: readonly Rule[]
}

/** The output of iptables-save, without its `#` comments. */
export type Ruleset = readonly Table[]

/** An empty one, if the rule set lacks it. */
export const tableOf = (ruleset: Ruleset, name: string): Table =>
  ruleset.find((table) => table.name === name) ?? { name, chains: [], rules: [] }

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
export function targetOf(rule: Pick<Rule, 'text'>): string | null {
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
  const match = /^:(\S+) (\S+)(?: \[\d+:\d+\])?$/.exec(text)
  if (!match?.[1] || !match[2]) fail(what, number, `":CHAIN POLICY [packets:bytes]", got ${cut(text)}`)
  return { name: match[1], policy: match[2] === '-' ? null : match[2] }
}

function parseRule({ text, number }: Line, what: string): Rule {
  const match = /^(?:(\[\d+:\d+\]) )?(-A (\S+)(?: [\s\S]*)?)$/.exec(text)
  const [, counters, rule, chain] = match ?? []
  if (!rule || !chain) fail(what, number, `"-A CHAIN ...", got ${cut(text)}`)
  return { chain, counters: counters ?? null, text: rule }
}

/**
 * Reads the output of iptables-save, with or without counters.
 * @param what for messages: "n1, ip-nft"
 * @throws InputError with the line's number
 */
export function parse(text: string, what = 'iptables-save'): Ruleset {
  const tables = new Map<string, Table>()
  let open: { name: string; number: number; chains: Map<string, Chain>; rules: Rule[] } | null = null
  for (const line of logicalLines(text, what)) {
    if (isRemark(line.text)) continue
    if (!open) {
      const name = /^\*(\S+)$/.exec(line.text)?.[1]
      if (name === undefined) fail(what, line.number, `"*TABLE", got ${cut(line.text)}`)
      if (tables.has(name)) fail(what, line.number, `each table once; ${name} is here again`)
      open = { name, number: line.number, chains: new Map(), rules: [] }
    } else if (line.text === 'COMMIT') {
      tables.set(open.name, { name: open.name, chains: [...open.chains.values()], rules: open.rules })
      open = null
    } else if (line.text.startsWith(':')) {
      const chain = parseChain(line, what)
      if (open.chains.has(chain.name)) fail(what, line.number, `each chain once; ${chain.name} is here again`)
      open.chains.set(chain.name, chain)
    } else if (isRule(line.text)) {
      const rule = parseRule(line, what)
      if (!open.chains.has(rule.chain)) fail(what, line.number, `a chain of this table; ${cut(rule.chain)} is none`)
      open.rules.push(rule)
    } else fail(what, line.number, `a chain, a rule or COMMIT, got ${cut(line.text)}`)
  }
  if (open) fail(what, open.number, `COMMIT after the table ${open.name}: the text is cut off`)
  return [...tables.values()]
}

/** The text of a rule set, as facts have it: without its counters, which change all the time. */
export function print(ruleset: Ruleset): string {
  const lines = ruleset.flatMap(({ name, chains, rules }) => [
    `*${name}`,
    ...chains.map((chain) => `:${chain.name} ${chain.policy ?? '-'} [0:0]`),
    ...rules.map(({ text }) => text),
    'COMMIT',
  ])
  return lines.map((line) => `${line}\n`).join('')
}

/** Whether a rule set has no effect: no rules, and only built-in chains that accept. */
export const isEmpty = (ruleset: Ruleset): boolean =>
  ruleset.every(({ chains, rules }) => rules.length === 0 && chains.every(({ policy }) => policy === 'ACCEPT'))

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
  table.chains.map(({ name }) => name).filter(isOwn)
