import { parse, type Rule, type Table, targetOf, wordsOf } from '../../cluster/netfilter/ruleset.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { isForeign, isKubernetesChain } from '../../moves/preflight/netfilter-checks.ts'
import type { OwnFile } from '../own-file.ts'
import { type Addresses, labRange } from './addresses.ts'

/** What a running cluster and `migrate` need anyway. Without it, a rule for an address that was not copied would end the lab. */
const alwaysOpen = [
  `-A INPUT -s ${labRange} -p tcp -m multiport --dports 22,2379,2380,6443,10250 -j ACCEPT`,
  `-A INPUT -s ${labRange} -p udp -m udp --dport 8472 -j ACCEPT`,
]

/** Firewall rules of other programs, as the first server has them. They are loaded at each boot, before K3s starts. */
export function firewallOf(
  server: NodeFacts | undefined,
  addresses: Addresses,
): { files: OwnFile[]; differences: string[] } {
  const { netfilter, name } = server ?? {}
  const text = netfilter?.rulesets[`ip-${netfilter.defaultBackend ?? 'nft'}`] ?? ''
  const left: Rule[] = []
  const tables = parse(text, `${name}: iptables`).flatMap((table) => foreignPart(table, left))
  const differences = [
    ...(left.length === 0 ? [] : [`firewall rules that use ipsets are not copied (${left.length})`]),
    ...(netfilter?.nftTables.length ? [`tables of nftables are not copied: ${netfilter.nftTables.join(', ')}`] : []),
  ]
  if (tables.length === 0) return { files: [], differences }
  const rules = addresses.inText(`${tables.join('\n')}\n`)
  return {
    differences: [
      ...differences,
      `every node of the copy has the firewall rules of ${name}, and K3s' own ports are open`,
    ],
    files: [
      { path: '/etc/firewall-copy.rules', content: rules, mode: 0o600 },
      {
        path: '/etc/rc.local',
        content: '#!/bin/sh\niptables-restore --noflush /etc/firewall-copy.rules\n',
        mode: 0o755,
      },
    ],
  }
}

/** @param left gets the rules that cannot be copied */
function foreignPart(table: Table, left: Rule[]): string[] {
  const chains = table.chains.filter(({ name }) => !isKubernetesChain(name))
  const foreign = table.rules.filter((rule) => isForeign(rule) && !isKubernetesChain(targetOf(rule) ?? ''))
  const rules = foreign.filter((rule) => !wordsOf(rule).includes('--match-set'))
  left.push(...foreign.filter((rule) => !rules.includes(rule)))
  const drops = chains.some(({ policy }) => policy !== null && policy !== 'ACCEPT')
  if (rules.length === 0 && !drops) return []
  return [
    `*${table.name}`,
    ...chains.map(({ name, policy }) => `:${name} ${policy ?? '-'} [0:0]`),
    ...(table.name === 'filter' ? alwaysOpen : []),
    ...rules.map(({ text }) => text),
    'COMMIT',
  ]
}
