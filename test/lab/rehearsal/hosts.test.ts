import { expect, test } from 'vitest'
import { addHost } from '../../../src/lab/hosts/choice.ts'
import { releaseAbilities } from '../../../src/lab/kit.ts'
import { twinOf } from '../../../src/lab/rehearsal/twin.ts'
import { addVm } from '../../../src/lab/vm/choice.ts'
import { someFacts } from '../../support/some-facts.ts'
import { standin } from '../support/standin.ts'

const zone = { interfaces: [], services: [], ports: [], richRules: [] }

function mixed() {
  const facts = someFacts()
  const systems = { s1: 'ubuntu 24.04', s2: 'ubuntu 24.04', s3: 'debian 12', a1: 'rocky 9.4' }
  for (const [name, system] of Object.entries(systems)) {
    const [id, version] = system.split(' ')
    Object.assign(facts.nodes[name]?.host ?? {}, { os: { id, version } })
  }
  const firewalld = [
    { ...zone, name: 'trusted', target: 'ACCEPT', sources: ['10.52.0.0/16'] },
    { ...zone, name: 'drop', target: 'DROP', sources: ['203.0.113.0/24'] },
  ]
  Object.assign(facts.nodes.a1?.firewall ?? {}, { firewalld })
  return facts
}

test('each node of the copy has the kind of its original, and what differs is said', () => {
  const { host, differences } = twinOf(mixed(), releaseAbilities, [], { vm: addVm('a1') })
  expect(Object.fromEntries(host)).toEqual({ s1: 'ubuntu-like', s2: 'ubuntu-like', s3: 'plain', a1: 'rhel-like' })
  expect(differences.filter((line) => /^[sa]\d/.test(line))).toEqual([
    's1, s2: the cluster runs ubuntu 24.04, the copy Debian 12 with netplan with systemd-networkd, udev, ufw',
    's1, s2: the copy has no AppArmor. To try it: --vm NODE',
    'a1: the cluster runs rocky 9.4, the copy Debian 12 with NetworkManager, udev, firewalld, rp_filter=1, no tc',
    "a1: the copy's SELinux enforces Debian's policy, not yours",
    "a1: firewalld's zones are not copied: the copy's firewalld trusts all nodes and pods",
  ])
})

test('firewalld runs where the original runs it, and trusts the nodes, the pods and what the original trusts', () => {
  const { firewalls } = twinOf(mixed(), releaseAbilities).scenario
  expect(Object.fromEntries(firewalls ?? [])).toEqual({
    a1: ['192.168.77.0/24', 'fd00:77::0/64', '10.42.0.0/16', '10.43.0.0/16', '10.52.0.0/16'],
  })
})

test('--host goes before the facts', () => {
  const { host, differences } = twinOf(mixed(), releaseAbilities, [], {
    host: addHost('s3=rhel-like', addHost('all=plain')),
  })
  expect(['s1', 's3', 'a1'].map((node) => host.get(node))).toEqual(['plain', 'rhel-like', 'plain'])
  expect(differences).toContain('a1: the cluster runs firewalld, and the copy does not')
  expect(() => twinOf(mixed(), releaseAbilities, [], { host: addHost('a2=plain') })).toThrow('no such node')
})

test('with a kit the copy is plain, and says so', () => {
  const { host, differences } = twinOf(mixed(), standin)
  expect(host.size).toBe(0)
  expect(differences).toContain('s1, s2: the cluster runs ubuntu 24.04, the copy plain Debian 12')
})
