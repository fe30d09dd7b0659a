/** How a command of iptables or nft adds to a node's rules. Pure. */
import { readableCommand } from '../../base/quote.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { commandOn } from '../host/programs.ts'
import type { BaseChain } from './rules.ts'

export type Place = Pick<BaseChain, 'place' | 'leading'>

export const isNft = ({ place }: Place): boolean => place.program === 'nft'

/** Words for a shell. A `!` that stands alone needs no quotes. */
export const shellWords = (words: readonly string[]): string =>
  words.map((word) => (word === '!' ? word : readableCommand([word]))).join(' ')

/**
 * A rule is given as a shell must get it. `insert` puts it before the owner's rules. It stays behind kube-router's jump, so that it
 * lets no pod past its policies.
 */
export function chainCommands(node: NodeFacts, where: Place) {
  const { program, table, chain: base } = where.place
  if (isNft(where)) {
    const nft = (verb: string, chain: string) =>
      `${commandOn(node, program)} ${verb} ${shellWords([...table.split(' '), chain])}`
    return {
      insert: (rule: string) => `${nft('insert rule', base)} ${rule}`,
      append: (rule: string, chain = base) => `${nft('add rule', chain)} ${rule}`,
      create: (chain: string) => nft('add chain', chain),
    }
  }
  const iptables = (verb: string, chain: string) =>
    `${commandOn(node, program)} ${shellWords([...(table === 'filter' ? [] : ['-t', table]), verb, chain])}`
  return {
    insert: (rule: string) => `${iptables('-I', base)}${where.leading === 0 ? '' : ` ${where.leading + 1}`} ${rule}`,
    append: (rule: string, chain = base) => `${iptables('-A', chain)} ${rule}`,
    create: (chain: string) => iptables('-N', chain),
  }
}

/** The match for one or more sources of one family. */
export function fromSources(where: Place, sources: readonly string[], isNegated = false): string {
  if (!isNft(where)) return shellWords([...(isNegated ? ['!'] : []), '-s', sources.join(',')])
  const set = sources.length === 1 ? `${sources}` : `{ ${sources.join(', ')} }`
  return `${sources[0]?.includes(':') ? 'ip6' : 'ip'} saddr ${isNegated ? '!= ' : ''}${shellWords([set])}`
}

export const toPort = (where: Place, { protocol, port }: { protocol: string; port: number }): string =>
  isNft(where) ? `${protocol} dport ${port}` : `-p ${protocol} --dport ${port}`

export const onLink = (where: Place, link: string): string =>
  shellWords(isNft(where) ? ['iifname', `"${link}"`] : ['-i', link])

export const verdictIn = (where: Place, verdict: 'accept' | 'drop' | 'return'): string =>
  isNft(where) ? verdict : `-j ${verdict.toUpperCase()}`
