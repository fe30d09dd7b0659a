import { expect, test } from 'vitest'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { allModes, noMode } from '../../support/ciliums.ts'
import { cluster } from '../../traffic/flows/shop.ts'

/** shop/web may call only 203.0.113.9, which this line of a node's configuration has. */
function allowing(name, text, port) {
  const rule = { to: [{ ipBlock: { cidr: '203.0.113.9/32' } }], ports: [{ protocol: 'TCP', port }] }
  const facts = cluster([{ podSelector: { matchLabels: { app: 'web' } }, policyTypes: ['Egress'], egress: [rule] }])
  const { unit, k3s } = facts.nodes[name]
  k3s.settings = effectiveFlags({ role: unit.role, args: [], env: [], files: [{ path: 'config.yaml', text }] }).settings
  return facts
}
const names = (facts, cilium = noMode) => policiesSame(facts, cilium).flatMap(({ accept }) => accept ?? [])

test.each(['advertise-address: 203.0.113.9', 'node-external-ip: "2001:db8::9,203.0.113.9"'])(
  'a rule for the API at a server with %s is a rule for that node',
  (text) => {
    const facts = allowing('s1', text, 6443)
    for (const name of ['s2', 's3']) facts.nodes[name].unit.role = 'agent'
    expect(names(facts)).toEqual(['policy-closes:shop/policy-0'])
    // That server's own pods also reach the API at its InternalIP.
    expect(names(facts, allModes)).toEqual(['policy-opens:shop/policy-0'])
  },
)

test("a rule for an agent's external address blocks where Cilium matches no node", () => {
  expect(names(allowing('a1', 'node-external-ip: 203.0.113.9', 9100))).toEqual(['policy-closes:shop/policy-0'])
  expect(names(allowing('a1', 'node-external-ip: 203.0.113.10', 9100))).toEqual([])
})
