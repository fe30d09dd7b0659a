/**
 * The commands that repeat one of the owner's rules for Cilium's pods. A copy names Cilium's interfaces where its rule names flannel's
 * bridge, and has the exceptions that come before its rule, so it stops no connection that works on flannel. There is no command for
 * a rule that can't be repeated in that way. Pure.
 */
import { sha256 } from '../../engine/json.ts'
import type { NodeCommand } from '../../engine/model.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { flannelBridge } from '../flannel/names.ts'
import { wordsOf } from '../netfilter/ruleset.ts'
import { chainCommands, isNft, type Place, shellWords, verdictIn } from './chain-commands.ts'
import type { Datapath } from './datapath.ts'
import { type BaseChain, type Condition, portRange, type Reached, type Rule, reachedFrom, valuesOf } from './rules.ts'

type Transition = Record<'from' | 'to', Datapath>

/** Whether no packet has one of these values and one of those. */
function areApart({ field, values }: Condition, { values: others }: Condition): boolean {
  const meet = (a: string, b: string): boolean => {
    if (field === 'source' || field === 'destination') return isInCidr(a, b) || isInCidr(b, a)
    if (field === 'port') return portRange(a)[0] <= portRange(b)[1] && portRange(b)[0] <= portRange(a)[1]
    return !['protocol', 'in', 'out', 'family'].includes(field) || a === b || `${a}${b}`.includes('*')
  }
  return !values.some((a) => others.some((b) => meet(a, b)))
}

/** Whether the first packet of some connection may meet both. */
function mayOverlap(one: Reached, other: Reached): boolean {
  const asked = ({ conditions }: Reached) => conditions.filter(({ isNegated }) => !isNegated)
  const isLater = ({ field, values }: Condition) =>
    field === 'state' && values.every((state) => ['established', 'related', 'invalid'].includes(state))
  return !asked(one).some((a) => isLater(a) || asked(other).some((b) => a.field === b.field && areApart(a, b)))
}

/** A rule as words, without its comment. The target has its options. */
interface Spelled {
  matches: string[]
  target: string[]
}

function spelledIptables({ text, conditions }: Rule): Spelled | null {
  // KUBE-FORWARD accepts what kube-proxy has marked for masquerading.
  if (valuesOf(conditions, 'traits').includes('masqueraded'))
    return { matches: ['-m', 'mark', '--mark', '0x4000/0x4000'], target: [] }
  const [, line] = /^\S+ -t \S+ (-A .*)$/s.exec(text) ?? []
  if (line === undefined || valuesOf(conditions, 'traits').length > 0) return null
  const all = wordsOf({ text: line })
  const comment = all.indexOf('--comment')
  const words = comment < 0 ? all : all.toSpliced(comment - 2, 4)
  const at = words.indexOf('-j')
  return at < 0 ? null : { matches: words.slice(0, at), target: words.slice(at) }
}

function spelledNft({ text }: Rule): Spelled | null {
  const line = text.slice(text.indexOf(': ') + 2).replace(/ comment "[^"]*"$/, '')
  const words: string[] = line.match(/"[^"]*"|\S+/g) ?? []
  const at = words.findIndex((word) => ['accept', 'drop', 'reject', 'return'].includes(word))
  if (at < 0 || words.includes('vmap') || words[0] === 'policy') return null
  return { matches: words.slice(0, at), target: words.slice(at) }
}

/** null: the jumps that lead to the rule have conditions of their own. */
const spelled = (base: BaseChain, { rule, conditions }: Reached): Spelled | null =>
  conditions.length > base.conditions.length + rule.conditions.length
    ? null
    : (isNft(base) ? spelledNft : spelledIptables)(rule)

const typed = (where: Place, words: readonly string[]): string =>
  shellWords(isNft(where) && words.length > 0 ? [words.join(' ')] : words)

const isNegatedAt = (words: readonly string[], at: number): boolean => words[at - 2] === '!' || words[at - 1] === '!='

/** What names Cilium's pods in place of this word. undefined: it does not name flannel's pods alone. */
function counterpartAt({ from, to }: Transition, words: readonly string[], at: number): string | undefined {
  const [word = '', option = ''] = [words[at], words[at - 1] === '!=' ? words[at - 2] : words[at - 1]]
  if (word === flannelBridge) return { '-i': 'lxc+', '-o': 'cilium_host' }[option]
  if (word === `"${flannelBridge}"`) return { iifname: '"lxc*"', oifname: '"cilium_host"' }[option]
  return to.podRanges.includes(word) ? undefined : to.podRanges[from.podRanges.indexOf(word)]
}

/** The same matches for Cilium's pods. What they rule out stays. */
const forCilium = (transition: Transition, words: readonly string[]): string[] =>
  words.map((word, at) => (isNegatedAt(words, at) ? word : (counterpartAt(transition, words, at) ?? word)))

/** For each place at which these matches rule out flannel's pods: the same matches, for Cilium's pods alone. */
const sparedPods = (transition: Transition, words: readonly string[]): string[][] =>
  words.flatMap((_, at) => {
    const counterpart = counterpartAt(transition, words, at)
    if (counterpart === undefined || !isNegatedAt(words, at)) return []
    return [words.with(at, counterpart).toSpliced(words[at - 1] === '!=' ? at - 1 : at - 2, 1)]
  })

const distinct = (lists: readonly string[][]): string[][] => [...new Map(lists.map((one) => [`${one}`, one])).values()]

/** The rules that may decide such a packet before this one does. */
function before(base: BaseChain, own: Reached, ...kinds: Rule['action']['kind'][]): Reached[] {
  const reached = reachedFrom(base)
  const ownChain = [...base.chains.values()].find((rules) => rules.includes(own.rule)) ?? []
  return reached
    .slice(
      0,
      reached.findIndex(({ rule }) => rule === own.rule),
    )
    .filter(({ rule }) => rule.action.kind !== 'return' || ownChain.includes(rule))
    .filter((one) => kinds.includes(one.rule.action.kind) && mayOverlap(one, own))
}

/** Cilium's rules come first in filter's FORWARD, and mangle comes before them. */
const placeOfCopy = (base: BaseChain): Place =>
  base.isSharedForward ? { place: { ...base.place, table: 'mangle' }, leading: 0 } : base

/** Traffic between Cilium's pods passes no rule, so a copy that named it would be found to stop working, like its rule. */
function notToPods({ to }: Transition, { conditions }: Reached): string[] {
  if (conditions.some(({ field }) => ['destination', 'in', 'out'].includes(field))) return []
  const range = to.podRanges.find((one) => valuesOf(conditions, 'source').some((source) => isInCidr(source, one)))
  return range === undefined ? [] : ['!', '-d', range]
}

/** The table mangle has no REJECT. A copy stops only new connections, because an earlier rule may accept their replies. */
function droppingCopy(transition: Transition, node: NodeFacts, base: BaseChain, own: Reached): string[] {
  const rule = spelled(base, own)
  const earlier = before(base, own, 'accept', 'return', 'goto').map((one) => spelled(base, one))
  if (rule === null || earlier.includes(null)) return []
  const matches = [...forCilium(transition, rule.matches), ...(base.isSharedForward ? notToPods(transition, own) : [])]
  const namesFlannel = (word: string) => /^"?flannel/.test(word)
  if (matches.some(namesFlannel) || (!base.isSharedForward && `${matches}` === `${rule.matches}`)) return []
  const exceptions = distinct([
    ...earlier.flatMap((one) => (one ? [one.matches, forCilium(transition, one.matches)] : [])),
    ...sparedPods(transition, matches),
  ])
  const where = placeOfCopy(base)
  const { insert, create, append } = chainCommands(node, where)
  const line = (...parts: string[]) => parts.filter(Boolean).join(' ')
  const [isNew, drop] = [isNft(where) ? 'ct state new' : '-m conntrack --ctstate NEW', verdictIn(where, 'drop')]
  if (exceptions.length === 0)
    return [insert(isNft(where) ? line(isNew, typed(where, matches), drop) : line(typed(where, matches), isNew, drop))]
  const chain = `for-cilium-${sha256(own.rule.text).slice(0, 6)}`
  return [
    [
      create(chain),
      ...exceptions.map((one) => append(line(typed(where, one), verdictIn(where, 'return')), chain)),
      append(line(typed(where, matches), drop), chain),
      insert(`${isNew} ${isNft(where) ? 'jump' : '-j'} ${chain}`),
    ].join(' && '),
  ]
}

/** For a log or a mark in filter's FORWARD. */
function plainCopy(node: NodeFacts, base: BaseChain, own: Reached): string[] {
  const rule = spelled(base, own)
  if (rule === null || before(base, own, 'accept', 'drop', 'return', 'goto').length > 0) return []
  return [chainCommands(node, placeOfCopy(base)).append(shellWords([...rule.matches, ...rule.target]))]
}

const ofNode = ({ name }: NodeFacts, commands: readonly string[]): NodeCommand[] =>
  commands.map((command) => ({ node: name, command }))

/** For a rule that would stop working. */
export function howToCopy(transition: Transition, node: NodeFacts, base: BaseChain, rule: Rule): NodeCommand[] {
  const own = reachedFrom(base).find((one) => one.rule === rule)
  if (own === undefined) return []
  return ofNode(
    node,
    rule.action.kind === 'drop' ? droppingCopy(transition, node, base, own) : plainCopy(node, base, own),
  )
}

/** For a rule that would begin to drop: what accepts or spares flannel's pods does so for Cilium's too. */
export function howToPass(transition: Transition, node: NodeFacts, base: BaseChain, dropper: Rule): NodeCommand[] {
  const reached = reachedFrom(base)
  const accepting = (matches: readonly string[]) =>
    chainCommands(node, base).insert(`${typed(base, matches)} ${verdictIn(base, 'accept')}`)
  const commands = reached.flatMap((one) => {
    const { matches = [] } = spelled(base, one) ?? {}
    // A copy comes first, where it would also accept what another rule drops.
    if (one.rule === dropper) {
      const others = reached.filter(({ rule }) => rule !== dropper && rule.action.kind === 'drop')
      return others.some((other) => mayOverlap(other, one)) ? [] : sparedPods(transition, matches).map(accepting)
    }
    const copy = forCilium(transition, matches)
    const isForFlannel = one.rule.action.kind === 'accept' && `${copy}` !== `${matches}`
    return isForFlannel && before(base, one, 'drop', 'return', 'goto').length === 0 ? accepting(copy) : []
  })
  return ofNode(node, commands)
}
