import { expect, test } from 'vitest'
import { netfilterFamily, netfilterSchema } from '../../../src/cluster/netfilter/facts.ts'
import { Sections } from '../../../src/model/facts/sections.ts'
import { cluster, moved, told } from './cluster.ts'

const chain = (name: string, policy: string, ...rules: string[]) =>
  `\nBridge chain: ${name}, entries: ${rules.length}, policy: ${policy}\n${rules.map((rule) => `${rule} \n`).join('')}`
const forward = (...rules: string[]) => chain('FORWARD', 'ACCEPT', ...rules)

/** The facts of a node whose table filter has these chains, as ebtables-legacy 2.0.11 prints them. */
function read(chains: string, code = 0) {
  const stdout = Buffer.from(`Bridge table: filter\n${chain('INPUT', 'ACCEPT')}${chains}`)
  const sections = new Sections(new Map([['netfilter.ebtables-filter', { code, stdout, stderr: '' }]]))
  return netfilterSchema.parse(netfilterFamily.parse(sections))
}

function found(chains: string) {
  const facts = cluster()
  Object.assign(facts.nodes.s1.netfilter, { ebtables: read(chains).ebtables })
  return told(facts, moved)
}

test.each([
  forward('--logical-in cni0 -j DROP'),
  forward('--logical-out ! br+ -j DROP'),
  forward('-p IPv4 --ip-src 10.42.1.0/24 --ip-proto tcp --ip-dport 25 -j DROP'),
  forward('-p IPv4 --ip-dst 10.0.0.0/255.0.255.0 -j DROP'),
  forward('-i veth+ --log-level info --log-prefix "pods" -j CONTINUE'),
  forward('-j mark --mark-set 0x1 --mark-target DROP'),
  chain('FORWARD', 'DROP'),
  forward('--logical-in cni0 -j mine') + chain('mine', 'DROP'),
])('a rule of ebtables-legacy for pods blocks by its name: %j', (chains) => {
  const harm = { level: 'blocks', accept: [expect.stringMatching(/^firewall-rule:ebtables\S+$/)] }
  expect(found(chains)).toMatchObject([harm])
})

test.each([
  forward('--logical-in br0 -j DROP'),
  forward('--logical-in ! cni0 -j DROP'),
  forward('--logical-in cni0 -j ACCEPT'),
  forward('-p IPv4 --ip-src 192.168.122.0/24 -j DROP'),
  forward('-p IPv6 --ip6-dst 2001:db8::/56 -j DROP'),
  forward('--log-level info --log-prefix "a -j DROP -i veth+ b" -j CONTINUE'),
  forward('-i vnet0 -j libvirt-I-vnet0') + chain('libvirt-I-vnet0', 'ACCEPT', '-j DROP'),
  forward('-j FORWARD_direct') + chain('FORWARD_direct', 'RETURN'),
  forward() + chain('unused', 'DROP', '-j DROP'),
])('any other rule does not: %j', (chains) => {
  expect(found(chains)).toEqual([])
})

test('an empty table, or a program that fails, adds no fact', () => {
  const without = netfilterFamily.parse(new Sections(new Map()))
  expect(without).not.toHaveProperty('ebtables')
  expect(read(forward())).toStrictEqual(without)
  expect(read(forward('-j DROP'), 255)).toStrictEqual(without)
})
