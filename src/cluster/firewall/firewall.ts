/** All rules of a node's owner, and which packets they stop. Pure. */
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { type RulesetName, rulesetNames } from '../netfilter/facts.ts'
import type { Datapath } from './datapath.ts'
import { chainsOfEbtables } from './from-ebtables.ts'
import { chainsOfIptables } from './from-iptables.ts'
import { chainsOfNft } from './from-nft.ts'
import type { Choice, Passage } from './passages.ts'
import {
  type BaseChain,
  type Condition,
  dropperOf,
  meets,
  meetsAll,
  type Packet,
  type Reached,
  type Rule,
  reachedFrom,
  valuesOf,
} from './rules.ts'

export interface Firewall {
  node: NodeFacts
  /** `closers`: those of `reached` that drop or reject. */
  chains: (BaseChain & { reached: Reached[]; closers: Reached[] })[]
  /** Tables of nftables that were not read or not understood. */
  unread: string[]
}

/** It chooses ports or verdicts in a way that is not understood. */
const isUnjudged = ({ conditions }: Rule): boolean =>
  conditions.some(
    ({ field, values }) =>
      field === 'assumed' && /dport|vmap|@th,|--u32|--bytecode|^--match-set \S+ \w+,dst/.test(`${values}`),
  )

export const unjudgedRules = ({ chains }: Firewall): string[] =>
  chains.flatMap(({ reached }) => reached.flatMap(({ rule }) => (isUnjudged(rule) ? rule.text : [])))

/** A block list has thousands of rules that differ only in the source. These many stand for it. */
const mostAlike = 8

const isOnlyNew = ({ field, values, isNegated }: Condition): boolean =>
  field === 'state' && !isNegated && `${values}` === 'new'

/** The same for two rules that do the same to the first packet of the same connections, in any table. */
const effectOf = ({ rule, conditions }: Reached): string =>
  JSON.stringify(
    rule.action.kind === 'drop'
      ? [conditions.filter((one) => !isOnlyNew(one))]
      : [conditions, rule.text.split(' -j ')[1]],
  )

/** Whether a rule of the FORWARD that Kubernetes uses is in another chain of that hook too, where Cilium's rules do not come first. */
export function copiesIn(chains: readonly (BaseChain & { reached: Reached[] })[]): (one: Reached) => boolean {
  const elsewhere = chains.filter(({ hook, isSharedForward }) => hook === 'forward' && !isSharedForward)
  const repeated = new Set(elsewhere.flatMap(({ reached }) => reached.map(effectOf)))
  return (one) => repeated.has(effectOf(one))
}

/** @param isSafe such a rule keeps its effect, and so can't stand for the others of its list */
function closersOf(reached: readonly Reached[], isSafe: (one: Reached) => boolean): Reached[] {
  const alike = Map.groupBy(
    reached.filter(({ rule }) => rule.action.kind === 'drop' && !isUnjudged(rule)),
    ({ conditions }) => JSON.stringify(conditions.filter(({ field, isNegated }) => field !== 'source' || isNegated)),
  )
  // The rule for all other sources comes last.
  return [...alike.values()].flatMap((some) => {
    const first = some.length <= mostAlike ? some : [...some.filter((one) => !isSafe(one)), ...some].slice(0, mostAlike)
    return some.filter((one, at) => first.includes(one) || at === some.length - 1)
  })
}

const isOfBridges = (table: string): boolean => table.startsWith('bridge ')

/** They see only frames that pass a bridge, and no passage describes those. */
export const bridgeChainsOf = ({ netfilter }: NodeFacts): BaseChain[] => [
  ...Object.entries(netfilter.nftListings ?? {}).flatMap(
    ([table, listing]) => (isOfBridges(table) ? chainsOfNft(table, listing) : null) ?? [],
  ),
  ...Object.entries(netfilter.ebtables ?? {}).flatMap(([table, listing]) => chainsOfEbtables(table, listing)),
]

export function firewallOf(node: NodeFacts): Firewall {
  const { rulesets, nftTables, nftListings = {} } = node.netfilter
  const listings = new Map(Object.entries(nftListings))
  const tables = nftTables
    .filter((table) => !/ (kube-proxy|flannel-ipv[46]|cni[-_]migrate.*)$/.test(table))
    .map((table) => {
      const listing = listings.get(table)
      return { table, chains: listing === undefined ? null : chainsOfNft(table, listing) }
    })
  const all = [
    ...rulesetNames.flatMap((name) => chainsOfIptables(name, rulesets[name] ?? '', node.name)),
    ...tables.flatMap(({ table, chains }) => (isOfBridges(table) ? [] : (chains ?? []))),
  ].map((base) => ({ ...base, reached: reachedFrom(base) }))
  const isCopied = copiesIn(all)
  return {
    node,
    chains: all.map((base) => ({
      ...base,
      closers: closersOf(base.reached, (one) => base.isSharedForward && isCopied(one)),
    })),
    unread: tables.flatMap(({ table, chains }) => (chains === null ? table : [])),
  }
}

export const firewallsOf = ({ nodes }: Facts): Firewall[] => Object.values(nodes).map(firewallOf)

/** The chains of the table filter, in one backend and family of iptables. */
export const filterChains = ({ chains }: Firewall, ruleset: RulesetName): Firewall['chains'] =>
  chains.filter(({ place }) => place.program === ruleset.replace('-', 'tables-') && place.table === 'filter')

export const closesAnything = ({ chains }: Firewall): boolean => chains.some(({ closers }) => closers.length > 0)

export interface Refusal {
  base: BaseChain
  rule: Rule
}

/** The rule in each chain that stops this connection. */
export const refusalsOf = (
  { chains }: Firewall,
  { seenBy }: Pick<Passage, 'seenBy'>,
  datapath: Datapath,
  choice: Choice,
): Refusal[] =>
  chains.flatMap((base) => {
    const packet = base.closers.length === 0 ? null : seenBy(base, datapath, choice)
    const rule = packet && dropperOf(base, packet)
    return rule ? { base, rule } : []
  })

export const isClosed = (firewall: Firewall, passage: Passage, datapath: Datapath, choice: Choice): boolean =>
  refusalsOf(firewall, passage, datapath, choice).length > 0

/** The packets of a passage that meet a rule's conditions: the usual ones, or else some that the rule itself names. */
function choicesFor({ conditions }: Reached, { free }: Passage, packet: Packet): Choice[] {
  const assumed = valuesOf(conditions, 'assumed')
  let choices: Choice[] = [{ assumed }]
  const fixed = conditions.filter(({ field }) => !(field in free))
  if (!meetsAll({ ...packet, assumed }, fixed)) return []
  for (const [field, { usual, within }] of Object.entries(free)) {
    const own = conditions.filter((one) => one.field === field)
    const named = own.flatMap(({ values, isNegated }) => (isNegated ? [] : values.slice(0, 32).flatMap(within)))
    const fitting = [...new Set([...usual, ...named])]
      .filter((value) => own.every((one) => meets({ ...packet, [field]: value }, one)))
      .slice(0, 4)
    choices = choices.flatMap((choice) => fitting.map((value) => ({ ...choice, [field]: value })))
  }
  return choices
}

export interface Closure extends Refusal {
  /** A packet that the rule stops. */
  choice: Choice
}

/** The rules that close a passage to somebody. Each is shown by a packet that really ends there. */
export const closuresOf = ({ chains }: Firewall, passage: Passage, datapath: Datapath): Closure[] =>
  chains.flatMap((base) => {
    const usual = base.closers.length === 0 ? null : passage.seenBy(base, datapath, {})
    if (usual === null) return []
    return base.closers
      .filter((closer) => passage.counts?.(closer, base) ?? true)
      .flatMap((closer) =>
        choicesFor(closer, passage, usual)
          .filter((choice) => dropperOf(base, passage.seenBy(base, datapath, choice) ?? usual) === closer.rule)
          .map((choice) => ({ rule: closer.rule, base, choice })),
      )
  })
