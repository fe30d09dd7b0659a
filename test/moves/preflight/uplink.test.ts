import { expect, test } from 'vitest'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { layoutsOf } from '../../../src/moves/in-place/layout.ts'
import { sameUplink } from '../../../src/moves/preflight/uplink.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { onNetwork } from '../../support/on-network.ts'

const annotation = 'flannel.alpha.coreos.com/public-ip'

/** flannel has published the address of eth0. The node's own is on another interface, or a second one on eth0. */
function withNodeIp(facts: Facts, name: string, device: string): Facts {
  const [known, links] = [facts.kube.nodes.find((one) => one.name === name), facts.nodes[name]?.network.links]
  if (!known || !links?.[0]) throw new Error('no such node')
  known.annotations[annotation] = known.internalIp
  known.internalIp = '100.64.0.9'
  if (device === 'eth0') links[0].addresses.push('100.64.0.9/24')
  else links.push({ ...links[0], name: device, kind: 'wireguard', addresses: ['100.64.0.9/32'] })
  return facts
}

test.each(['vxlan', 'host-gw', 'wireguard-native'])(
  '%s: node-ip on a VPN that flannel does not use blocks',
  (backend) => {
    expect(sameUplink(withNodeIp(onNetwork(backend), 'a1', 'wg0'))).toMatchObject([
      {
        level: 'blocks',
        target: 'a1',
        detail: expect.stringMatching(/to 192.168.77.14 on eth0, and Cilium would send it to 100.64.0.9 on wg0/),
        fix: expect.stringContaining('"node-ip: 192.168.77.14"'),
      },
    ])
  },
)

test("nobody is told to change an etcd member's address, or to route host-gw through a VPN", () => {
  const fix = (backend: string) => sameUplink(withNodeIp(onNetwork(backend), 's1', 'wg0'))[0]?.fix
  expect(fix('vxlan')).toMatch(/every node: set "flannel-iface: wg0"/)
  expect(fix('host-gw')).toBe('stay with flannel')
})

test('all nodes are offered only the repair that works on each of them', () => {
  const found = sameUplink(withNodeIp(withNodeIp(onNetwork('vxlan'), 's1', 'wg0'), 'a1', 'wg0'))
  expect(found.map(({ fix }) => fix?.match(/"[^"]*"/g))).toEqual([['"flannel-iface: wg0"'], ['"flannel-iface: wg0"']])
})

test("a flag that is in K3s' unit is given as a flag, and a public address is never offered for a private one", () => {
  const facts = withNodeIp(onNetwork('vxlan'), 'a1', 'eth1')
  facts.nodes.a1.k3s.flags['node-ip'] = { value: '100.64.0.9', from: '/etc/systemd/system/k3s-agent.service' }
  expect(sameUplink(facts)[0].fix).toContain('"--node-ip=192.168.77.14" in /etc/systemd/system/k3s-agent.service')
  facts.nodes.a1.network.links[0].addresses = ['203.0.113.14/24']
  facts.kube.nodes[3].annotations[annotation] = '203.0.113.14'
  expect(sameUplink(facts)[0].fix.match(/"[^"]*"/g)).toEqual(['"flannel-iface: eth1"'])
})

test("a second address of the same interface moves, and host-gw keeps flannel's gateways in both families", () => {
  const facts = withNodeIp(onNetwork('host-gw', { dualStack: true }), 'a1', 'eth0')
  const known = facts.kube.nodes[3]
  if (known) known.annotations[`${annotation}v6`] = 'fd00:77::a1'
  facts.nodes.a1?.network.links[0]?.addresses.push('fd00:77::a1/64', 'fd00:77::4/64')
  expect(sameUplink(facts)).toMatchObject([{ level: 'fine' }])
  expect(layoutsOf(facts, keepInventory)('s3')).toMatchObject({
    gateways: ['192.168.77.14', '192.168.77.11', '192.168.77.12'],
    ipv6: { gateways: ['fd00:77::a1', 'fd00:77::1', 'fd00:77::2'] },
  })
})

test.each([
  ['host-gw', 'blocks'],
  ['vxlan', 'fine'],
])('%s with only its IPv6 address elsewhere: %s', (backend, level) => {
  const facts = withNodeIp(onNetwork(backend, { dualStack: true }), 'a1', 'eth0')
  Object.assign(facts.kube.nodes[3]?.annotations ?? {}, { [`${annotation}v6`]: '2001:db8::1' })
  expect(sameUplink(facts)).toMatchObject([{ level }])
})
