import type { RuleFinder } from '../../cluster/netfilter/removal.ts'
import { type Ruleset, tableOf, wordsOf } from '../../cluster/netfilter/ruleset.ts'

/**
 * migrate's own chain, which drops new connections from some addresses to a pod range. It is in the table mangle, where it does not
 * depend on the order of rules in filter.
 */
const chain = 'CNI-MIGRATE-EGRESS'
const table = 'mangle'

const jump = (podCidr: string) => `FORWARD -d ${podCidr} -m conntrack --ctstate NEW -j ${chain}`

const rulesIn = (ruleset: Ruleset) => tableOf(ruleset, table).rules
const hasJump = (ruleset: Ruleset): boolean => rulesIn(ruleset).some((rule) => wordsOf(rule).at(-1) === chain)

export const egressChainRules: RuleFinder = () => [{ table, chains: [chain], rules: [] }]

/** The addresses whose new connections are dropped. */
export const closedSources = (ruleset: Ruleset): string[] =>
  (hasJump(ruleset) ? rulesIn(ruleset) : [])
    .filter((rule) => rule.chain === chain)
    .map((rule) => (wordsOf(rule)[1] ?? '').replace(/\/32$/, ''))

const rulesFor = (sources: readonly string[]) => sources.map((source) => `-A ${chain} -s ${source}/32 -j DROP`)

/** Input for `iptables-restore --noflush` that drops new connections from these addresses. Open connections continue. */
export function closingInput(ruleset: Ruleset, sources: readonly string[], podCidr: string): string {
  return [
    `*${table}`,
    `:${chain} - [0:0]`,
    ...(hasJump(ruleset) ? [] : [`-I ${jump(podCidr).replace(' ', ' 1 ')}`]),
    ...rulesFor(sources),
    'COMMIT',
    '',
  ].join('\n')
}

/** The text of a rule set after `closingInput` was restored. */
export function closedText(text: string, sources: readonly string[], podCidr: string): string {
  const lines = [`:${chain} - [0:0]`, `-A ${jump(podCidr)}`, ...rulesFor(sources)].map((line) => `${line}\n`).join('')
  const start = /^\*mangle$/m.exec(text)?.index
  if (start === undefined) return `${text}*${table}\n:FORWARD ACCEPT [0:0]\n${lines}COMMIT\n`
  const end = text.indexOf('\nCOMMIT\n', start) + 1
  return text.slice(0, end) + lines + text.slice(end)
}
