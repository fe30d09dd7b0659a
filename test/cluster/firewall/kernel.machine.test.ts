/** Rules go into a kernel, and are judged as iptables and nft print them. */
import { expect, test, vi } from 'vitest'
import { flannelDatapath } from '../../../src/cluster/firewall/datapath.ts'
import { firewallOf, isClosed } from '../../../src/cluster/firewall/firewall.ts'
import { toListener } from '../../../src/cluster/firewall/passages.ts'
import { sidesOf } from '../../../src/cluster/firewall/sides.ts'
import { collect } from '../../../src/collect/collect.ts'
import { foreignRules } from '../../../src/moves/preflight/netfilter-checks.ts'
import { nodesAcceptPods } from '../../../src/moves/preflight/pods-accepted.ts'
import { machine, nodeJs } from '../../collect/machine.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { cluster, hostRouting, moved, namesIn, told, withoutKubeProxy } from './cluster.ts'
import { dropped, ofKubeRouter, uplink, wired } from './wired.ts'

vi.setConfig({ testTimeout: 60_000 })

const options = { address: '192.168.77.11', clock: { nowMs: Date.now, sleep: () => Promise.resolve() } }

async function read(setup: string) {
  const facts = cluster()
  const node = machine('s1', { setup: `iptables-nft -N KUBE-FORWARD\n${setup}` })
  Object.assign(facts.nodes.s1, await collect(node, ['netfilter'], options))
  return facts
}

const nft = (hook: string, rules: string, more = '', family = 'inet') =>
  `nft -f - <<EOF\ntable ${family} mine {\n${more}\nchain base {\ntype filter hook ${hook};\n${rules}\n}\n}\nEOF`
const [early, input, forward] = ['prerouting priority raw', 'input priority filter', 'forward priority filter']
const [nodePort, tunnel] = ['outside -> open:nodes:30080/tcp', 'outside -> open:nodes:8473/udp']
/** Who closes flannel's port to strangers hears of all ports that Cilium opens. */
const ofCilium = [tunnel, ...[4240, 4244, 9963, 9964].map((port) => `outside -> open:nodes:${port}/tcp`)]
const [egress, direct] = ['pods -> open:outside/any', 'outside -> open:pods/any']

test.each([
  ['iptables-nft -t raw -A PREROUTING -p tcp --dport 30080 -j DROP', withoutKubeProxy, [nodePort]],
  [
    'ip6tables-nft -t mangle -A PREROUTING -i eth+ ! -s fd77::/64 -p tcp -m multiport --dports 1,30000:32767 -j DROP',
    withoutKubeProxy,
    [nodePort],
  ],
  ['iptables-nft -A INPUT -p tcp --dport 30080 -j DROP', hostRouting, []],
  ['iptables-nft -I FORWARD -p tcp -m conntrack --ctstate DNAT --ctorigdstport 30080 -j REJECT', moved, [nodePort]],
  ['iptables-nft -A INPUT ! -s 192.168.77.0/24 -p udp --dport 8472 -j DROP', moved, ofCilium],
  ['iptables-nft -A INPUT -p udp --dport 8472:8473 -m state --state NEW -j DROP', moved, ofCilium],
  [
    'ipset create nodes hash:ip; iptables-nft -A INPUT -p udp --dport 8472 -m set ! --match-set nodes src -j DROP',
    moved,
    ofCilium,
  ],
  [
    'iptables-nft -t mangle -A PREROUTING -m rpfilter --invert -j DROP; iptables-nft -t raw -A PREROUTING -p tcp --tcp-flags ALL NONE -j DROP',
    hostRouting,
    [],
  ],
  [nft(early, 'iifname "eth0" tcp dport { 81, 30080 } counter drop'), withoutKubeProxy, [nodePort]],
  [nft('prerouting priority 0', 'tcp dport 30080 drop'), withoutKubeProxy, []],
  [
    `${uplink}\n${nft('ingress device eth0 priority 0', 'tcp dport 30080 drop', '', 'netdev')}`,
    withoutKubeProxy,
    [nodePort],
  ],
  [nft(forward, 'ct status dnat meta l4proto tcp ct original proto-dst 30080 drop'), withoutKubeProxy, [nodePort]],
  [nft(forward, 'ip6 saddr != fd77::/64 ip6 daddr 2001:db8::/32 reject'), withoutKubeProxy, []],
  [nft(forward, 'ip6 saddr != fd77::/64 ip6 daddr 2001:db8::/32 reject'), hostRouting, [egress]],
  [nft(forward, 'ct status dnat accept\niifname "eth0" drop'), hostRouting, [direct]],
  [nft(input, 'iifname "cni0" tcp dport 22 drop'), moved, ['pods -> open:nodes/any']],
  [
    nft(input, 'udp dport 8472 ip saddr != @nodes drop', 'set nodes { type ipv4_addr; elements = { 192.168.77.12 }; }'),
    moved,
    ofCilium,
  ],
  [
    nft(
      early,
      'meta nfproto ipv6 fib saddr . mark . iif oif missing drop\nct state invalid drop\nicmp type echo-request drop',
    ),
    hostRouting,
    [],
  ],
])('%s', async (setup, values, names) => {
  expect(namesIn(told(await read(setup), values))).toEqual(names)
})

test('a long block list is judged without its addresses', async () => {
  const addresses = Array.from({ length: 1000 }, (_, at) => `198.18.${at >> 8}.${at & 255}`)
  const facts = await read(nft(early, 'ip saddr @bad drop', `set bad { type ipv4_addr; elements = { ${addresses} }; }`))
  expect(facts.nodes.s1.netfilter.nftListings['inet mine']).not.toContain('198.18.')
  expect(namesIn(told(facts, withoutKubeProxy))).toContain(nodePort)
})

test("what is not understood, and what accepts only flannel's pods, is named", async () => {
  const facts = await read(
    `${nft(input, 'udp dport @later drop\niifname "cni0" accept', 'set later { type inet_service; }')}\n${nft(forward, 'drop', '', 'bridge')}`,
  )
  expect(told(facts, moved)).toMatchObject([
    { level: 'blocks', detail: expect.stringMatching(/will stop working.*nft bridge mine base: drop/) },
    { level: 'blocks', detail: expect.stringMatching(/can't tell.*@later/) },
  ])
  expect(foreignRules(facts, { kind: 'in-place' })[0].detail).toContain('nft inet mine base: iifname "cni0" accept')
})

test.each([
  [
    'nftables',
    nft(
      `${input}; policy drop`,
      `ct state vmap { established : accept, invalid : drop }
tcp flags & (fin|syn|rst|ack) != syn drop
tcp flags & (fin|syn) == fin|syn drop
tcp dport 1 log prefix "drop it" accept comment "drop"
tcp dport vmap { 2 : accept, 3 : drop, 4 : jump back, 5 : goto back }
tcp dport 3-5 tcp flags syn accept
ip saddr . tcp dport { 192.168.77.254 . 6, 192.168.77.9 . 7 } accept
iifname != "eth*" tcp dport 8 accept
meta l4proto { tcp, udp } th dport @ports fib daddr type local accept
ip6 saddr != ::1 tcp dport 10 accept
tcp dport > 11 meta mark set 1 accept`,
      'set ports { type inet_service; elements = { 9, 99 }; }\nchain back { return; }',
    ),
  ],
  [
    'iptables',
    [
      '-P INPUT DROP',
      '-N back',
      '-A back -m addrtype --dst-type LOCAL -j RETURN',
      '-A back -j DROP',
      '-A INPUT -p tcp ! --syn -j DROP',
      '-A INPUT -p tcp --dport 1 -m comment --comment -j -j ACCEPT',
      '-A INPUT -p tcp --dport 3 -j DROP',
      '-A INPUT -p tcp --dport 4 -j back',
      '-A INPUT -p tcp --dport 5 -g back',
      '-A INPUT -p tcp -m multiport --dports 2:6,9 -j ACCEPT',
      '-A INPUT ! -s 192.168.77.0/24 -j ACCEPT',
      '-A INPUT ! -i eth+ -j ACCEPT',
      '-A INPUT -p udp -j ACCEPT',
      '-A INPUT -p tcp ! --dport :11 -m conntrack --ctstate NEW -j ACCEPT',
    ]
      .map((rule) => `iptables-nft ${rule}`)
      .join('\n'),
  ],
])('the kernel drops what we say that %s drops', async (_, setup) => {
  const ports = Array.from({ length: 12 }, (_, at) => at + 1)
  const facts = await read(setup)
  const [firewall, datapath] = [firewallOf(facts.nodes.s1), flannelDatapath(facts)]
  const [side] = sidesOf(facts, facts.nodes.s1, datapath.podRanges)
  const said = ports.filter((port) =>
    isClosed(firewall, toListener(side, { protocol: 'tcp', port }), datapath, { source: '192.168.77.254' }),
  )
  expect(said).toEqual([3, 5, 7, 8, 10, 11])
  expect(await dropped(setup, 'far', '192.168.77.11', ports)).toEqual(said)
})

test("Cilium's rule opens what FORWARD closed, and the same rule in mangle keeps it closed", async () => {
  const rule = '-I FORWARD -s 10.42.0.0/16 -d 192.168.77.254 -m conntrack --ctstate NEW -j DROP'
  const [own, advised] = [`iptables-nft ${rule}`, `iptables-nft ${rule}\niptables-nft -t mangle ${rule}`]
  const tried = (setup: string) =>
    dropped(`${setup}\niptables-nft -I FORWARD -i lxc+ -j ACCEPT`, 'pod', '192.168.77.254', [445])
  expect([namesIn(told(await read(own), moved)), await tried(own)]).toEqual([[egress], []])
  expect([told(await read(advised), moved), await tried(advised)]).toEqual([[], [445]])
})

test('the ports that listen are read, but not those on loopback', async () => {
  const code = `for (const [port, host] of [[1, '0.0.0.0'], [2, '127.0.0.1'], [3, '192.168.77.11'], [4, '::']]) net.createServer().listen(port, host).unref()
setImmediate(() => child_process.execFileSync('ss', process.argv.slice(1), { stdio: 'inherit' }))`
  const programs = { ss: `PATH=\${PATH#*/mnt/bin:} exec ${nodeJs} -e "${code}" -- "$@"` }
  const { network } = await collect(machine('s1', { setup: wired, programs }), ['network'], options)
  expect(network.tcpListeners.map(({ address, port }) => `${address}:${port}`)).toEqual([
    '*:1',
    '192.168.77.11:3',
    '*:4',
  ])
})

test('the port that the plan names is the one that a pod loses with kube-router, and the command keeps it', async () => {
  const own =
    'iptables-nft -A INPUT -p tcp -m multiport --dports 22,6443,10250 -j ACCEPT; iptables-nft -A INPUT -j DROP'
  const ports = [22, 9100, 10_250]
  const judged = async (setup: string) => {
    const facts = await read(setup)
    facts.nodes.s1.network.tcpListeners = ports.map((port) => ({ address: '*', port }))
    return nodesAcceptPods(facts, keepInventory)
  }
  const lost = (setup: string) => dropped(setup, 'pod', '192.168.77.11', ports)
  const today = `${own}\n${ofKubeRouter}`
  expect([await lost(today), await lost(own)]).toEqual([[], [9100]])
  const [finding] = await judged(today)
  expect(finding).toMatchObject({ level: 'blocks', detail: expect.stringContaining('lose access to 9100/tcp of') })
  const [{ command }] = finding.commands
  expect(await lost(`${today}\n${command}\niptables-nft -F KUBE-ROUTER-INPUT`)).toEqual([])
  expect(await judged(`${today}\n${command}`)).toMatchObject([{ kind: 'note' }])
})
