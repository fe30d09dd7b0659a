import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { addHost, checkHosts } from '../../src/lab/hosts/choice.ts'
import { additionsOf, hostKindNames, hostText, trustedZone, uplinkFile } from '../../src/lab/hosts/kinds.ts'
import { releaseAbilities } from '../../src/lab/kit.ts'
import { planNodes } from '../../src/lab/layout.ts'
import { qemuCommand } from '../../src/lab/vm/qemu.ts'
import { standin } from './support/standin.ts'

const kinds = (texts: string[], k3s: object = releaseAbilities) =>
  Object.fromEntries(
    checkHosts(
      texts.reduce((others, text) => addHost(text, others), addHost('s1=plain')),
      planNodes(1, 2),
      k3s,
    ),
  )

test("a node's own kind goes before that of all, and plain nodes have none", () => {
  expect(kinds(['a2=rhel-like', 'all=ubuntu-like'])).toEqual({ a1: 'ubuntu-like', a2: 'rhel-like' })
  expect(kinds([], standin)).toEqual({})
})

test.each([
  [['a1'], '--host a1: expected NODE=KIND'],
  [['rhel-like'], '--host rhel-like: expected NODE=KIND'],
  [['a1=ubuntu'], '--host a1=ubuntu: there is no such kind of host'],
  [['a1=constructor'], 'there is no such kind of host'],
  [['a1=rhel-like', 'a1=plain'], '--host names a1 twice'],
  [['a3=plain'], '--host a3: the lab has no such node'],
])('%j is refused', (texts, error) => {
  expect(() => kinds(texts)).toThrow(error)
})

test('a kit is refused', () => {
  expect(() => kinds(['a1=rhel-like'], standin)).toThrow('--host needs a real K3s')
})

test.each(hostKindNames)('a container that is %s gets nothing that loads a security policy', (kind) => {
  const security = expect.stringMatching(/apparmor|selinux/)
  expect(additionsOf(kind, true).packages).toContainEqual(security)
  expect(additionsOf(kind, false).packages).not.toContainEqual(security)
})

test('the kernel starts the security module of its kind', () => {
  const machine = { name: 'a1', address: '192.168.77.21', dualStack: false }
  expect(qemuCommand({ ...machine, host: 'rhel-like' }, true).join(' ')).toContain('security=selinux')
  expect(qemuCommand(machine, true).join(' ')).not.toContain('security=')
})

test('the output says what the nodes are not', () => {
  expect(hostText(['s1', 'a1'], 'ubuntu-like', true)).toMatch(/^s1, a1: not Ubuntu, but Debian 12 .*, AppArmor$/)
  expect(hostText(['a1'], 'rhel-like', false)).toMatch(/^a1: not RHEL, .*SELinux needs --vm$/)
})

test('the network manager gets the addresses and gateways of both families', () => {
  expect(parse(String(uplinkFile('ubuntu-like', '192.168.77.21', true).content)).network.ethernets.eth0).toEqual({
    addresses: ['192.168.77.21/24', 'fd00:77::21/64'],
    routes: [
      { to: 'default', via: '192.168.77.1' },
      { to: 'default', via: 'fd00:77::1' },
    ],
  })
  const addresses = (dualStack: boolean) =>
    String(uplinkFile('rhel-like', '192.168.77.21', dualStack).content).match(/(?<=address1=).*/g)
  expect(addresses(false)).toEqual(['192.168.77.21/24,192.168.77.1'])
  expect(addresses(true)).toEqual(['192.168.77.21/24,192.168.77.1', 'fd00:77::21/64,fd00:77::1'])
})

test("of the sources that a cluster's node names, only ranges reach firewalld's file, each once", () => {
  const { content } = trustedZone(['10.42.0.0/16', 'ipset:friends', '"/><x', '10.42.0.0/16', 'fd00:42::/56'])
  expect(String(content).match(/(?<=address=)".*"/g)).toEqual(['"10.42.0.0/16"', '"fd00:42::/56"'])
})
