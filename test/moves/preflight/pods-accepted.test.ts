import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { withAccepted } from '../../../src/model/steps/finding.ts'
import { nodesAcceptPods } from '../../../src/moves/preflight/pods-accepted.ts'
import { cluster } from '../../cluster/firewall/cluster.ts'
import { follow } from '../../support/advice.ts'
import { keepInventory } from '../../support/kept-facts.ts'

const ofKubeRouter =
  '-A INPUT -m comment --comment "KUBE-ROUTER rule to explicitly ACCEPT traffic that comply to network policies" -m mark --mark 0x20000/0x20000 -j ACCEPT'
const reject = '-A INPUT -j REJECT --reject-with icmp-host-prohibited'
/** As guides for Oracle's cloud leave it. */
const onlyK3s = [
  '-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT',
  '-A INPUT -p tcp -m multiport --dports 22,6443,10250,4240 -j ACCEPT',
  '-A INPUT -p udp -m multiport --dports 8472,8473 -j ACCEPT',
]
const everywhere = (...ports: number[]) => ports.map((port) => ({ address: '*', port }))

function host(rules: string[], tcpListeners: object[] | null = everywhere(22, 6443, 9100, 10_250)) {
  const facts = cluster()
  const { netfilter, network } = facts.nodes.s1
  netfilter.rulesets['ip-nft'] = ['*filter', ':INPUT ACCEPT [0:0]', ...rules, 'COMMIT\n'].join('\n')
  network.tcpListeners = tcpListeners ?? undefined
  return facts
}
const oracle = (listeners?: object[] | null) => host([ofKubeRouter, ...onlyK3s, reject], listeners)

function onHostNetwork(facts, protocol: string, port: number) {
  const containerPorts = [{ name: null, port, protocol, hostPort: port }]
  const named = { namespace: 'watch', owner: 'DaemonSet/exporter', node: 's1', hostNetwork: true }
  facts.kube.pods.push({ ...facts.kube.pods[0], ...named, containerPorts })
  return facts
}

const told = (facts, accept: string[] = []) =>
  nodesAcceptPods(facts, { ...keepInventory, accept }).map((one) => withAccepted(one, accept))
const commandsIn = (findings) => findings.flatMap(({ commands }) => commands.map(({ command }) => command))
const fine = [expect.objectContaining({ level: 'fine' })]

test('a port that only kube-router opens blocks, and the command ends that', () => {
  const facts = onHostNetwork(oracle(), 'TCP', 9100)
  const found = told(facts)
  expect(found).toMatchObject([
    {
      level: 'blocks',
      target: 's1',
      detail: expect.stringMatching(
        /^pods on s1 would lose access to 9100\/tcp \(watch\/exporter\) of .*-A INPUT -j REJECT/,
      ),
      commands: [{ node: 's1', command: 'iptables-nft -I INPUT -s 10.42.0.0/16 -p tcp --dport 9100 -j ACCEPT' }],
    },
  ])
  follow(found[0], facts, keepInventory)
  expect(told(facts)).toMatchObject([{ kind: 'note' }])
})

const pods = '-A INPUT -s 10.42.0.0/16'
test.each([
  ['a program of the host, which no pod declares', oracle()],
  ['the range accepted behind the REJECT', host([ofKubeRouter, ...onlyK3s, reject, `${pods} -j ACCEPT`])],
  ['the range accepted at one port', host([ofKubeRouter, ...onlyK3s, `${pods} -p udp --dport 53 -j ACCEPT`, reject])],
  ['a rule for that port alone', host([ofKubeRouter, '-A INPUT ! -s 192.168.77.0/24 -p tcp --dport 9100 -j DROP'])],
  ["a rule for flannel's bridge in place of kube-router", host(['-A INPUT -i cni0 -j ACCEPT', ...onlyK3s, reject])],
  ['facts without listeners, but with the pod', onHostNetwork(oracle(null), 'TCP', 9100)],
])('it blocks with %s', (_, facts) => {
  expect(told(facts)).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('lose access to 9100/tcp') }])
})

test('a UDP port counts if a pod declares it, or was seen to call it', () => {
  const quiet = () => oracle(everywhere(22))
  const server = { kind: 'node', name: 'nodes', address: '192.168.77.11' }
  const flows = [{ client: { kind: 'workload', name: 'shop/web' }, server, protocol: 'udp', port: 53, answered: true }]
  for (const facts of [onHostNetwork(quiet(), 'UDP', 53), { ...quiet(), flows: { flows } }])
    expect(told(facts)).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('lose access to 53/udp') }])
})

test.each([
  ['the port is closed to pods today', host([...onlyK3s, reject])],
  ["the rule is for the uplink's packets", host([ofKubeRouter, '-A INPUT -i eth0 -p tcp --dport 9100 -j DROP'])],
  ["Cilium's interfaces are accepted", host([ofKubeRouter, '-A INPUT -i lxc+ -j ACCEPT', reject])],
  ["the node's own part of the range is accepted", host([ofKubeRouter, '-A INPUT -s 10.42.0.0/24 -j ACCEPT', reject])],
])('nothing is said if %s', (_, facts) => {
  expect(told(facts)).toEqual(fine)
})

test('without such a listener it is a note, and it blocks if the listeners are not known', () => {
  const [note] = told(oracle(everywhere(22, 10_250, 31_000)))
  expect([note.kind, note.commands]).toEqual(['note', undefined])
  const found = told(oracle(null))
  expect(found).toMatchObject([{ level: 'blocks', accept: [expect.stringMatching(/^firewall-rule:.*REJECT/)] }])
  expect(commandsIn(found)).toEqual(['iptables-nft -I INPUT -s 10.42.0.0/16 -j ACCEPT'])
})

test('the loss can be accepted by the name that the finding gives', () => {
  const [, name] = /"(.+)"$/.exec(told(oracle())[0].fix)
  expect(name).toBe('* -> nodes:9100/tcp')
  expect(told(oracle(), [name])).toMatchObject([{ level: 'warns', kind: 'note' }])
})

const recorded = (file: string) => readFileSync(new URL(`../../fixtures/firewalls/${file}`, import.meta.url), 'utf8')

test("with ufw, the command is ufw's", () => {
  const facts = host([])
  const { netfilter, firewall } = facts.nodes.s1
  const trusting = recorded('ufw-0.36.2.rules').replace(/^-A INPUT/m, `${ofKubeRouter}\n$&`)
  netfilter.rulesets['ip-nft'] = trusting
  expect(told(facts)).toEqual(fine)
  netfilter.rulesets['ip-nft'] = trusting.replace('-s 10.42.0.0/16', '-p tcp -m multiport --dports 22,6443,10250')
  firewall.ufw = { incoming: 'deny', rules: [{ to: '22,6443,10250/tcp', action: 'ALLOW IN', from: 'Anywhere' }] }
  expect(commandsIn(told(facts))).toEqual(['ufw allow proto tcp from 10.42.0.0/16 to any port 9100'])
})

test("a table of nftables that accepts only flannel's bridge gets a command for each family", () => {
  const facts = host([], everywhere(9100))
  const chain = 'chain in {\n\t\ttype filter hook input priority 0; policy drop;\n\t\tiifname "cni0" accept\n\t}'
  Object.assign(facts.nodes.s1.netfilter, {
    nftTables: ['inet mine'],
    nftListings: { 'inet mine': `table inet mine {\n\t${chain}\n}\n` },
  })
  expect(commandsIn(told(facts))).toEqual([
    'nft insert rule inet mine in ip saddr 10.42.0.0/16 tcp dport 9100 accept',
    'nft insert rule inet mine in ip6 saddr fd00:42::/56 tcp dport 9100 accept',
  ])
})

test('one-way UDP from a pod blocks if a program of its node has that port', () => {
  const facts = oracle(everywhere(22, 10_250))
  const [address] = facts.nodes.s1.network.links.flatMap(({ addresses }) => addresses)[0].split('/')
  const [client, server] = [
    { kind: 'workload', name: 'shop/web' },
    { kind: 'node', name: 'nodes', address },
  ]
  facts.flows = { flows: [{ client, server, protocol: 'udp', port: 514, answered: false }] }
  expect(told(facts)).toMatchObject([{ level: 'warns' }])
  facts.nodes.s1.network.udpPorts.push(514)
  expect(told(facts)).toMatchObject([{ level: 'blocks', fix: expect.stringContaining('514/udp') }])
})

test("a UDP server blocks as one of TCP does, and the tunnel's port does not", () => {
  const facts = oracle(everywhere(22, 6443, 10_250))
  const { network } = facts.nodes.s1
  network.links.push({ ...network.links[0], name: 'vxlan9', addresses: [], vxlanPort: 4789 })
  network.udpListeners = everywhere(514, 4789)
  expect(told(facts)).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('access to 514/udp of') }])
})

test("a server in the range of NodePorts blocks if a rule for flannel's bridge opens it", () => {
  const opening = '-A INPUT -i cni0 -p tcp -m tcp --dport 32400 -j ACCEPT'
  const facts = host([ofKubeRouter, ...onlyK3s, opening, reject], everywhere(22, 6443, 10_250, 32_400))
  expect(told(facts)).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('access to 32400/tcp of') }])
})

test('a recorded call of a further address of the node blocks too', () => {
  const facts = oracle(everywhere(22, 6443, 10_250))
  facts.nodes.s1.network.links[0].addresses.push('100.64.0.7/32')
  const ends = { client: { kind: 'workload', name: 'shop/web' }, server: { kind: 'network', name: '100.64.0.0/24' } }
  facts.flows = {
    flows: [{ ...ends, host: '100.64.0.7', protocol: 'udp', port: 40_000, via: 'direct', answered: true }],
  }
  expect(told(facts)).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('40000/udp') }])
})

test("a pod's recorded ping of its node blocks, unless the rules accept pings", () => {
  const server = { kind: 'node', name: 'nodes', address: '192.168.77.11' }
  const flow = { client: { kind: 'workload', name: 'watch/uptime' }, server, protocol: 'icmp', port: null }
  const blockers = (...rules: string[]) => {
    const facts = host([ofKubeRouter, ...onlyK3s, ...rules, reject], everywhere(22))
    return told({ ...facts, flows: { flows: [{ ...flow, answered: true }] } }).filter(({ level }) => level === 'blocks')
  }
  const lost = [
    { detail: expect.stringContaining('access to ping of'), fix: expect.stringContaining('* -> nodes/icmp') },
  ]
  expect(blockers()).toMatchObject(lost)
  expect(blockers('-A INPUT -p icmp -m icmp --icmp-type 3 -j ACCEPT')).toMatchObject(lost)
  expect(blockers('-A INPUT -p icmp -m icmp --icmp-type 8 -j ACCEPT')).toEqual([])
})

test.each([
  ['icmp type { echo-reply, echo-request } accept', 0],
  ['icmp type echo-request limit rate 5/second accept', 0],
  ['icmp type destination-unreachable accept', 1],
])("nftables' rule %s is judged for a recorded ping", (rule, count) => {
  const facts = host([], everywhere(22))
  const rules = ['iifname "cni0" accept', 'meta l4proto { tcp, udp } accept', rule].join('\n\t\t')
  const chain = `chain in {\n\t\ttype filter hook input priority 0; policy drop;\n\t\t${rules}\n\t}`
  const nftListings = { 'ip mine': `table ip mine {\n\t${chain}\n}\n` }
  Object.assign(facts.nodes.s1.netfilter, { nftTables: ['ip mine'], nftListings })
  const server = { kind: 'node', name: 'nodes', address: '192.168.77.11' }
  facts.flows = { flows: [{ client: { kind: 'workload' }, server, protocol: 'icmp', port: null, answered: true }] }
  expect(told(facts).filter(({ level }) => level === 'blocks')).toHaveLength(count)
})
