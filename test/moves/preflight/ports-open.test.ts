import { expect, test } from 'vitest'
import { portsOpen, tunnelOpenInWireguard } from '../../../src/moves/preflight/network-checks.ts'
import type { PathsFacts } from '../../../src/traffic/probes/facts.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { onNetwork } from '../../support/on-network.ts'
import { someFacts } from '../../support/some-facts.ts'

type Path = PathsFacts[number]
const tunnel: Path = {
  from: 's1',
  to: 's2',
  address: '192.168.77.12',
  protocol: 'udp',
  port: 8473,
  what: "Cilium's tunnel",
  outcome: 'open',
  listening: true,
  why: null,
}
const health: Path = { ...tunnel, protocol: 'tcp', port: 4240, what: "Cilium's health checks" }
const untried = { outcome: 'not-tried', listening: false, why: 'no bash' } as const

function judged(...paths: Path[]) {
  return portsOpen({ ...someFacts(), paths }).map(({ level, atWorst }) =>
    atWorst ? `${level}, at worst ${atWorst}` : level,
  )
}

test.each<[string, Path, string]>([
  ['arrived', tunnel, 'fine'],
  ['lost', { ...tunnel, outcome: 'lost' }, 'blocks'],
  ['refused by the node, where nothing listens', { ...health, outcome: 'refused', listening: false }, 'fine'],
  ['refused by a firewall, because a program listens', { ...health, outcome: 'refused' }, 'warns'],
  ['etcd refused', { ...health, port: 2380, outcome: 'refused' }, 'blocks'],
  ['no answer', { ...health, outcome: 'timeout', listening: false }, 'warns'],
  ['the API times out', { ...health, port: 6443, outcome: 'timeout' }, 'blocks'],
  ['no ping', { ...health, protocol: 'icmp', port: 0, ...untried }, 'unknown, at worst warns'],
  ['a tunnel that was not tried, without a firewall', { ...tunnel, ...untried }, 'unknown, at worst warns'],
])('%s', (_, path, level) => {
  expect(judged(path)).toEqual([level])
})

test('a tunnel that was not tried blocks if a firewall may close it', () => {
  const facts = { ...someFacts(), paths: [{ ...tunnel, ...untried }] }
  const [s2] = [facts.nodes.s2]
  if (s2?.firewall) s2.firewall.ufw = { incoming: 'deny', rules: [] }
  expect(portsOpen(facts)).toMatchObject([
    { level: 'blocks', detail: "Cilium's tunnel: the node's own firewall closes 8473/udp" },
  ])
  s2?.firewall?.silent.push('ufw')
  expect(portsOpen(facts)).toMatchObject([
    { level: 'unknown', detail: "Cilium's tunnel: 8473/udp was not tested: s1 to s2: no bash" },
  ])
  expect(portsOpen(facts)[0]?.atWorst).toBeUndefined()
})

test("a port that flannel's tunnel uses is open", () => {
  expect(judged({ ...tunnel, port: 8472, ...untried })).toEqual(['fine'])
})

test('failed connections are counted, one node needs none, and missing facts are not fine', () => {
  const [finding] = portsOpen({ ...someFacts(), paths: [tunnel, { ...tunnel, to: 'a1', outcome: 'lost' }] })
  expect(finding?.detail).toBe("Cilium's tunnel: 1 of 2 connections to 8473/udp failed: s1 to a1 (lost)")
  const facts = someFacts()
  delete facts.paths
  expect(portsOpen(facts)).toMatchObject([{ level: 'unknown' }])
  expect(portsOpen({ ...facts, nodes: { s1: facts.nodes.s1 as never } })).toMatchObject([{ level: 'fine' }])
})

test("a port that a node's own firewall closes: with the commands that open it", () => {
  const facts = { ...someFacts(), paths: [{ ...tunnel, outcome: 'lost' as const }] }
  const { firewall } = facts.nodes.s2 ?? {}
  if (!firewall) throw new Error('no firewall')
  firewall.ufw = { incoming: 'deny', rules: [] }
  const [byUfw, ...others] = portsOpen(facts)
  expect(others).toEqual([])
  expect(byUfw).toMatchObject({
    level: 'blocks',
    target: 's2',
    commands: [
      {
        command: expect.stringMatching(
          /^for node in 192\.168\.77\.11 .*; do ufw allow proto udp from \$node to any port 8473; done/,
        ),
      },
    ],
  })
  const zone = {
    name: 'public',
    target: 'default',
    interfaces: ['eth0'],
    sources: [],
    services: [],
    ports: [],
    richRules: [],
  }
  Object.assign(firewall, { ufw: null, firewalld: [zone] })
  expect(portsOpen(facts)).toMatchObject([
    {
      target: 's2',
      commands: [
        {
          command: expect.stringContaining(
            'firewall-cmd --permanent --zone=public --add-rich-rule="rule family=ipv4 source address=$node port port=8473 protocol=udp accept"',
          ),
        },
      ],
    },
  ])
})

test.each([
  ['wireguard-native', '51871/udp', ['blocks']],
  ['wireguard-native', 'Anywhere on eth0', ['blocks']],
  ['wireguard-native', '8473/udp on cilium_wg0', []],
  ['wireguard-native', '8473/udp', []],
  ['host-gw', '22/tcp', []],
])('the tunnel inside WireGuard, with %s and a ufw that allows %s', (backend, to, levels) => {
  const facts = onNetwork(backend)
  const ufw = { incoming: 'deny', rules: [{ to, action: 'ALLOW IN', from: 'Anywhere' }] }
  Object.assign(facts.nodes.s2?.firewall ?? {}, { ufw })
  expect(tunnelOpenInWireguard(facts, keepInventory).map(({ level }) => level)).toEqual(levels)
})

test.each([
  ['-p udp -m udp --dport 51871', 1],
  ['-i eth0', 1],
  ['-m conntrack --ctstate RELATED,ESTABLISHED', 1],
  ['-s 10.42.0.0/16', 1],
  ['-s 192.168.77.0/24', 0],
  ['-i cilium+', 0],
  ['! -i eth0', 0],
  ['-p udp -m multiport --dports 8472:8473,51871', 0],
])('the tunnel inside WireGuard, with an INPUT that accepts only %s', (matches, count) => {
  const facts = onNetwork('wireguard-native')
  const rules = `*filter\n:INPUT DROP [0:0]\n-A INPUT ${matches} -j ACCEPT\nCOMMIT\n`
  Object.assign(facts.nodes.s2?.netfilter.rulesets ?? {}, { 'ip-nft': rules })
  expect(tunnelOpenInWireguard(facts, keepInventory)).toHaveLength(count)
})
