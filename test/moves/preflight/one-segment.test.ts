import { expect, test } from 'vitest'
import { podsInRange } from '../../../src/cluster/values/pod-range-checks.ts'
import type { Finding } from '../../../src/engine/model.ts'
import { oneSegment } from '../../../src/moves/stages/routing-rules.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { onNetwork } from '../../support/on-network.ts'
import { routedFacts } from '../../support/routed-facts.ts'

const levels = (findings: readonly Finding[]) => findings.map(({ level }) => level)

test('nodes must reach each other without a gateway', () => {
  const facts = routedFacts('tunnel')
  for (const node of Object.values(facts.nodes))
    for (const link of node.network.links) if (link.name === 'eth0') link.addresses = [`${node.address}/24`]
  expect(levels(oneSegment(facts))).toEqual(['fine'])
  const far = facts.kube.nodes.find(({ name }) => name === 'a1')
  const link = facts.nodes.a1?.network.links.find(({ name }) => name === 'eth0')
  if (!far || !link) throw new Error('fixture')
  far.internalIp = '192.168.78.14'
  link.addresses = ['192.168.78.14/24']
  expect(oneSegment(facts).map(({ target, level }) => `${target} ${level}`)).toEqual([
    's1 blocks',
    's2 blocks',
    's3 blocks',
    'a1 blocks',
  ])
  expect(oneSegment(facts)[0]?.detail).toContain('a1 (192.168.78.14)')
})

test("Cilium's own networks do not count", () => {
  const facts = routedFacts('tunnel')
  for (const node of Object.values(facts.nodes))
    for (const link of node.network.links) link.addresses = link.name === 'cilium_host' ? ['192.168.0.1/16'] : []
  expect(levels(oneSegment(facts))).toEqual(['blocks', 'blocks', 'blocks', 'blocks'])
})

test('with dual-stack, the IPv6 addresses must be in one network too', () => {
  const facts = onNetwork('vxlan', { dualStack: true })
  expect(oneSegment(facts)[0]?.detail).toContain('s2 (fd00:77::2)')
  for (const { network } of Object.values(facts.nodes)) network.routes.push('fd00:77::/64 dev eth0 proto ra')
  expect(levels(oneSegment(facts))).toEqual(['fine'])
})

test("a node's IPv6 range is not held against the IPv4 range", () => {
  const facts = onNetwork('vxlan', { dualStack: true })
  facts.kube.cilium.nodes = [{ name: 's1', podCidrs: ['10.42.0.0/24', 'fd00:42::/64'] }]
  expect(levels(podsInRange(facts, keepInventory.cilium.move))).toEqual(['fine'])
})
