import { FailedError } from '../../base/errors.ts'
import { chainNames, type Rule, type Ruleset, type Table, tableOf, targetOf } from './ruleset.ts'

/*
 * Deleting one of 20,000 rules took 130 ms with iptables-nft, and all in one batch 162 ms. K3s' advice, iptables-save |
 * grep -v, leaves the pods' chains, and loses what others write meanwhile.
 */

/** What belongs to one program in one table. */
export interface OwnRules {
  readonly table: string
  /** Chains with everything in them. Jumps to them go with them, and a chain that the table lacks is skipped. */
  readonly chains: readonly string[]
  /** Single rules in chains that belong to others. */
  readonly rules: readonly Rule[]
}

/** Finds what belongs to one program in a rule set. */
export type RuleFinder = (ruleset: Ruleset) => readonly OwnRules[]

interface TableRemoval {
  /** Chains to delete, with everything in them. */
  chains: string[]
  /** Rules in chains that stay, as exact text from `-A` on. A rule that exists twice is listed twice. */
  rules: string[]
}

/** What to remove from one rule set, by table. Plain JSON. Empty: nothing. */
export type Removal = Record<string, TableRemoval>

export const isNothing = (removal: Removal): boolean => Object.keys(removal).length === 0

/** Only a rule that names one of the chains is split into words, which takes longer than all else. */
const jumpsTo = (rule: Rule, chains: ReadonlySet<string>): boolean =>
  chains.size > 0 &&
  (rule.text.match(/(?<=\s-[jg]\s+)\S+/g) ?? []).some((name) => chains.has(name) || name.includes('"')) &&
  chains.has(targetOf(rule) ?? '')

/** Everything that the finders find, and all jumps to it. */
export function planRemoval(ruleset: Ruleset, finders: readonly RuleFinder[]): Removal {
  const found = finders.flatMap((find) => find(ruleset))
  const removal: Removal = {}
  for (const table of ruleset) {
    const own = found.filter((one) => one.table === table.name)
    const [ownChains, ownRules] = [new Set(own.flatMap((one) => one.chains)), new Set(own.flatMap((one) => one.rules))]
    const chains = chainNames(table, (name) => ownChains.has(name))
    // Rules in a deleted chain go with it. Jumps to it are listed, because the kernel keeps a chain that has jumps.
    const rules = table.rules
      .filter((rule) => !ownChains.has(rule.chain) && (ownRules.has(rule) || jumpsTo(rule, ownChains)))
      .map((rule) => rule.text)
    if (chains.length + rules.length > 0) removal[table.name] = { chains, rules }
  }
  return removal
}

/** filter comes first. If nat then fails, its rules still show which FORWARD rules were flannel's. */
const inOrder = (removal: Removal) =>
  Object.entries(removal).sort(([a], [b]) => Number(b === 'filter') - Number(a === 'filter'))

function oneLine(text: string): string {
  // iptables allows line breaks in comments. In this input, the rest of the comment would be read as commands.
  if (/[\n\r]/.test(text))
    throw new FailedError(`a rule cannot be removed, because its comment has a line break: ${text}`, {
      next: 'delete the rule yourself with iptables -D, then plan again',
    })
  return text
}

/**
 * Input for `iptables-restore -w --noflush` that removes these chains and rules and touches nothing else. Each table is one atomic
 * transaction: if a line fails, the table stays as it was.
 */
export function removalScript(removal: Removal): string {
  return inOrder(removal)
    .flatMap(([table, { chains, rules }]) => [
      `*${table}`,
      ...chains.map((chain) => `:${chain} - [0:0]`),
      ...rules.map((rule) => oneLine(rule).replace(/^-A /, '-D ')),
      ...chains.map((chain) => `-X ${chain}`),
      'COMMIT',
    ])
    .map((line) => `${line}\n`)
    .join('')
}

/** The rule set after the removal. Everything else keeps its text and order. */
export const applyRemoval = (ruleset: Ruleset, removal: Removal): Ruleset =>
  ruleset.map((table) => {
    const [chains, rules] = [new Set(removal[table.name]?.chains), new Set(removal[table.name]?.rules)]
    return {
      name: table.name,
      chains: table.chains.filter(({ name }) => !chains.has(name)),
      rules: table.rules.filter(({ chain, text }) => !chains.has(chain) && !rules.has(text)),
    }
  })

/** `-I` lines that put a chain's removed rules back at their old places between the present ones. */
function returnedTo(chain: string, saved: readonly Rule[], now: readonly Rule[], removed: readonly string[]): string[] {
  const wanted = new Map<string, number>()
  for (const text of removed) wanted.set(text, (wanted.get(text) ?? 0) + 1)
  // Where each text is now, the last place first.
  const places = Map.groupBy(now.keys().toArray().toReversed(), (place) => now[place]?.text)
  const lines: string[] = []
  // The number of present rules before the next one to insert.
  let passed = 0
  for (const { text } of saved) {
    const own = places.get(text) ?? []
    while ((own.at(-1) ?? passed) < passed) own.pop()
    const at = own.at(-1)
    const count = wanted.get(text) ?? 0
    if (at !== undefined) passed = at + 1
    else if (count > 0)
      lines.push(`-I ${chain} ${passed + lines.length + 1}${oneLine(text).slice(`-A ${chain}`.length)}`)
    if (count > 0) wanted.set(text, count - 1)
  }
  return lines
}

function tableLines(saved: Table, now: Table, { chains, rules }: TableRemoval): string[] {
  const there = new Set(now.chains.map(({ name }) => name))
  const missing = new Set(chains.filter((name) => !there.has(name)))
  const standing = Map.groupBy(now.rules, ({ chain }) => chain)
  const emptied = saved.rules.filter(({ chain }) => missing.has(chain))
  const others = [...Map.groupBy(saved.rules, ({ chain }) => chain)].filter(([chain]) => !chains.includes(chain))
  return [
    ...[...missing].map((name) => `:${name} - [0:0]`),
    ...emptied.map(({ text }) => oneLine(text)),
    ...others.flatMap(([chain, list]) => returnedTo(chain, list, standing.get(chain) ?? [], rules)),
  ]
}

/**
 * Input for `iptables-restore -w --noflush` that undoes a removal: rules return to their old places between those of others. Each
 * table is one transaction. Rules that exist are left alone. Empty: everything is there.
 */
export function returnScript(saved: Ruleset, now: Ruleset, removal: Removal): string {
  return saved
    .flatMap((table) => {
      const one = removal[table.name]
      const lines = one === undefined ? [] : tableLines(table, tableOf(now, table.name), one)
      return lines.length === 0 ? [] : [`*${table.name}`, ...lines, 'COMMIT']
    })
    .map((line) => `${line}\n`)
    .join('')
}
