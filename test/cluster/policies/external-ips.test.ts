import { expect, test } from 'vitest'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { ciliumCorrections } from '../../../src/cluster/policies/corrections.ts'
import { someInventory } from '../../support/some-facts.ts'
import { cluster } from '../../traffic/flows/shop.ts'

/** shop/web may call only 203.0.113.9, which this line of a node's configuration has. */
function allowing(name, text, port) {
  const rule = { to: [{ ipBlock: { cidr: '203.0.113.9/32' } }], ports: [{ protocol: 'TCP', port }] }
  const facts = cluster([{ podSelector: { matchLabels: { app: 'web' } }, policyTypes: ['Egress'], egress: [rule] }])
  const { unit, k3s } = facts.nodes[name]
  k3s.settings = effectiveFlags({ role: unit.role, args: [], env: [], files: [{ path: 'config.yaml', text }] }).settings
  return facts
}
const names = (facts) => policiesSame(facts, someInventory).flatMap(({ accept }) => accept ?? [])

test.each(['advertise-address: 203.0.113.9', 'node-external-ip: "2001:db8::9,203.0.113.9"'])(
  'a rule for the API at a server with %s is corrected',
  (text) => {
    const facts = allowing('s1', text, 6443)
    for (const name of ['s2', 's3']) facts.nodes[name].unit.role = 'agent'
    expect(JSON.stringify(ciliumCorrections(facts, someInventory.cilium))).toContain('kube-apiserver')
    expect(names(facts)).toEqual([])
  },
)

test("a rule for an agent's external address blocks", () => {
  expect(names(allowing('a1', 'node-external-ip: 203.0.113.9', 9100))).toEqual(['policy-closes:shop/policy-0'])
  expect(names(allowing('a1', 'node-external-ip: 203.0.113.10', 9100))).toEqual([])
})
