import { describe, expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { factsWith } from '../changes/load-balancer/cluster.ts'
import { balanced } from '../support/metallb-objects.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'
import { policy } from './spoiled.ts'

const meta = { id: 'p', createdAt: '2026-11-22T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const planned = (facts: Facts) => plan(runbookOf('cilium-to-flannel', someInventory), {}, facts, meta)
const config = '/etc/rancher/k3s/config.yaml'
const off = ['flannel-backend: none', 'disable-network-policy: true', 'disable-kube-proxy: true']

/** Cilium by a HelmChart of somebody's, in K3s' own range, instead of flannel, kube-router and kube-proxy. */
function onCilium(): Facts {
  const facts = someFacts()
  for (const node of Object.values(facts.nodes)) {
    node.k3s.cni = { confDir: '/etc/cni/net.d', binDir: '/opt/cni/bin' }
    node.network.links = node.network.links
      .filter(({ name }) => name === 'eth0')
      .concat(['cilium_host', 'cilium_vxlan', 'lxc0123456789ab'].map((name) => ({ ...linkLike, name })))
    node.netfilter.ipsets = ''
    node.netfilter.rulesets['ip-nft'] =
      '*nat\n:POSTROUTING ACCEPT [0:0]\n:CILIUM_POST_nat - [0:0]\n-A POSTROUTING -m comment --comment "cilium-feeder: CILIUM_POST_nat" -j CILIUM_POST_nat\nCOMMIT\n'
    node.cni.files = {}
    if (node.unit.role === 'agent') continue
    node.k3s.files[config] = { sha256: 'c'.repeat(64), mode: 0o600, uid: 0, gid: 0, text: `${off.join('\n')}\n` }
    for (const line of off) {
      const [key = '', value = ''] = line.split(': ')
      node.k3s.flags[key] = { value, from: config }
    }
  }
  for (const node of facts.kube.nodes)
    node.annotations['k3s.io/node-args'] = JSON.stringify(['server', ...off.flatMap((line) => `--${line}`.split(': '))])
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.17.6', values: 'ipam:\n  mode: kubernetes\n' }
  return facts
}
const linkLike = { kind: '', up: true, mtu: 1500, master: null, vxlanPort: null, addresses: [] }

test('every step of the way, in its order; from the uninstallation on there is no way back', () => {
  const { steps, findings } = planned(onCilium())
  expect(findings.filter(isBlocking)).toEqual([])
  const changes = steps.filter(({ kind, tasks }) => kind === 'change' && tasks.length > 0)
  expect(changes.map(({ stepId }) => stepId)).toEqual([
    'backup',
    'etcd-snapshot',
    'traffic-way-back',
    'measure',
    'quiet',
    'cilium-uninstalled',
    'stop-agents',
    'stop-servers',
    'flags',
    'cilium-leftovers',
    'start-servers',
    'start-agents',
    'pods',
    'services-served',
    'unquiet',
    'measured',
  ])
  const oneWay = changes.filter(({ undo }) => undo !== undefined && 'impossible' in undo)
  expect(oneWay.map(({ stepId }) => stepId)).toEqual(['cilium-uninstalled'])
  expect(changes.find(({ stepId }) => stepId === 'cilium-leftovers')?.guard?.targets).toEqual(['s1', 's2', 's3', 'a1'])
  expect(findings.map(({ title }) => title)).toContain('Cilium can be uninstalled')
})

test('pods with addresses of K3s’ own range are told by whose plugin made them, and recreated all the same', () => {
  const pods = planned(onCilium()).steps.find(({ stepId }) => stepId === 'pods')
  expect(pods?.tasks.map(({ rendering }) => rendering.notes)).toEqual([0, 1, 2, 3].map((n) => [`shop/web-${n}`]))
})

test('only flags that are off are turned, in a drop-in that wins; another backend of flannel is left alone', () => {
  const facts = onCilium()
  const flagsOf = (server: string) =>
    planned(facts)
      .steps.find(({ stepId }) => stepId === 'flags')
      ?.tasks.find(({ target }) => target === server)?.rendering.diffs?.[0]
  expect(flagsOf('s1')).toMatchObject({
    subject: `${config}.d/90-cni-migrate.yaml`,
    after: expect.stringMatching(
      /\nflannel-backend: vxlan\ndisable-network-policy: false\ndisable-kube-proxy: false\n$/,
    ),
  })
  for (const name of ['s1', 's2', 's3']) {
    const k3s = facts.nodes[name]?.k3s
    const file = k3s?.files[config]
    if (!k3s || !file) throw new Error('fixture')
    file.text = 'flannel-backend: wireguard-native\ndisable-network-policy: true\n'
    k3s.flags['flannel-backend'] = { value: 'wireguard-native', from: config }
    k3s.flags['disable-kube-proxy'] = { value: 'false', from: 'default' }
  }
  expect(flagsOf('s1')?.after).toMatch(/^#.*\ndisable-network-policy: false\n$/)
})

test('a Cilium that nobody can uninstall the way it came: refused, with what to do instead', () => {
  const facts = onCilium()
  facts.kube.cilium.chart = null
  facts.kube.cilium.daemonSet = { desired: 4, ready: 4, updated: 4, generation: 1, observed: 1 }
  expect(planned(facts).findings.filter(isBlocking)).toMatchObject([
    { detail: expect.stringMatching(/no HelmChart object and no helm release/), fix: expect.stringMatching(/plan/) },
  ])
})

test('one that helm brought, where the inventory says otherwise: refused', () => {
  const facts = onCilium()
  facts.kube.cilium.chart = { by: 'helm', version: '1.17.6', values: '{}' }
  expect(planned(facts).findings.filter(isBlocking)[0]).toMatchObject({
    detail: 'Cilium was installed by helm, but cilium.install in the inventory is helm-chart-object',
  })
})

test('where flannel runs and nothing of Cilium is left there is nothing to do', () => {
  const facts = someFacts()
  for (const { cni, sandboxes } of Object.values(facts.nodes))
    for (const { id } of sandboxes ?? []) {
      const path = `/var/lib/cni/flannel/${id}`
      cni.files[path] = { path, type: 'file', sizeBytes: 900, mode: 0o600, text: null, sha256: null }
    }
  expect(planned(facts).steps).toEqual([])
})

const ofPods = { podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }] }
const withPool = async (facts: Facts) => {
  const { balancers } = await factsWith(balanced('shop/web', '192.168.77.240'))
  facts.balancers = { ...balancers, pools: [{ name: 'lan', ours: true }] }
}
function closingCiliumsPort({ kube, nodes }: Facts) {
  kube.cilium.chart.values += 'tunnelPort: 8473\n'
  nodes.s1.network.links[0].addresses = ['192.168.77.11/24']
  nodes.s1.netfilter.rulesets['ip-nft'] +=
    '*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -p udp -m udp --dport 8473 -j DROP\nCOMMIT\n'
}

test.each([
  ['address-ends:shop/web', withPool],
  ['encryption-ends', ({ kube }) => Object.assign(kube.cilium, { config: { 'enable-wireguard': 'true' } })],
  ['outside -> open:nodes:8472/udp', closingCiliumsPort],
  ['policy-opens:shop/p', (facts) => policy(ofPods)(facts)],
])('what ends with Cilium blocks by name, also in a recovery: %s', async (name, spoil) => {
  const facts = onCilium()
  await spoil(facts)
  const names = (findings) => [...new Set(findings.filter(isBlocking).flatMap(({ accept }) => accept))]
  const recovery = runbookOf('cilium-crashloop-recovery', someInventory).phases({}, facts)
  const gate = recovery.flatMap(({ steps }) => steps).find(({ id }) => id === 'nothing-ends')
  expect([planned(facts).findings, gate.check(facts, {}, {})].map(names)).toEqual([[name], [name]])
})

const blocking = (facts: Facts) => [
  ...new Set(
    planned(facts)
      .findings.filter(isBlocking)
      .flatMap(({ accept, detail }) => accept ?? detail),
  ),
]

function onOwnRange(): Facts {
  const facts = onCilium()
  facts.kube.cilium.chart.values = 'ipam:\n  mode: cluster-pool\n'
  facts.kube.cilium.config = { ipam: 'cluster-pool', 'cluster-pool-ipv4-cidr': '10.52.0.0/16' }
  for (const pod of facts.kube.pods) pod.ip = pod.ip?.replace('10.42.', '10.52.') ?? null
  return facts
}

test.each([
  ['10.42.0.0/16', {}, ['policy-opens:shop/p']],
  ['10.42.0.0/16', { matchLabels: { app: 'nightly' } }, ['policy-opens:shop/p']],
  ['10.52.0.0/16', {}, []],
])(
  'an ipBlock for %s is judged by the addresses that pods get from flannel, selecting %j',
  (cidr, podSelector, names) => {
    const facts = onOwnRange()
    policy({ podSelector, policyTypes: ['Egress'], egress: [{ to: [{ ipBlock: { cidr } }] }] })(facts)
    expect(blocking(facts)).toEqual(names)
  },
)

describe("a rule of a host's firewall for Cilium's pods", () => {
  function withRules(table: string, chain: string, ...rules: string[]): string[] {
    const facts = onOwnRange()
    const lines = rules.map((rule) => `-A ${chain.split(' ')[0]} ${rule}\n`).join('')
    facts.nodes.a1.netfilter.rulesets['ip-nft'] += `*${table}\n:${chain} [0:0]\n${lines}COMMIT\n`
    return blocking(facts)
  }
  const toNas = (pods: string) => `${pods} -d 192.168.77.9/32 -j DROP`

  test.each(['-s 10.52.0.0/16', '-i lxc+', '-i cilium_host'])('%s blocks, until flannel has the same', (pods) => {
    const blockers = (...more: string[]) => withRules('mangle', 'FORWARD ACCEPT', toNas(pods), ...more)
    const name = `firewall-rule:iptables-nft_-t_mangle_-A_FORWARD_${toNas(pods).replaceAll(' ', '_')}`
    expect([blockers(), blockers('-s 10.42.0.0/16 -j LOG')]).toEqual([[name], [name]])
    expect([blockers(toNas('-s 10.42.0.0/16')), blockers(toNas('-i cni0'))]).toEqual([[], []])
  })

  test('that has no effect today does not', () => {
    expect(withRules('filter', 'FORWARD ACCEPT', toNas('-i lxc+'))).toEqual([])
    expect(withRules('filter', 'INPUT ACCEPT', '-i lxc+ -j ACCEPT')).toEqual([])
    expect(withRules('filter', 'FORWARD ACCEPT', '-i lxcbr0 -j DROP')).toEqual([])
  })

  test('that lets pods reach their node does, unless a wider one lets those of flannel', () => {
    const kubelet = '-i lxc+ -p tcp -m tcp --dport 10250 -j ACCEPT'
    expect(withRules('filter', 'INPUT DROP', kubelet)).toEqual([expect.stringContaining('10250')])
    expect(withRules('filter', 'INPUT DROP', kubelet, '-s 10.0.0.0/8 -j ACCEPT')).toEqual([])
    expect(withRules('filter', 'INPUT DROP', kubelet, '-j ACCEPT')).toEqual([])
  })
})
