import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { kubeRouterWorks } from '../../../src/moves/in-place/kube-router-works.ts'

const text = readFileSync(new URL('../../../examples/home/facts.json', import.meta.url), 'utf8')

test('kube-router works on a real cluster', () => {
  expect(kubeRouterWorks(JSON.parse(text), 'a1')).toBe(true)
})

test('its jumps alone do not count, because it adds them before its first sync', () => {
  const facts: Facts = JSON.parse(text)
  const { rulesets } = facts.nodes.a1.netfilter
  rulesets['ip-nft'] = rulesets['ip-nft'].replaceAll(/^.*(POD-FW|explicitly ACCEPT).*\n/gm, '')
  expect(rulesets['ip-nft']).toContain('kube-router netpol')
  expect(kubeRouterWorks(facts, 'a1')).toBe(false)
})

test("nor do the rules that it has left on an agent when the servers' flag has switched it off", () => {
  const facts: Facts = JSON.parse(text)
  facts.nodes.s1.k3s.flags['disable-network-policy'] = { value: 'true', from: '/etc/rancher/k3s/config.yaml' }
  expect(kubeRouterWorks(facts, 'a1')).toBe(false)
})
