import { z } from 'zod'
import { shellFile } from '../../base/shell-file.ts'
import type { Family, Part } from '../../model/facts/family.ts'
import type { Sections } from '../../model/facts/sections.ts'
import { isEmpty, parse, print, type Ruleset, targetOf } from './ruleset.ts'

/*
 * While another program writes, iptables-nft-save 1.8.9 can exit with 0 and print chains twice, or lack rules: 6 to 17
 * % of the reads beside a writer in a loop. The first is seen and read again. The second leaves no sign, so a guard
 * reads until two reads agree.
 *
 * Both backends apply, and each program sees only one. An older program can lose parts of a newer one's rules
 * (k3s#8795).
 */

/** The four rule sets that a node can have at the same time. */
export const rulesetNames = ['ip-nft', 'ip-legacy', 'ip6-nft', 'ip6-legacy'] as const
export type RulesetName = (typeof rulesetNames)[number]

const programSchema = z.object({ version: z.string().max(20), backend: z.enum(['nft', 'legacy']) })
export type IptablesProgram = z.infer<typeof programSchema>

/** The output of `iptables-save`, without counters and comments, and of `ipset save`. read-iptables.sh says what is left out. */
export const netfilterSchema = z.object({
  /** null: the rule set is empty, or the node has no program that reads it. */
  rulesets: z.record(z.enum(rulesetNames), z.string().nullable()),
  /** The backend of the node's own `iptables`. */
  defaultBackend: z.enum(['nft', 'legacy']).nullable(),
  /**
   * The iptables of the host, of the running K3s, of K3s after its next start, and the one that read the nft rule sets.
   * null: not known. Absent in facts of an older version.
   */
  programs: z.record(z.enum(['host', 'running', 'next', 'reader']), programSchema.nullable()).exactOptional(),
  ipsets: z.string(),
  /** Packets that kube-router's REJECT rules counted. Each sync starts again at 0. */
  rejected: z.number().exactOptional(),
  /** Names of nftables tables that iptables does not show. */
  nftTables: z.array(z.string()),
  /** What nft prints of each of them, if it printed all. Absent: none, or facts of an older version. */
  nftListings: z.record(z.string(), z.string()).exactOptional(),
  /** What `ebtables-legacy -L` prints of each table that has a rule or drops. Absent: none, or facts of an older version. */
  ebtables: z.record(z.string(), z.string()).exactOptional(),
  /** Rules of nft's own in the tables of iptables, as `ip filter INPUT: ...`. Absent in facts of an older version. */
  nativeRules: z.array(z.string()).exactOptional(),
})
export type NetfilterFacts = z.infer<typeof netfilterSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    netfilter: NetfilterFacts
  }
}

/** Tables that belong to iptables-nft. */
const compatible = /^(ip|ip6) (filter|nat|mangle|raw|security)$/

const chain = /^KUBE-(POD-FW|NWPLCY)-/

function rejectedPackets(ruleset: Ruleset): number {
  const rejects = ruleset
    .flatMap(({ rules }) => rules)
    .filter((rule) => chain.test(rule.chain) && rule.text.includes('REJECT') && targetOf(rule) === 'REJECT')
  return rejects.reduce((sum, { counters }) => sum + Number(/^\[(\d+):/.exec(counters ?? '')?.[1] ?? 0), 0)
}

/** Where nft added what iptables does not know, such as `ct state`, iptables-save prints one comment instead of the table. */
const unreadable = /^# Table `(filter|nat|mangle|raw|security)' is incompatible/gm

function iptablesOf(sections: Sections): Pick<NetfilterFacts, 'rulesets' | 'ipsets' | 'rejected'> {
  let rejected = 0
  const one = (name: RulesetName) => {
    if (!sections.get(`netfilter.${name}`)) return null
    const ruleset = parse(sections.text(`netfilter.${name}`), name)
    rejected += rejectedPackets(ruleset)
    return isEmpty(ruleset) ? null : print(ruleset)
  }
  const rulesets = Object.fromEntries(rulesetNames.map((name) => [name, one(name)])) as NetfilterFacts['rulesets']
  return { rulesets, ipsets: sections.get('netfilter.ipsets') ? sections.text('netfilter.ipsets') : '', rejected }
}

const unreadableTables = (sections: Sections): string[] =>
  rulesetNames.flatMap((name) =>
    [...(sections.optional(`netfilter.${name}`) ?? '').matchAll(unreadable)].map(
      ([, table]) => `${name.replace('-nft', '')} ${table}: iptables cannot read this table`,
    ),
  )

/** @param said such as `iptables v1.8.7 (nf_tables)`. Before 1.8 there was only one backend, without a name. */
function programOf(said: string | null): IptablesProgram | null {
  const [, version, nft] = / v(\d{1,3}\.\d{1,3}\.\d{1,3})\S*( \(nf_tables\))?/.exec(said ?? '') ?? []
  return version === undefined ? null : { version, backend: nft ? 'nft' : 'legacy' }
}

function listingsOf(sections: Sections): Pick<NetfilterFacts, 'nftListings'> {
  const whole = (sections.optional('netfilter.listings') ?? '').split(/^(?=table )/m).flatMap((listing) => {
    const [, table] = /^table (\S+ \S+) \{/.exec(listing) ?? []
    return table !== undefined && listing.endsWith('\n}\n') ? [[table, listing]] : []
  })
  return whole.length === 0 ? {} : { nftListings: Object.fromEntries(whole) }
}

function ebtablesOf(sections: Sections): Pick<NetfilterFacts, 'ebtables'> {
  const used = ['filter', 'nat'].flatMap((table) => {
    const listing = sections.optional(`netfilter.ebtables-${table}`) ?? ''
    return /^Bridge chain: \S+, entries: ([1-9]|0, policy: DROP)/m.test(listing) ? [[table, listing]] : []
  })
  return used.length === 0 ? {} : { ebtables: Object.fromEntries(used) }
}

export const netfilterFamily: Family<NetfilterFacts> = {
  script: shellFile(import.meta.url, './read-rules.sh'),
  parse(sections) {
    const version = sections.optional('netfilter.version')
    const tables = (sections.optional('netfilter.tables') ?? '').split('\n').map((line) => line.replace(/^table /, ''))
    const native = (sections.optional('netfilter.native') ?? '').split('\n').filter((line) => line !== '')
    return {
      ...iptablesOf(sections),
      defaultBackend: version === null ? null : version.includes('nf_tables') ? 'nft' : 'legacy',
      programs: {
        host: programOf(version),
        running: programOf(sections.optional('netfilter.running')),
        next: programOf(sections.optional('netfilter.next')),
        reader: programOf(sections.optional('netfilter.reader')),
      },
      nftTables: tables.filter((line) => line !== '' && !compatible.test(line)),
      ...listingsOf(sections),
      ...ebtablesOf(sections),
      nativeRules: [...native, ...unreadableTables(sections)],
    }
  },
}

/** Rules and ipsets. To find what nft itself has added takes longer than to read them all. */
export const iptablesPart: Part<'netfilter'> = {
  family: 'netfilter',
  script: shellFile(import.meta.url, './read-iptables.sh'),
  update: (before, sections) => ({ ...before, ...iptablesOf(sections) }),
}
