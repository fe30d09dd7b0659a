/** The owner's part of what iptables-save prints, as base chains. Pure. */
import type { RulesetName } from '../netfilter/facts.ts'
import { parse, type Rule as SavedRule, targetOf, wordsOf } from '../netfilter/ruleset.ts'
import {
  type Action,
  always,
  type BaseChain,
  type Condition,
  type Field,
  is,
  isEchoRequest,
  type Rule,
  synHas,
} from './rules.ts'

const ofKubernetes = /^(KUBE-|CNI-|FLANNEL-|(OLD_)?CILIUM_)/

const priorities = new Map(Object.entries({ raw: -300, mangle: -150, nat: -100, filter: 0, security: 50 }))

const fields = new Map<string, Field>([
  ['-s', 'source'],
  ['-d', 'destination'],
  ['-i', 'in'],
  ['-o', 'out'],
  ['-p', 'protocol'],
  ['--dport', 'port'],
  ['--dports', 'port'],
  ['--ports', 'port'],
  ['--ctorigdst', 'originalDestination'],
  ['--ctorigdstport', 'originalPort'],
  ['--ctstate', 'state'],
  ['--state', 'state'],
  ['--dst-type', 'destinationType'],
])

interface Option {
  name: string
  values: string[]
  isNegated: boolean
}

function optionsOf(words: readonly string[]): Option[] {
  const options: Option[] = []
  for (let at = 0; at < words.length; at++) {
    const word = words[at] ?? ''
    // A comment may look like an option.
    if (word === '--comment') at++
    else if (word.startsWith('-')) options.push({ name: word, values: [], isNegated: words[at - 1] === '!' })
    else if (word !== '!') options.at(-1)?.values.push(word)
  }
  return options.filter(({ name }) => name !== '-m')
}

function conditionOf({ name, values, isNegated }: Option): Condition {
  const [value = '', second = ''] = values
  const field = fields.get(name)
  if (field === 'in' || field === 'out') return is(field, [value.replace(/\+$/, '*')], isNegated)
  if (field === 'port' || field === 'originalPort') return is(field, value.replaceAll(':', '-').split(','), isNegated)
  if (field !== undefined) return is(field, value.toLowerCase().split(','), isNegated)
  if (name === '--tcp-flags') return always(synHas(value, second) !== isNegated)
  if (name === '--icmp-type' || name === '--icmpv6-type') return always(isEchoRequest(value) !== isNegated)
  if (name === '--ctdir') return always(value === 'ORIGINAL')
  // Fragments, routing headers, and the sources that rpfilter takes for forged.
  if (['-f', '--rt-type', '--invert'].includes(name)) return always(isNegated)
  if (name === '--validmark' || name === '--loose') return always(true)
  return is('assumed', [[name, ...values].join(' ')], isNegated)
}

function actionOf(target: Option | undefined, chains: ReadonlySet<string>): Action {
  const [name = ''] = target?.values ?? []
  if (chains.has(name)) return { kind: target?.name === '-g' ? 'goto' : 'jump', chain: name }
  if (['DROP', 'REJECT', 'TARPIT'].includes(name)) return { kind: 'drop' }
  return { kind: name === 'ACCEPT' ? 'accept' : name === 'RETURN' ? 'return' : 'other' }
}

/** Of Kubernetes' rules only those count that accept a packet before the owner's next rule sees it. */
function ruleOf(saved: SavedRule, place: string, chains: ReadonlySet<string>): Rule[] {
  const text = `${place} ${saved.text}`
  const accepting = (trait: string): Rule[] => [
    { text, conditions: [is('traits', [trait])], action: { kind: 'accept' } },
  ]
  if (/ (-j FLANNEL-FWD|--mark 0x20000\/0x20000 -j ACCEPT)$/.test(text)) return accepting('of-pod')
  if (text.endsWith(' -j KUBE-FORWARD')) return accepting('masqueraded')
  const options = optionsOf(wordsOf(saved))
  const at = options.findIndex(({ name }) => name === '-j' || name === '-g')
  if (ofKubernetes.test(options[at]?.values[0] ?? '') || /--comment "?(flanneld|cni-migrate)/.test(text)) return []
  const conditions = (at < 0 ? options : options.slice(0, at)).map(conditionOf)
  return [{ text, conditions, action: actionOf(options[at], chains) }]
}

/** @param node for messages */
export function chainsOfIptables(name: RulesetName, saved: string, node: string): BaseChain[] {
  const isShared = /^:(KUBE-|FLANNEL-|CILIUM_)/m.test(saved)
  const program = name.replace('-', 'tables-')
  return parse(saved, `${node}: ${name}`).flatMap((table) => {
    const place = `${program} -t ${table.name}`
    const names = new Set(table.chains.map((chain) => chain.name))
    const own = table.rules.filter(({ chain }) => !ofKubernetes.test(chain))
    const chains = new Map(
      [...Map.groupBy(own, ({ chain }) => chain)].map(([chain, rules]) => [
        chain,
        rules.flatMap((rule) => ruleOf(rule, place, names)),
      ]),
    )
    return table.chains
      .filter(({ policy }) => policy !== null)
      .map((chain): BaseChain => {
        const drops = chain.policy === 'DROP'
        const leadsToKubernetes = own
          .filter((rule) => rule.chain === chain.name)
          .map((rule) => ofKubernetes.test(targetOf(rule) ?? ''))
        return {
          place: { program, table: table.name, chain: chain.name },
          leading: [...leadsToKubernetes, false].indexOf(false),
          hook: chain.name.toLowerCase(),
          priority: priorities.get(table.name) ?? 0,
          conditions: [is('family', [name.startsWith('ip6') ? 'ipv6' : 'ipv4'])],
          rules: chains.get(chain.name) ?? [],
          policy: drops ? { text: `${place} -P ${chain.name} DROP`, conditions: [], action: { kind: 'drop' } } : null,
          chains,
          isSharedForward: isShared && table.name === 'filter' && chain.name === 'FORWARD',
        }
      })
  })
}
