import { expect, test } from 'vitest'
import { devicesOf, mtuOf, vlanFilterOf } from '../../../src/cluster/values/devices.ts'
import type { NodeFacts } from '../../../src/model/facts/facts.ts'
import { type Change, link, onFlannel, tailscale, vlan } from '../../support/hosts.ts'

const nodeWith = (...changes: Change[]) => onFlannel(...changes).nodes.s1 as NodeFacts
const names = (links: readonly { name: string }[]) => links.map(({ name }) => name)
const addresses = ['172.16.9.N/24']
const route =
  (line: string): Change =>
  ({ network }) =>
    network.routes.push(line)

test.each<[string, boolean, ...Change[]]>([
  ['a second card', true, link('x', { addresses })],
  ['a VPN with one address', true, link('x', { kind: 'tun', addresses: ['100.100.7.1/32'] })],
  ['a card without an address', false, link('x')],
  ['a card that is down', false, link('x', { addresses, up: false })],
  ['a port', false, link('x', { addresses, master: 'bond0' })],
  ['a bridge', false, link('x', { addresses, kind: 'bridge' })],
  ['a card with a link-local address', false, link('x', { addresses: ['fe80::1/64'] }), route('fe80::/64 dev x')],
  ['the same with a route', true, link('x', { addresses: ['fe80::1/64'] }), route('10.9.0.0/16 dev x table 52')],
  ['a veth', false, link('x', { addresses, kind: 'veth' }), route('default dev x table 7')],
  [
    'a veth with the default route',
    true,
    link('x', { addresses, kind: 'veth' }),
    route('default via 172.16.9.1 dev x'),
  ],
])('%s is found: %s', (_, isFound, ...changes) => {
  expect(names(devicesOf(nodeWith(...changes), {})).includes('x')).toBe(isFound)
})

test('names with an excluded beginning are not found', () => {
  const node = nodeWith(...['docker_gwbridge', 'lowpan0', 'cilium_host'].map((name) => link(name, { addresses })))
  expect(names(devicesOf(node, {}))).toEqual(['eth0'])
})

test.each([
  [{ devices: ['br0'] }, 'br0'],
  [{ devices: 'eth+ br0' }, 'eth0 eth1 br0'],
  [{ devices: ['!eth1', 'eth+'] }, 'eth0'],
  [{ devices: ['!eth0', 'br0'], forceDeviceDetection: true }, 'br0 tailscale0'],
])('%j takes what it names, whatever that is', (values, taken) => {
  const node = nodeWith(link('eth1', { master: 'br0' }), link('br0', { kind: 'bridge' }), tailscale)
  expect(names(devicesOf(node, values)).join(' ')).toBe(taken)
})

test('the MTU is the smallest of the devices, but not that of a dummy', () => {
  const node = nodeWith(tailscale, link('dummy0', { kind: 'dummy', mtu: 1000, addresses }))
  const values = [{}, { devices: ['eth0'] }, { MTU: 1400 }, { devices: ['none'] }]
  expect(values.map((one) => mtuOf(node, one))).toEqual([1280, 1500, 1400, 65_520])
})

test.each([
  [{}, 'eth0.30'],
  [{ devices: ['eth0'] }, 'eth0.20 eth0.30'],
  [{ devices: ['eth0'], bpf: { vlanBypass: [30] } }, 'eth0.20'],
  [{ devices: ['eth0'], bpf: { vlanBypass: [0] } }, ''],
  [{ devices: ['eth0.20'] }, ''],
])('%j drops the frames of "%s"', (values, dropped) => {
  const node = nodeWith(vlan(20), vlan(30, { master: 'br30' }))
  expect(names(vlanFilterOf(node, values).dropped).join(' ')).toBe(dropped)
})

test('a VLAN in older facts counts as one on a device', () => {
  expect(names(vlanFilterOf(nodeWith(link('storage', { kind: 'vlan' })), {}).dropped)).toEqual(['storage'])
})
