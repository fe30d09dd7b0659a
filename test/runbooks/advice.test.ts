/** Whoever does what a finding advises is rid of it, and gets no other in its place. On every network. */
import { describe, expect, test } from 'vitest'
import { firewallVerdict, type Packet } from '../../src/cluster/firewall/managers.ts'
import type { FirewallFacts } from '../../src/cluster/host/firewall.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { choosePaths } from '../../src/traffic/probes/node-paths.ts'
import { follow, zone } from '../support/advice.ts'
import { addFile, keepInventory } from '../support/kept-facts.ts'
import { runningOn } from '../support/on-network.ts'
import { both, cilium, flag, foundInPlace, on, onServers, pod, policy, values } from './spoiled.ts'

type Spoil = (facts: Facts, inventory: Inventory) => void

const firewall = (over: Partial<FirewallFacts>): Spoil =>
  on('s1', (node) => Object.assign(node.firewall, structuredClone(over)))
const ufw = (...rules: [to: string, action: string, from: string][]) => ({
  ufw: { incoming: 'deny', rules: rules.map(([to, action, from]) => ({ to, action: `${action} IN`, from })) },
})
const onUplink = zone('public', { interfaces: ['eth0'] })
const filterTable = (ruleset: string, text: string): Spoil =>
  on('s1', ({ netfilter }) => Object.assign(netfilter.rulesets, { [ruleset]: `*filter\n${text}\nCOMMIT\n` }))
const ofKubernetes = ':KUBE-FORWARD - [0:0]'

const valuesFile =
  (text: string): Spoil =>
  (facts, inventory) =>
    cilium({ wanted: parseValuesFile(Buffer.from(text), 'v.yaml') })(facts, inventory)

const knownAs =
  (name: string, over: object): Spoil =>
  ({ kube }) =>
    Object.assign(kube.nodes.find((node) => node.name === name) ?? {}, over)

/** The node's own address is in a VPN, and flannel uses eth0. */
const inVpn = (name: string, device: string, ...rules: string[]): Spoil =>
  both(
    on(name, ({ network }) => {
      const link = { kind: 'tun', up: true, mtu: 1500, master: null, vxlanPort: null }
      network.links.push({ ...link, name: device, addresses: ['100.64.0.9/32'] })
      network.rules.push(...rules)
    }),
    knownAs(name, { internalIp: '100.64.0.9' }),
  )

const running = (namespace: string, name: string, kind = 'StatefulSet'): Spoil =>
  pod({
    namespace,
    name: `${name}-0`,
    ...(kind === 'ReplicaSet'
      ? { owner: `${kind}/${name}-5d9c`, labels: { 'pod-template-hash': '5d9c' } }
      : { owner: `${kind}/${name}` }),
  })

const [tunnel, dual] = [/^(vxlan|wireguard)/, /dual-stack/]

/** The last column: the networks on which it is a finding, if not all. */
type Case = [what: string, id: string, spoil: Spoil, networks?: RegExp]

const ofTheNetwork: Case[] = [
  ['a ufw without rules', 'ports-open', firewall(ufw())],
  ['a ufw that knows IPv4 alone', 'firewall-pods', firewall(ufw(['Anywhere', 'ALLOW', 'Anywhere'])), dual],
  [
    'a ufw that ends by denying',
    'firewall-pods',
    firewall(ufw(['Anywhere', 'DENY', 'Anywhere'], ['Anywhere (v6)', 'DENY', 'Anywhere (v6)'])),
  ],
  ['a ufw that is open on the uplink', 'ports-open', firewall(ufw(['Anywhere on eth0', 'ALLOW', 'Anywhere'])), /^wire/],
  ['a firewalld with one zone', 'ports-open', firewall({ firewalld: [onUplink] })],
  [
    'a firewalld whose first zone has another interface',
    'ports-open',
    firewall({ firewalld: [zone('dmz', { interfaces: ['eth1'] }), onUplink] }),
  ],
  [
    'a firewalld with a zone for private addresses',
    'firewall-pods',
    firewall({ firewalld: [zone('internal', { sources: ['10.0.0.0/8', '192.168.0.0/16', 'fd00::/8'] }), onUplink] }),
  ],
  ['both ufw and firewalld', 'firewall-pods', firewall({ ...ufw(), firewalld: [onUplink] })],
  ['iptables that drop', 'own-rules-accept', filterTable('ip-nft', `:INPUT DROP [0:0]\n${ofKubernetes}`)],
  ['ip6tables that drop', 'own-rules-accept', filterTable('ip6-nft', ':INPUT DROP [0:0]'), dual],
  [
    'a rule for cni0',
    'firewall-kept',
    filterTable('ip-nft', `:INPUT ACCEPT [0:0]\n${ofKubernetes}\n-A INPUT -i cni0 -p tcp -m tcp --dport 22 -j DROP`),
  ],
  [
    'a rule for cni0 in ip6tables',
    'foreign-rules',
    filterTable('ip6-nft', ':OUTPUT ACCEPT [0:0]\n-A OUTPUT -o cni0 -j LOG'),
    dual,
  ],

  [
    'a node that is not listed',
    'inventory-complete',
    (_, inventory) => Object.assign(inventory, { nodes: inventory.nodes.slice(1) }),
  ],
  ['a wrong role', 'inventory-complete', (_, { nodes }) => Object.assign(nodes[0] ?? {}, { role: 'agent' })],
  [
    'the Node of a renamed host',
    'inventory-complete',
    ({ kube: { nodes } }) => nodes.push(...nodes.slice(-1).map((node) => ({ ...node, name: 'old', ready: false }))),
  ],
  ['too large an MTU', 'cilium-mtu', cilium({ mtu: 9000 })],
  ['too small an MTU for IPv6', 'cilium-mtu', cilium({ mtu: 1300 }), /^(vxlan|wireguard).*dual-stack/],
  ["flannel's port", 'ranges-free', cilium({ tunnelPort: 8472 }), tunnel],
  [
    'a release with a fault',
    'cilium-known-faults',
    both(
      cilium({ version: '1.19.4' }),
      policy({ podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '203.0.113.0/24' } }] }] }),
    ),
  ],
  [
    'a kernel without BTF',
    'kernel-btf',
    both(
      cilium({ version: '1.20.5', values: { socketLB: { enabled: true } } }),
      on('s1', ({ kernel }) => Object.assign(kernel, { btf: false })),
    ),
  ],
  ['an old kernel', 'kernel-version', on('s1', ({ host }) => Object.assign(host, { kernel: '5.4.0-200-generic' }))],

  ['cleanState', 'values-safe', values({ cleanState: true })],
  ['kubeProxyReplacement in the inventory', 'values-safe', values({ kubeProxyReplacement: true })],
  [
    'a read-only /etc/sysctl.d',
    'reverse-path-filter',
    on('s1', ({ kernel }) => Object.assign(kernel, { sysctlWritable: false })),
  ],
  ["Podman's network", 'cni-config', on('s1', (node) => addFile(node, '/etc/cni/net.d/87-podman.conflist'))],
  ['a pod that routes', 'pod-source-addresses', pod({ name: 'vpn', managesNetwork: 'may-route' })],
  ['an MTU in the values', 'values-nodes', valuesFile('MTU: 9000')],
  ['devices that no node has', 'values-nodes', valuesFile('devices: wlan+')],
  ["K3s' CNI folder", 'values-nodes', valuesFile('cni: {binPath: /var/lib/rancher/k3s/data/cni}')],
  ['IPv6 without a range', 'values-nodes', valuesFile('ipv6: {enabled: true}'), /IPv4/],
  [
    'another range for IPv4',
    'values-nodes',
    valuesFile('routingMode: native\nautoDirectNodeRoutes: true\nipv4NativeRoutingCIDR: 10.244.0.0/16'),
  ],
  [
    'another range for IPv6',
    'values-nodes',
    valuesFile('routingMode: native\nautoDirectNodeRoutes: true\nipv6NativeRoutingCIDR: fd01::/48'),
    dual,
  ],
  ['native routing without routes', 'values-nodes', valuesFile('routingMode: native'), tunnel],
  [
    'native routing without routes, between two networks',
    'values-nodes',
    both(
      on('a1', ({ network }) => Object.assign(network.links[0], { addresses: ['192.168.77.14/32'] })),
      valuesFile('routingMode: native'),
    ),
    /^vxlan, IPv4/,
  ],
  [
    'an operator on masters',
    'values-nodes',
    both(
      knownAs('s1', { labels: { 'node-role.kubernetes.io/control-plane': 'true' } }),
      valuesFile('operator: {nodeSelector: {node-role.kubernetes.io/master: "true"}}'),
    ),
  ],
  ['an agent on no node', 'values-nodes', valuesFile('nodeSelector: {cilium: here}')],
  [
    'an agent that avoids a taint',
    'values-nodes',
    both(knownAs('a1', { taints: ['gpu:NoSchedule'] }), valuesFile('tolerations: []')),
  ],
  ['a retired word', 'values-keys', valuesFile('kubeProxyReplacement: strict')],

  ["an agent's address in a VPN", 'pod-traffic-path', inVpn('a1', 'wg0')],
  ["an etcd member's address in a VPN", 'pod-traffic-path', inVpn('s1', 'wg0'), tunnel],
  [
    'an address in Tailscale',
    'tailscale-tunnel',
    inVpn('s1', 'tailscale0', '5210: from all fwmark 0x80000/0xff0000 lookup main'),
    tunnel,
  ],
  [
    'another first address and no node-ip',
    'k3s-node-address',
    on('a1', ({ network }) => {
      network.links[0]?.addresses.unshift('192.168.77.99/24')
      network.routes.unshift('default via 192.168.77.1 dev eth0')
    }),
  ],
]

const fromBlock = (cidr: string, port = 8080) =>
  policy({ ingress: [{ from: [{ ipBlock: { cidr } }], ports: [{ port }] }] })
const toBlock = (cidr: string) =>
  policy({ policyTypes: ['Egress'], egress: [{ to: [{ ipBlock: { cidr } }], ports: [{ port: 9100 }] }] })
const podName = { 'statefulset.kubernetes.io/pod-name': 'db-0' }
const withoutMode = cilium({ values: { policyCIDRMatchMode: [] } })
const acceptsHanging: Spoil = (_, inventory) => {
  inventory.accept = [...(inventory.accept ?? []), 'node-connections-hang:shop/p']
}
const withoutFaults = cilium({ version: '1.19.6' })

const ofPolicies: Case[] = (
  [
    ['egress to everything', 'policies-same', toBlock('0.0.0.0/0'), /IPv4/],
    ['egress to one node, without a mode', 'policies-same', both(toBlock('192.168.77.14/32'), withoutMode)],
    ['egress to all nodes, by IPv4 alone', 'policies-same', toBlock('192.168.77.0/24'), dual],
    ["ingress from one node's tunnel", 'policies-same', both(fromBlock('10.42.2.0/32'), acceptsHanging), tunnel],
    [
      "ingress from one node's tunnel and gateway",
      'node-connections-kept',
      both(fromBlock('10.42.2.0/31'), cilium({ version: '1.20.6' })),
      /vxlan, IPv4/,
    ],
    [
      "ingress from one node's own address, without a mode",
      'policies-same',
      both(fromBlock('192.168.77.13/32'), withoutMode),
      /host-gw/,
    ],
    [
      'a label that Cilium ignores',
      'policies-same',
      both(pod({ name: 'db-0', labels: { ...podName } }), policy({ podSelector: { matchLabels: podName } })),
    ],
    ['SCTP', 'policies-same', policy({ ingress: [{ ports: [{ port: 9, protocol: 'SCTP' }] }] })],
    [
      'ingress from one pod',
      'policies-same',
      both(
        pod({ name: 'db-0', owner: 'StatefulSet/db', labels: { app: 'db' }, ip: '10.42.0.77' }),
        fromBlock('10.42.0.77/32'),
      ),
      /vxlan, IPv4/,
    ],
  ] satisfies Case[]
).map(([what, id, spoil, only]) => [what, id, both(withoutFaults, spoil), only ?? /./])

/** No backend or family changes these, so one network is enough. */
const ofTheHosts: Case[] = [
  ['an edit that K3s has not read', 'k3s-flags-applied', onServers(flag('disable-kube-proxy', 'true'))],
  [
    "a server's flag on an agent",
    'k3s-flags-of-agents',
    on('a1', flag('flannel-backend', 'vxlan', '/etc/systemd/system/k3s-agent.service')),
  ],
  ['IPVS', 'kube-proxy-mode', on('a1', flag('kube-proxy-arg', 'proxy-mode=ipvs'))],
  ['an egress selector', 'api-reaches-pods', onServers(flag('egress-selector-mode', 'cluster'))],
  [
    'an unknown flag',
    'k3s-flags-known',
    on('a1', ({ k3s }) => Object.assign(k3s, { otherFlags: [{ name: 'new', from: '/c' }] })),
  ],
  ['a renamed host', 'k3s-node-name', on('a1', ({ host }) => Object.assign(host, { hostname: 'web' }))],
  ['KillMode', 'k3s-stop-keeps-containers', on('a1', ({ unit }) => Object.assign(unit, { killMode: 'mixed' }))],

  [
    'upgrades',
    'automatic-upgrades',
    on('s1', ({ upkeep }) => Object.assign(upkeep.units, { 'dnf-automatic.timer': 'active' })),
  ],
  [
    'Puppet',
    'configuration-manager',
    on('s1', ({ upkeep }) => Object.assign(upkeep.units, { 'puppet.service': 'active' })),
  ],
  [
    'networkd',
    'networkd-routes',
    on('s1', ({ host }) => Object.assign(host.services, { 'systemd-networkd': 'active' })),
  ],
  ['no BPF file system', 'bpf-filesystem', on('s1', ({ kernel }) => Object.assign(kernel, { mounts: [] }))],
  [
    'the file of an earlier try',
    'cni-config',
    on('s1', (node) => addFile(node, '/etc/cni/net.d/05-cilium.conflist', '{}')),
  ],
  [
    'the upgrade controller',
    'automatic-upgrades',
    running('system-upgrade', 'system-upgrade-controller', 'ReplicaSet'),
  ],
  ['the autoscaler', 'automatic-upgrades', running('kube-system', 'cluster-autoscaler', 'ReplicaSet')],
]

/** No command ends these: they tell what differs, or what to leave alone during the run. */
const notices =
  /^warns (firewall-reload|handover-release|native-like-host-gw|ipv4-only|policies-denial|kernel-btf|cilium-kubernetes-version)/

/** Each connection ends as the destination's firewall says. */
function withPathsTried(facts: Facts, { cilium }: Inventory): Facts {
  const paths = choosePaths(facts, cilium).map(({ ours: _, ...path }) => {
    const packet: Packet = { ...path, source: facts.nodes[path.from]?.address ?? '', device: 'eth0' }
    const isClosed = path.protocol !== 'icmp' && firewallVerdict(facts.nodes[path.to], packet) === 'closed'
    return { ...path, outcome: isClosed ? ('timeout' as const) : ('open' as const), listening: true, why: null }
  })
  return { ...facts, paths }
}

/** Without what needs helm's answer, and what every cluster with WireGuard gets: harms.test.ts */
const problems = (facts: Facts, inventory: Inventory) =>
  foundInPlace(withPathsTried(facts, inventory), inventory).filter(
    ({ id, level, kind, fix }) =>
      level !== 'fine' &&
      // The line about a fault that nothing here sets off.
      !(id === 'cilium-known-faults' && fix === undefined) &&
      // The line about a harm that the case accepts.
      !(id === 'node-connections-kept' && level !== 'blocks') &&
      !['values-chart', 'tunnel-new', 'wireguard-tested'].includes(id) &&
      !notices.test(`${level} ${id}`) &&
      !(id === 'own-rules-accept' && kind === 'note'),
  )

const networks = ['vxlan', 'host-gw', 'wireguard-native'].flatMap((one) => [`${one}, IPv4`, `${one}, dual-stack`])

describe.each(networks)('%s', (network) => {
  const cases =
    network === networks[0] ? [...ofTheNetwork, ...ofPolicies, ...ofTheHosts] : [...ofTheNetwork, ...ofPolicies]
  test.each(cases.filter(([, , , only]) => only?.test(network) ?? true))('%s', (_, id, spoil) => {
    const facts = runningOn(network.split(',')[0] ?? '', { dualStack: dual.test(network) })
    const inventory = structuredClone(keepInventory)
    spoil(facts, inventory)
    const found = problems(facts, inventory)
    expect(found.map((finding) => finding.id)).toContain(id)
    for (const finding of found) follow(finding, facts, inventory)
    expect(problems(facts, inventory)).toEqual([])
  })
})
