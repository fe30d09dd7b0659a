/** One rule, as `nft list` prints it. Pure. */
import { type Action, always, type Condition, type Field, is, isEchoRequest, type Rule, synHas } from './rules.ts'

/** The elements of a table's sets and maps, by `@name`. */
export type Sets = ReadonlyMap<string, readonly string[]>

/** What a selector reads, and what it implies. */
const selectors = new Map<string, [Field, ...Condition[]]>([
  ['ip saddr', ['source', is('family', ['ipv4'])]],
  ['ip daddr', ['destination', is('family', ['ipv4'])]],
  ['ip protocol', ['protocol', is('family', ['ipv4'])]],
  ['ip6 saddr', ['source', is('family', ['ipv6'])]],
  ['ip6 daddr', ['destination', is('family', ['ipv6'])]],
  ['ip6 nexthdr', ['protocol', is('family', ['ipv6'])]],
  ['meta nfproto', ['family']],
  ['meta protocol', ['family']],
  ['meta l4proto', ['protocol']],
  ['tcp dport', ['port', is('protocol', ['tcp'])]],
  ['udp dport', ['port', is('protocol', ['udp'])]],
  ['sctp dport', ['port', is('protocol', ['sctp'])]],
  ['th dport', ['port']],
  ['iifname', ['in']],
  ['iif', ['in']],
  ['oifname', ['out']],
  ['oif', ['out']],
  ['ct state', ['state']],
  ['ct status', ['state']],
  ['ct original proto-dst', ['originalPort']],
  ['ct original ip daddr', ['originalDestination', is('family', ['ipv4'])]],
  ['ct original ip6 daddr', ['originalDestination', is('family', ['ipv6'])]],
  ['fib daddr type', ['destinationType']],
])

const families: Record<string, string> = { ip: 'ipv4', ip6: 'ipv6' }

const selector = `(?:${[...selectors.keys()].join('|')})`
const word = '(?:\\{[^{}]*\\}|"[^"]*"|\\S+)'
const flags = '(?:\\([a-z |]+\\)|[\\w,]+(?: \\| \\w+)*)'
const atStart = (pattern: string): RegExp => new RegExp(`^(?:${pattern})(?: |$)`)

/** One way to meet a part of a rule. */
interface Reading {
  conditions: Condition[]
  action?: Action
}

/** Without what follows an element, such as its timeout. */
export const elementsOf = (list: string): string[] =>
  list
    .replace(/ (comment "[^"]*"|(timeout|expires) \w+|counter( packets \d+ bytes \d+)?)|[{}"]/g, '')
    .split(',')
    .map((one) => one.trim())
    .filter(Boolean)

function actionOf(verdict: string): Action {
  const [kind, chain = ''] = verdict.split(' ')
  if (kind === 'jump' || kind === 'goto') return { kind, chain }
  if (kind === 'drop' || kind === 'reject') return { kind: 'drop' }
  return { kind: kind === 'accept' || kind === 'return' ? kind : 'other' }
}

function conditionsOf(name: string, values: readonly string[], isNegated = false): Condition[] {
  const [field = 'assumed', ...implied] = selectors.get(name) ?? []
  const named = name === 'meta protocol' ? values.map((one) => families[one] ?? one) : values
  const hasInterval = name.endsWith('addr') && values.some((one) => one.includes('-'))
  return [...implied, hasInterval ? is('assumed', [`${name} ${values}`], isNegated) : is(field, named, isNegated)]
}

function portsBy(operator: string, limit: number): string {
  const gap = operator.endsWith('=') ? 0 : 1
  return operator.startsWith('<') ? `0-${limit - gap}` : `${limit + gap}-65535`
}

function comparison([left = '', operator = '', right = '']: readonly string[], sets: Sets): Reading[] {
  const names = left.split(' . ')
  const elements = right.startsWith('@') ? sets.get(right) : elementsOf(right)
  const isNegated = operator.startsWith('!')
  const isOrder = /[<>]/.test(operator)
  if (isOrder && left.endsWith('dport')) return [{ conditions: conditionsOf(left, [portsBy(operator, Number(right))]) }]
  if (elements === undefined || isOrder || (isNegated && names.length > 1)) {
    const implied = names.flatMap((name) => conditionsOf(name, []).slice(0, -1))
    return [{ conditions: [...implied, is('assumed', [`${left} ${right}`], isNegated)] }]
  }
  if (names.length === 1 && operator !== 'vmap') return [{ conditions: conditionsOf(left, elements, isNegated) }]
  return elements.map((element) => {
    const [key = '', verdict] = element.split(' : ')
    const values = key.split(' . ')
    return {
      conditions: key === '*' ? [] : names.flatMap((name, at) => conditionsOf(name, [values[at] ?? ''])),
      ...(verdict && { action: actionOf(verdict) }),
    }
  })
}

const met = (...conditions: Condition[]): Reading[] => [{ conditions }]
const ofSyn = (isMet: boolean, operator?: string): Reading[] =>
  met(is('protocol', ['tcp']), always(isMet !== (operator === '!=')))

/** The first that fits reads the next part of a rule. */
const parts: [RegExp, (groups: string[], sets: Sets) => Reading[]][] = [
  [atStart(`(${selector}(?: \\. ${selector}){0,4}) (?:(!=?|==|[<>]=?|vmap) )?(?![.&] |!= )(${word})`), comparison],
  [
    atStart('(accept|drop|return|continue|(?:jump|goto) \\S+|(?:reject|masquerade|snat|dnat|redirect|queue)\\b.*)'),
    ([verdict = '']) => [{ conditions: [], action: actionOf(verdict) }],
  ],
  [atStart(`counter(?: name ${word}| packets \\d+ bytes \\d+)?|comment ${word}|notrack`), () => met()],
  [atStart(`log(?: (?:prefix|level|group|snaplen|flags) ${word})*|(?:meta|ct) \\w+ set ${word}`), () => met()],
  [atStart(`tcp flags & (${flags}) ([!=]=) (${flags})`), ([mask = '', op, set = '']) => ofSyn(synHas(mask, set), op)],
  [atStart('tcp flags (?:(!=) )?(\\S+) / (\\S+)'), ([op, set = '', mask = '']) => ofSyn(synHas(mask, set), op)],
  [atStart('tcp flags (!)? ?([a-z,]+)'), ([not, any = '']) => ofSyn(any.includes('syn') === (not === undefined))],
  // A forged source has no route back.
  [atStart('fib saddr(?: \\. \\w+){0,3} (?:oif|check) (\\w+)'), ([result]) => met(always(result === 'exists'))],
  [
    atStart(`icmp(v6)? type (!= )?(${word})`),
    ([v6, not, types = '']) =>
      met(is('protocol', [v6 ? 'ipv6-icmp' : 'icmp']), always(elementsOf(types).some(isEchoRequest) === !not)),
  ],
  [atStart(`(?:icmp|icmpv6|igmp|rt) \\w+ (?:!= )?${word}`), () => met(always(false))],
]
const anyWord = new RegExp(`^ *${word}? ?`)

/** Beyond these, the rest of a rule counts as not understood. */
const [mostParts, mostReadings] = [64, 1000]

/** Several, if it has a verdict map or a set of concatenations. @param place its table and chain */
export function rulesOfNft(line: string, place: string, sets: Sets): Rule[] {
  let readings = met()
  let [rest, unknown] = [line, '']
  for (let count = 0; rest !== '' && count < mostParts; count++) {
    const [pattern = anyWord, read] = parts.find(([one]) => one.test(rest)) ?? []
    const [taken = rest, ...groups] = pattern.exec(rest) ?? []
    const next = read?.(groups, sets)
    rest = rest.slice(taken.length)
    if (next === undefined || next.length * readings.length > mostReadings) unknown += taken
    else
      readings = readings.flatMap((one) =>
        next.map((other) => ({ ...one, ...other, conditions: [...one.conditions, ...other.conditions] })),
      )
  }
  const assumed = `${unknown}${rest}`.trim()
  return readings.map(({ conditions, action = { kind: 'other' } }) => ({
    text: `${place}: ${line}`,
    conditions: assumed === '' ? conditions : [...conditions, is('assumed', [assumed])],
    action,
  }))
}
