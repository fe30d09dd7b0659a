import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { compareEvidence, countEvidence } from '../../src/report/evidence-counts.ts'
import { someFacts } from '../support/some-facts.ts'

const recorded = (name: string) =>
  readFileSync(new URL(`../fixtures/k3s-1.21.3/A-running/k2/${name}`, import.meta.url), 'utf8')

const attempt = (from: string, outcome: 'ok' | 'timeout') => ({
  from,
  to: 'b',
  address: '10.42.0.9',
  port: 80,
  durationMs: 1,
  outcome,
})

test('counts chains, rules and ipsets of a recorded node', () => {
  const facts = someFacts()
  const { s1 } = facts.nodes
  if (s1 === undefined) throw new Error('no s1')
  facts.nodes = { s1 }
  s1.netfilter = {
    ...s1.netfilter,
    rulesets: { ...s1.netfilter.rulesets, 'ip-nft': recorded('iptables-save-c.txt') },
    ipsets: recorded('ipset-save.txt'),
  }
  const { kubeRouter, ipsets, rejected, flannel, pairs } = countEvidence(facts)
  const chains = recorded('iptables-save-c.txt').match(/^:KUBE-(ROUTER|POD-FW|NWPLCY)\S* /gm)?.length ?? 0
  expect(chains).toBeGreaterThan(20)
  expect(kubeRouter).toBeGreaterThan(chains)
  expect(ipsets).toBe(recorded('ipset-save.txt').match(/^create KUBE-(SRC|DST)-/gm)?.length)
  expect(flannel).toBeGreaterThan(0)
  // Not tried and not read, which is not zero.
  expect([pairs, rejected]).toEqual([null, null])
})

test('adds up all nodes, and counts pairs lost and opened', () => {
  const [before, now] = [someFacts(), someFacts()]
  for (const node of Object.values(before.nodes)) node.netfilter.rejected = 3
  before.reachability = [attempt('a', 'ok'), attempt('c', 'timeout'), attempt('d', 'ok'), attempt('gone', 'ok')]
  now.reachability = [attempt('a', 'ok'), attempt('c', 'ok'), attempt('d', 'timeout')]
  const compared = compareEvidence(before, now)
  expect(compared.before).toMatchObject({ rejected: 12, ipsets: 4, pairs: { tried: 4, worked: 3 } })
  expect(compared.now).toMatchObject({ rejected: null, pairs: { tried: 3, worked: 2 } })
  expect(compared.pairs).toEqual({ lost: 1, opened: 1, notComparable: 1 })
})

test.each([
  ['ok', 'ok', {}],
  ['refused', 'timeout', {}],
  ['ok', 'timeout', { lost: 1 }],
  ['ok', 'dns-failed', { lost: 1 }],
  ['refused', 'ok', { opened: 1 }],
  ['ok', 'no-netns', { notComparable: 1 }],
  ['other', 'ok', { notComparable: 1 }],
  ['ok', null, { notComparable: 1 }],
  [null, 'ok', { notComparable: 1 }],
])('a pair with %s before and %s now counts as %o', (before, now, counted) => {
  const recorded = (outcome, address) => ({
    ...someFacts(),
    reachability: outcome && [{ from: 'a/x', to: 'b/y', port: 80, address, outcome }],
  })
  const { pairs } = compareEvidence(recorded(before, '10.42.0.1'), recorded(now, '10.52.0.9'))
  expect(pairs).toEqual({ lost: 0, opened: 0, notComparable: 0, ...counted })
})
