import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { firewallKept, firewallKeptAfterMove } from '../../../src/cluster/firewall/checks.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { parseValuesFile } from '../../../src/inventory/values-file/parse.ts'
import { withAccepted } from '../../../src/model/steps/finding.ts'
import { foundInPlace, policy } from '../../runbooks/spoiled.ts'
import { follow } from '../../support/advice.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { begun, situationIn, stagesFit } from '../../support/stage-rules.ts'
import { closedNodePort, cluster, hostRouting, moved, namesIn, told, withoutKubeProxy, withRules } from './cluster.ts'

const name = 'outside -> open:nodes:30080/tcp'
const closed = () => withRules(cluster(), 'raw', closedNodePort)

test('a cluster without rules hears nothing', () => {
  expect(told(cluster(), hostRouting)).toEqual([])
})

test('a NodePort that would open blocks until it is accepted by its name, and is still shown then', () => {
  expect(told(closed(), moved)).toEqual([])
  const found = told(closed(), withoutKubeProxy, ['outside -> nodes:30080/tcp', 'outside -> open:nodes:30081/tcp'])
  expect(namesIn(found)).toEqual([name])
  expect(found[0].detail).toContain(`iptables-nft -t raw ${closedNodePort}`)
  expect(told(closed(), withoutKubeProxy, [name])).toMatchObject([{ kind: 'note', accept: expect.any(Array) }])
})

test.each([
  ['a policy that admits only pods', [{ namespaceSelector: {} }], {}, []],
  ['one that admits everybody', [{ ipBlock: { cidr: '0.0.0.0/0' } }], {}, [name]],
  ['one that admits an office', [{ ipBlock: { cidr: '203.0.113.0/24' } }], {}, [name]],
  ['one that is only audited', [{ namespaceSelector: {} }], { policyAuditMode: true }, [name]],
  ['NodePorts on another network', [], { nodePort: { addresses: ['10.9.0.0/24'] } }, []],
  ['Cilium on another interface', [], { devices: ['eth1'] }, []],
])('what opens with %s', (_, from, values, names) => {
  const facts = closed()
  policy({ ingress: [{ from }] })(facts)
  expect(namesIn(told(facts, { ...withoutKubeProxy, ...values }))).toEqual(names)
})

test.each([
  ['raw', '-A PREROUTING -p tcp -m tcp --dport 31000:32767 -j DROP', moved, withoutKubeProxy],
  ['raw', '-A OUTPUT -d 10.43.0.80/32 -j DROP', moved, withoutKubeProxy],
  ['nat', '-A POSTROUTING -s 10.42.0.0/16 -j SNAT --to-source 192.0.2.1', withoutKubeProxy, hostRouting],
  ['mangle', '-A OUTPUT -p udp -m udp --dport 8472 -j MARK --set-xmark 0x0/0xffffffff', { tunnelPort: 8472 }, moved],
])('a rule that opens nothing today blocks until it is accepted: -t %s %s', (table, rule, harmless, values) => {
  const facts = withRules(cluster(), table, rule)
  expect(told(facts, harmless)).toEqual([])
  expect(told(facts, values)).toMatchObject([
    { level: 'blocks', detail: expect.stringContaining(rule), accept: [expect.stringMatching(/^firewall-rule:\S+$/)] },
  ])
})

test("a rule behind flannel's own closes nothing today", () => {
  expect(told(withRules(cluster(), 'filter', '-A FORWARD -j FLANNEL-FWD', '-A FORWARD -j DROP'), hostRouting)).toEqual(
    [],
  )
})

test("Cilium's ports must be as closed as flannel's", () => {
  const closing = (protocol, ports) =>
    `-A INPUT ! -s 192.168.77.0/24 -p ${protocol} -m multiport --dports ${ports} -j DROP`
  const found = (...rules) =>
    foundInPlace(withRules(cluster(), 'filter', ...rules), keepInventory).filter(({ id }) => id === 'firewall-kept')
  expect(found(closing('udp', 8472))).toMatchObject([
    { level: 'blocks', detail: expect.stringMatching(/^8473\/udp/) },
    { level: 'blocks', detail: expect.stringMatching(/^4240\/tcp.*9963\/tcp/) },
  ])
  expect(found(closing('udp', '8472,8473'), closing('tcp', '4240,4244,9963'))).toMatchObject([{ level: 'fine' }])
})

test("after flannel's WireGuard, the tunnel's port blocks until every node closes it to strangers", () => {
  const facts = cluster('wireguard-native')
  const open = () =>
    foundInPlace(facts, keepInventory).filter(({ id, level }) => id === 'tunnel-new' && level !== 'fine')
  expect(open()).toMatchObject([{ level: 'blocks', accept: ['outside -> open:nodes:8473/udp'] }])
  follow(open()[0], facts, keepInventory)
  expect(open()).toEqual([])
  const tunnel = expect.objectContaining({ level: 'blocks', detail: expect.stringContaining('8473') })
  expect(foundInPlace({ ...facts, paths: [] }, keepInventory)).not.toContainEqual(tunnel)
})

test('the stages are judged in the plan, and again during the run, for a rule that was written since', () => {
  const inventory = structuredClone(keepInventory)
  inventory.cilium.wanted = parseValuesFile(Buffer.from('kubeProxyReplacement: true'), 'v.yaml')
  const context = { inventory, facts: cluster() }
  for (const run of [situationIn(context), begun(situationIn(context))])
    expect(namesIn(stagesFit(context, closed(), run))).toEqual([name])
})

/** As iptables 1.8.9 and nft 1.0.6 printed them. Both firewalls deny by default, and trust the pods. */
const recorded = (file: string) => readFileSync(new URL(`../../fixtures/firewalls/${file}`, import.meta.url), 'utf8')

test("ufw's own rules get no finding", () => {
  const facts = cluster()
  const withK3s = (file) => recorded(file).replace('*filter\n', '$&:KUBE-FORWARD - [0:0]\n')
  Object.assign(facts.nodes.s1.netfilter.rulesets, {
    'ip-nft': withK3s('ufw-0.36.2.rules'),
    'ip6-nft': withK3s('ufw-0.36.2.ip6.rules'),
  })
  for (const values of [moved, withoutKubeProxy, hostRouting]) expect(told(facts, values)).toEqual([])
})

test('firewalld, with 8472 open to the neighbours and 8473 to all', () => {
  const facts = cluster()
  const nftListings = { 'inet firewalld': recorded('firewalld-1.3.3.nft') }
  Object.assign(facts.nodes.s1.netfilter, { nftTables: ['inet firewalld'], nftListings })
  expect(namesIn(told(facts, moved))).toEqual(['outside -> open:nodes:8473/udp'])
  expect(told(facts, { ...withoutKubeProxy, tunnelPort: 8472 })).toEqual([])
  expect(namesIn(told(facts, hostRouting))).toContain('outside -> open:pods/any')
})

test.each([
  [true, ['-A PREROUTING -s 10.42.0.0/16 -d 10.43.0.80/32 -j DROP']],
  [true, ['-A PREROUTING -d 10.43.0.64/26 -p tcp -m tcp --dport 80 -j DROP']],
  [true, ['-A FORWARD -m conntrack --ctorigdst 10.43.0.80 -j DROP']],
  [false, ['-A PREROUTING -d 10.43.0.81/32 -j DROP']],
  [false, ['-A PREROUTING -i eth0 -d 10.43.0.0/16 -j DROP']],
  [false, ['-A PREROUTING ! -s 10.42.0.0/16 -d 10.43.0.0/16 -j DROP']],
  [false, ['-A PREROUTING -s 10.42.0.0/16 -j ACCEPT', '-A PREROUTING -d 10.43.0.0/16 -j DROP']],
])('a rule for a ClusterIP blocks only if it stops pods: %s, %j', (stops, rules) => {
  const found = told(withRules(cluster(), 'mangle', ...rules), moved).filter(({ detail }) => /ClusterIP/.test(detail))
  expect(found).toMatchObject(stops ? [{ level: 'blocks', accept: [expect.stringMatching(/^firewall-rule:/)] }] : [])
})

test.each([
  [true, 'meta ibrname "cni0" counter drop'],
  [true, 'obrname { "br0", "cni0" } tcp dport 25 drop'],
  [true, 'iifname "veth*" log'],
  [true, 'ether type ip ip saddr 10.42.1.0/24 drop'],
  [true, 'meta ibrname "br0" accept', 'drop'],
  [true, 'tcp dport 25 drop'],
  [true, 'meta ibrname != "br0" drop'],
  [true, 'ip daddr 10.0.0.0/8 drop'],
  [false, 'counter'],
  [false, 'iifname "vnet0" drop'],
  [false, 'meta ibrname "cni0" accept'],
  [false, 'meta ibrname != "cni0" drop'],
  [false, 'meta ibrname "br0" drop comment "not cni0"'],
  [false, 'ip saddr 192.168.122.0/24 drop'],
])('a rule of a bridge table blocks only if it acts on pods: %s, %s', (stops, rule, policy = 'accept') => {
  const facts = cluster()
  const chain = `chain FORWARD {\n\t\ttype filter hook forward priority -200; policy ${policy};\n\t\t${rule}\n\t}`
  const nftListings = { 'bridge filter': `table bridge filter {\n\t${chain}\n}\n` }
  Object.assign(facts.nodes.s1.netfilter, { nftTables: ['bridge filter'], nftListings })
  const harm = { level: 'blocks', accept: [expect.stringMatching(/^firewall-rule:nft_bridge_filter_FORWARD/)] }
  expect(told(facts, moved)).toMatchObject(stops ? [harm] : [])
  expect(firewallKept(facts, keepInventory, moved, withoutKubeProxy)).toMatchObject([{ level: 'fine' }])
})

test.each([
  ["Docker's bridge", '-s 10.42.0.0/16 -o docker0', 'pods -> open:outside/any'],
  ["the addresses of Docker's containers", '-s 172.17.0.0/16 -d 10.42.0.0/16', 'outside -> open:pods/any'],
  ['pings', '-s 10.42.0.0/16 -o eth0 -p icmp -m icmp --icmp-type 8', 'pods -> open:outside/any'],
])('a rule in FORWARD for %s blocks until mangle has it too', (_, match, opening) => {
  const facts = withRules(cluster(), 'filter', `-A FORWARD ${match} -j DROP`)
  const { network, netfilter } = facts.nodes.s1
  network.links.push({ ...network.links[0], name: 'docker0', kind: 'bridge', addresses: ['172.17.0.1/16'] })
  expect(namesIn(told(facts, moved))).toEqual([opening])
  netfilter.rulesets['ip-nft'] += `*mangle\n:FORWARD ACCEPT [0:0]\n-A FORWARD ${match} -j DROP\nCOMMIT\n`
  expect(told(facts, moved)).toEqual([])
})

const commandsIn = (findings) => findings.flatMap(({ commands = [] }) => commands.map(({ command }) => command))

test('a rule that can be repeated only with a wider effect gets no command, and the finding says so', () => {
  const rules = [
    '-A FORWARD -s 10.42.0.0/16 -p tcp -m tcp --dport 25 -j REJECT',
    '-A FORWARD -d 203.0.113.0/24 -j mine',
    '-A mine -s 10.42.0.0/16 -j DROP',
  ]
  const found = told(withRules(cluster(), 'filter', ...rules), moved)
  expect(commandsIn(found)).toEqual([
    'iptables-nft -t mangle -I FORWARD -s 10.42.0.0/16 -p tcp -m tcp --dport 25 ! -d 10.42.0.0/16 -m conntrack --ctstate NEW -j DROP',
  ])
  expect(found[0].fix).toMatch(/^migrate has no command for "[^"]+ -A mine -s 10.42.0.0\/16 -j DROP"\./)
})

test('the first plan says that the values file would bypass the copy in mangle too', () => {
  const facts = withRules(cluster(), 'filter', '-A FORWARD -s 10.42.0.0/16 -p tcp -m tcp --dport 25 -j REJECT')
  const blockers = (values) => firewallKeptAfterMove(facts, keepInventory, moved, values).filter(isBlocking)
  expect(blockers(hostRouting)).toMatchObject([{ fix: expect.stringContaining('bpf.hostLegacyRouting: true') }])
  expect(blockers({ ...hostRouting, bpf: { masquerade: true, hostLegacyRouting: true } })).toEqual([])
})

test('an accepted harm has no commands', () => {
  const facts = cluster('wireguard-native')
  const finding = foundInPlace(facts, keepInventory).find(({ id }) => id === 'tunnel-new')
  expect(finding.commands).toHaveLength(Object.keys(facts.nodes).length)
  expect(withAccepted(finding, finding.accept)).not.toHaveProperty('commands')
})

test('a rule or a table that is not understood blocks until it is accepted', () => {
  const facts = withRules(cluster(), 'filter', '-A FORWARD -s 10.42.0.0/16 -m set --match-set closed dst,dst -j DROP')
  facts.nodes.s1.netfilter.nftTables = ['inet large']
  expect(told(facts, moved)).toMatchObject([
    {
      level: 'blocks',
      accept: ['firewall-rule:nft_list_table_inet_large', expect.stringMatching(/^firewall-rule:.*--match-set_closed/)],
    },
  ])
})

test('a Service whose pods are on the host network is judged like any other', () => {
  const facts = closed()
  for (const pod of facts.kube.pods) pod.hostNetwork = true
  expect(namesIn(told(facts, withoutKubeProxy))).toEqual([name])
})

test('a rule in INPUT that closes a NodePort of host-network pods opens without kube-proxy', () => {
  const facts = withRules(cluster(), 'filter', '-A INPUT -p tcp -m conntrack --ctorigdstport 30080 -j DROP')
  expect(told(facts, withoutKubeProxy)).toEqual([])
  for (const pod of facts.kube.pods) Object.assign(pod, { hostNetwork: true, node: 's1' })
  expect(told(facts, moved)).toEqual([])
  expect(namesIn(told(facts, withoutKubeProxy))).toEqual([name])
})

function withForwardChain(policy: string, ...rules: string[]) {
  const facts = cluster()
  const chain = [`type filter hook forward priority 0; policy ${policy};`, ...rules].join('\n\t\t')
  const nftListings = { 'ip mine': `table ip mine {\n\tchain out {\n\t\t${chain}\n\t}\n}\n` }
  Object.assign(facts.nodes.s1.netfilter, { nftTables: ['ip mine'], nftListings })
  return facts
}
const blockersInPlace = (facts) =>
  foundInPlace(facts, keepInventory)
    .filter(({ level, id }) => level === 'blocks' && /^(firewall|foreign)-/.test(id))
    .map(({ id }) => id)
const [toPods, fromPods] = ['ip daddr 10.42.0.0/16 accept', 'ip saddr 10.42.0.0/16 accept']

test.each([
  ['drop', ['iifname "cni0" accept', toPods], ['foreign-rules', 'firewall-passes']],
  ['drop', ['iifname "cni0" tcp dport 443 accept', toPods], ['foreign-rules']],
  ['drop', ['iifname "cni0" accept', toPods, fromPods], []],
  ['accept', ['iifname != "cni0" oifname "eth0" drop'], ['firewall-passes']],
  ['accept', [fromPods, 'iifname != "cni0" oifname "eth0" drop'], []],
])("pods must not lose their way out through the owner's own table: policy %s, %j", (policy, rules, ids) => {
  expect(blockersInPlace(withForwardChain(policy, ...rules)).sort()).toEqual(ids.sort())
})

test('Cilium does not accept its pods in the backend of iptables that Kubernetes does not use', () => {
  const withLegacy = (...matches: string[]) => {
    const facts = cluster()
    const rules = matches.map((match) => `-A FORWARD ${match} -j ACCEPT\n`).join('')
    facts.nodes.s1.netfilter.rulesets['ip-legacy'] = `*filter\n:FORWARD DROP [0:0]\n${rules}COMMIT\n`
    return blockersInPlace(facts).sort()
  }
  expect(withLegacy('-i cni0', '-o cni0')).toEqual(['firewall-passes', 'foreign-rules'])
  expect(withLegacy('-i cni0', '-o cni0', '-s 10.42.0.0/16', '-d 10.42.0.0/16')).toEqual([])
})

test("ufw's rule that lets packets out on cni0 is not needed while ufw lets all out", () => {
  const facts = cluster()
  facts.nodes.s1.netfilter.rulesets['ip6-nft'] = recorded('ufw-0.36.2.ip6.rules')
    .replace('*filter\n', '$&:KUBE-FORWARD - [0:0]\n')
    .replace(/^-A ufw6-user-limit /m, '-A ufw6-user-output -o cni0 -j ACCEPT\n$&')
  expect(blockersInPlace(facts)).toEqual([])
})

test('a chain for each family is understood', () => {
  const facts = withForwardChain('accept', 'meta protocol vmap { ip : jump four, ip6 : accept }')
  const { nftListings } = facts.nodes.s1.netfilter
  nftListings['ip mine'] = nftListings['ip mine'].replace(
    /}\n$/,
    '\tchain four {\n\t\tiifname != "cni0" drop\n\t}\n}\n',
  )
  expect(blockersInPlace(facts)).toContain('firewall-passes')
  expect(told(facts, moved).filter(({ detail }) => /can't tell/.test(detail))).toEqual([])
})

test("a change from native routing to a tunnel blocks while a node closes the tunnel's port to the others", () => {
  const closedTo = (sources: string) => {
    const facts = withRules(cluster(), 'filter', `-A INPUT ${sources} -p udp -m udp --dport 8473 -j DROP`)
    return firewallKept(facts, keepInventory, { ...moved, routingMode: 'native' }, moved).filter(
      ({ id }) => id === 'firewall-passes',
    )
  }
  expect(closedTo('-i eth0')).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('8473/udp') }])
  expect(closedTo('! -s 192.168.77.0/24')).toEqual([])
})

test.each([
  ['eth0.20', 'eth0/20', ['ipv6-on:s1/eth0.20']],
  ['docker0', 'docker0', []],
])('a dual-stack move would switch IPv6 on for %s', (link, key, names) => {
  const facts = cluster()
  const { network, kernel } = facts.nodes.s1
  network.links.push({ ...network.links[0], name: link, addresses: [] })
  kernel.sysctls[`net.ipv6.conf.${key}.disable_ipv6`] = '1'
  const found = foundInPlace(facts, keepInventory).filter(({ id }) => id === 'ipv6-stays-off')
  expect(found.flatMap(({ accept }) => accept)).toEqual(names)
})
