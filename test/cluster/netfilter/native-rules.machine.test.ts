import { readFileSync } from 'node:fs'
import { expect, test, vi } from 'vitest'
import { collect } from '../../../src/collect/collect.ts'
import { rulesOfIptablesOnly } from '../../../src/moves/preflight/netfilter-checks.ts'
import { machine } from '../../collect/machine.ts'
import { someFacts, someNode } from '../../support/some-facts.ts'

vi.setConfig({ testTimeout: 60_000 })

const recorded = (name: string) => readFileSync(new URL(`../../fixtures/netfilter/${name}`, import.meta.url), 'utf8')

/** The rules that nft added itself, of a node with this set-up. */
async function nativeRules(setup: string, rules = ''): Promise<string[]> {
  const node = machine('s1', { files: { '/run/rules': rules }, setup })
  const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }
  const { netfilter } = await collect(node, ['netfilter'], { address: '10.0.0.1', clock })
  return netfilter.nativeRules ?? []
}

test.each(['k3s-1.21.3-hostport.nft.rules', 'kube-router-2.6.3.rules', 'cilium-1.13.9-beside-flannel.nft.rules'])(
  'every rule of iptables is recognised: %s',
  async (rules) => {
    const setup = `grep -oE 'match-set [^ ]+' /run/rules | sort -u | while read -r _ set; do ipset create "$set" hash:net; done
iptables-nft-restore </run/rules`
    expect(await nativeRules(setup, recorded(rules))).toEqual([])
  },
)

test('rules with sets, maps and counts of nft stop a run', async () => {
  const found = await nativeRules(`iptables-nft -A INPUT -p tcp --dport 22 -m comment --comment 'a @b' -j ACCEPT
nft add set ip filter blocked '{ type ipv4_addr; flags interval; }'
nft add element ip filter blocked '{ 203.0.113.0/24 }'
nft insert rule ip filter INPUT ip saddr @blocked drop
nft insert rule ip filter INPUT ip saddr @blocked counter drop
nft insert rule ip filter INPUT tcp dport vmap '{ 23 : drop }'
nft insert rule ip filter INPUT tcp dport '{ 22, 80 }' counter accept
iptables-nft -A INPUT -p tcp -m multiport --dports 22,80 -j ACCEPT
nft add table inet mine`)
  expect(found).toHaveLength(4)
  expect(found[0]).toMatch(/^ip filter INPUT: tcp dport \{ 22, 80 \} counter packets 0 bytes 0 accept$/)
  expect(found).toContain('ip filter INPUT: ip saddr @blocked drop')
  const facts = someFacts()
  const node = someNode('s1', 0, 'server')
  facts.nodes = { s1: { ...node, netfilter: { ...node.netfilter, nativeRules: found } } }
  expect(rulesOfIptablesOnly(facts)).toMatchObject([{ level: 'blocks' }])
})

test('a table that iptables cannot read stops a run', async () => {
  const found = await nativeRules(`iptables-nft -A INPUT -p tcp --dport 22 -j ACCEPT
nft add rule ip filter INPUT ct state established,related counter accept`)
  expect(found).toEqual(['ip filter: iptables cannot read this table'])
})
