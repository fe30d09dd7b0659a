import { describe, expect, test } from 'vitest'
import { withPodCidr } from '../../src/inventory/move.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { serviceLbBypassed } from '../../src/moves/preflight/local-addresses.ts'
import { stagesOf } from '../../src/moves/stages/stages.ts'
import { type Change, noKubeProxy, onCilium, onFlannel, only, told, wanting } from '../support/hosts.ts'
import { stagesFit } from '../support/stage-rules.ts'
import { flag, obstacles, type Pod, pod, policy } from './spoiled.ts'

const nodePorts = (range: string): Change => flag('service-node-port-range', range)
const sysctl =
  (name: string, value: string): Change =>
  ({ kernel }) =>
    Object.assign(kernel?.sysctls ?? {}, { [`net.ipv4.${name}`]: value })
const ephemeral = (first: number, last: number) => sysctl('ip_local_port_range', `${first}\t${last}`)
const usual = ephemeral(32_768, 60_999)

const service = (ports: Facts['kube']['services'][number]['ports']) => (facts: Facts) => {
  facts.kube.services.push({ namespace: 'shop', name: 'it', type: 'NodePort', clusterIp: null, selector: {}, ports })
}

function spoiled(facts: Facts, spoil: (facts: Facts) => void): Facts {
  spoil(facts)
  return facts
}

/** Every way to a Cilium that serves Services. */
const ways: [string, (titles: RegExp, changes: Change[], spoil?: (facts: Facts) => void) => string[]][] = [
  [
    'your-cilium',
    (titles, changes, spoil = () => {}) => told(titles, wanting(noKubeProxy, spoiled(onFlannel(...changes), spoil))),
  ],
  [
    'kube-proxy-replacement',
    (titles, changes, spoil = () => {}) =>
      told(titles, wanting(null, spoiled(onCilium({}, ...changes), spoil)), 'kube-proxy-replacement'),
  ],
  [
    'the move',
    (titles, changes, spoil = () => {}) => {
      const cilium = { ...withPodCidr('10.52.0.0/16'), kubeProxyReplacement: true }
      return told(titles, wanting(null, spoiled(onFlannel(...changes), spoil), cilium), 'k3s-flannel-to-cilium')
    },
  ],
]

const ports = /enough ports/
const limits = /no limitation|do without kube-proxy/
const matching = (...patterns: RegExp[]) => patterns.map((pattern) => expect.stringMatching(pattern))

describe.each(ways)('%s', (_, said) => {
  test.each([
    ['1-65535', '1-32767'],
    ['30000-65535', '30000-32767'],
  ])('NodePorts %s block, and the advice %s works', (range, narrow) => {
    const advice = new RegExp(`set service-node-port-range to ${narrow} `)
    const found = said(ports, [usual, nodePorts(range)])
    expect(found).toEqual(
      matching(/^blocks: .* 0 of the ephemeral ports .*opens no connection/, /^blocks: .*can't build/),
    )
    expect(found).toEqual(matching(advice, advice))
    expect(said(ports, [usual, nodePorts(narrow)])).toEqual([])
  })

  test('a plain cluster gets one warning', () => {
    expect(said(limits, [])).toEqual(matching(/^warns: .*can't see whether.*lbExternalClusterIP/))
  })

  test('a host port among the NodePorts blocks', () => {
    expect(said(/host ports/, [nodePorts('80-32767')], pod({ hostPorts: [443] }))).toEqual(matching(/^blocks: .*443/))
  })
})

const saidOf = (titles: RegExp, file: object, facts: Facts) => told(titles, wanting({ ...noKubeProxy, ...file }, facts))

test.each<[string, Change[], object, RegExp | null]>([
  ['an overlap that leaves enough', [usual, nodePorts('30000+10000')], {}, null],
  ['wide ephemeral ports', [ephemeral(1024, 65_535)], {}, null],
  ['an overlap that leaves few', [usual, nodePorts('30000-55000')], {}, /^warns: .* 5999 of the ephemeral/],
  [
    'one node with other ephemeral ports',
    [usual, only('a1', ephemeral(30_000, 33_000))],
    {},
    /^blocks: .*On a1, .* 233 of/,
  ],
  ['a range above them', [usual, nodePorts('61000-62000')], {}, /^blocks: .*agent exits/],
  ['a wide range on one server', [usual, only('s3', nodePorts('30000-60999'))], {}, /^blocks: .* 0 of/],
  ['no protection', [ephemeral(1024, 65_535)], { nodePort: { autoProtectPortRange: false } }, /^blocks: .*agent exits/],
  [
    'no protection, but reserved by hand',
    [ephemeral(1024, 65_535), sysctl('ip_local_reserved_ports', '8080,30000-32767')],
    { nodePort: { autoProtectPortRange: false } },
    null,
  ],
  ['a range of the file', [usual], { nodePort: { range: '1,65535' } }, /^blocks: .*write nodePort.range: "1,32767"/],
  ['a range with a dash', [usual], { nodePort: { range: '30000-32767' } }, /^blocks: .*two ports/],
  ["less than K3s' range", [usual, nodePorts('1-65535')], { nodePort: { range: '30000,32767' } }, /^warns: K3s gives/],
  ['older facts', [nodePorts('30000-40000')], {}, /^warns: the saved facts/],
])('NodePorts: %s', (_, changes, file, said) => {
  expect(saidOf(ports, file, onFlannel(...changes)).slice(0, 1)).toEqual(said ? matching(said) : [])
})

test('beside kube-proxy, Cilium reserves no port', () => {
  expect(told(ports, wanting({}, onFlannel(usual, nodePorts('1-65535'))))).toEqual([])
})

test('the advice names the Services that must give up their NodePort', () => {
  const facts = spoiled(
    onFlannel(usual, nodePorts('1-65535')),
    service([{ protocol: 'TCP', port: 1, nodePort: 51_820 }]),
  )
  expect(saidOf(ports, {}, facts)[0]).toContain('give shop/it NodePorts up to 32767')
})

test.each<[string, Partial<Pod>]>([
  ['Tailscale', { namespace: 'tailscale', name: 'ts-web-0', labels: { 'tailscale.com/managed': 'true' } }],
  ['KubeVirt', { labels: { 'kubevirt.io': 'virt-launcher' } }],
  ['Istio', { labels: { 'security.istio.io/tlsMode': 'istio' } }],
  ['Linkerd', { labels: { 'linkerd.io/control-plane-ns': 'linkerd' } }],
  ['Kata', { ownNetwork: 'the runtime kata' }],
])('with %s, every stage translates Services in packets, and a file against that blocks', (name, over) => {
  const facts = spoiled(onFlannel(), pod(over))
  const stages = stagesOf(wanting(noKubeProxy, facts)).slice(1)
  expect(
    stages.map(({ id, values, isTested, lacksReleaseTest }) => [id, values.socketLB, isTested || lacksReleaseTest]),
  ).toEqual(['services', 'settings', 'hubble'].map((id) => [id, { hostNamespaceOnly: true }, true]))
  expect(saidOf(limits, { socketLB: { hostNamespaceOnly: false } }, facts)[0]).toMatch(new RegExp(`^blocks: .*${name}`))
})

test('a file that takes Services out of the packets of a pod that may route only warns', () => {
  const having = (hostNetwork: boolean) => spoiled(onFlannel(), pod({ managesNetwork: 'may-route', hostNetwork }))
  expect(saidOf(limits, { socketLB: { hostNamespaceOnly: false } }, having(false))[0]).toMatch(/^warns: .*NET_ADMIN/)
  expect(saidOf(limits, { socketLB: { hostNamespaceOnly: false } }, having(true)).join()).not.toContain('NET_ADMIN')
})

test('the warning of a stage names the key that is not tested, and hides none', () => {
  expect(saidOf(/every stage is tested/, { bandwidthManager: { enabled: true } }, onFlannel())[0]).toContain(
    'which changes bandwidthManager.enabled, is not tested. ',
  )
  const many = Object.fromEntries([...'abcdefghijklmn'].map((key) => [key, 1]))
  const all = saidOf(/every stage is tested/, { alpha: many, sctp: { a: 1 }, zeta: { b: 1 } }, onFlannel())
  expect(all.join()).toContain('which changes alpha.*, sctp.a, zeta.b, is not tested. ')
})

test('a stage that shares a restart keeps its keys to itself', () => {
  const all = saidOf(
    /every stage is tested/,
    { bandwidthManager: { enabled: true }, ciliumEndpointSlice: { enabled: true }, envoy: { enabled: false } },
    onFlannel(),
  )
  expect(all.flatMap((line) => /the stage \S+, which changes .*?, is not/.exec(line) ?? []).slice(0, 2)).toEqual([
    'the stage bandwidth, which changes bandwidthManager.enabled, is not',
    'the stage extras, which changes ciliumEndpointSlice.enabled, is not',
  ])
})

test('a plan that replaces ServiceLB does not advise to replace it', () => {
  const facts = onFlannel()
  const ports = [{ protocol: 'UDP', port: 80, nodePort: 30_080 }]
  const addresses = [facts.nodes.s1?.address ?? '']
  const published = { type: 'LoadBalancer', clusterIp: null, selector: {}, ports, addresses, localOnly: false }
  facts.kube.services.push({ namespace: 'shop', name: 'it', ...published })
  const found = (cilium: object) => {
    const context = wanting({ ...noKubeProxy, l2announcements: { enabled: true } }, facts, {
      version: '1.19.6',
      ...cilium,
    })
    return stagesFit(context)
      .filter(({ id }) => id === 'servicelb-bypassed')
      .map(({ kind, fix }) => kind ?? fix)
  }
  expect(found({})).toEqual([expect.stringContaining('let Cilium take the addresses over')])
  expect(found({ loadBalancerPool: '192.168.77.240/29' })).toEqual(['note'])

  const names = (isReplaced: boolean) =>
    serviceLbBypassed(facts, { version: '1.19.6' }, isReplaced).flatMap(({ accept = [] }) => accept)
  expect([names(false), names(true)]).toEqual([['large-datagrams:shop/it'], []])
  ports[0].protocol = 'TCP'
  facts.kube.services.at(-1).localOnly = true
  expect([names(false), names(true)]).toEqual([['clients-hidden:shop/it'], ['clients-hidden:shop/it']])
  facts.kube.services.at(-1).localOnly = false

  const toAccept = (from: object, isReplaced = false) => {
    const guarded = structuredClone(facts)
    guarded.kube.services.at(-1).selector = { app: 'it' }
    pod({ name: 'it', namespace: 'shop', labels: { app: 'it' } })(guarded)
    pod({
      name: 'svclb',
      namespace: 'kube-system',
      node: 'a1',
      labels: { 'svccontroller.k3s.cattle.io/svcname': 'it' },
    })(guarded)
    policy({ podSelector: {}, policyTypes: ['Ingress'], ingress: [{ from: [from] }] })(guarded)
    return serviceLbBypassed(guarded, { version: '1.19.6' }, isReplaced).flatMap(({ accept = [] }) => accept)
  }
  for (const isReplaced of [false, true])
    expect(toAccept({ namespaceSelector: {} }, isReplaced)).toEqual(['service-opens:shop/it'])
  expect(toAccept({ podSelector: {} })).toEqual([])
})

test('what the file has for clients of kube-proxy comes before kube-proxy goes', () => {
  const file = { bpf: { lbExternalClusterIP: true }, nodePort: { addresses: ['0.0.0.0/0'] }, sctp: { enabled: true } }
  const stages = stagesOf(wanting({ ...noKubeProxy, ...file }, onFlannel()))
  expect(stages.find(({ id }) => id === 'services')).toMatchObject({ values: file, isTested: false })
  expect(saidOf(limits, file, onFlannel()).join()).not.toContain('ClusterIPs')
})

const quiet = {
  bpf: { masquerade: true, lbExternalClusterIP: true },
  socketLB: { hostNamespaceOnly: true },
  kubeProxyReplacementHealthzBindAddr: '0.0.0.0:10256',
}
const volume = (kind: string, mode = 'ReadWriteOnce') =>
  obstacles({ volumes: [{ name: 'v', claim: 'shop/data', kind, accessModes: [mode] }] })
const sctp = (targetPort: number) => service([{ protocol: 'SCTP', port: 9, nodePort: null, targetPort }])
const nothing = () => {}

const onLoopback = pod({
  containerPorts: [{ name: null, port: 80, protocol: 'TCP', hostPort: 80, hostIp: '127.0.0.1' }],
})

test.each<[string, object, Change, (facts: Facts) => void, RegExp | null]>([
  ['values that keep all', {}, nothing, nothing, null],
  ['SCTP', {}, nothing, sctp(9), /^blocks: .*SCTP.*shop\/it/],
  ['SCTP, enabled', { sctp: { enabled: true } }, nothing, sctp(9), null],
  ['SCTP to another port', { sctp: { enabled: true } }, nothing, sctp(10), /^blocks: .*SCTP/],
  [
    'a host port on loopback, on Linux 5.10',
    {},
    ({ host }) => Object.assign(host, { kernel: '5.10.0-30-amd64' }),
    onLoopback,
    /^blocks: .*loopback/,
  ],
  ['a host port on loopback', {}, nothing, onLoopback, null],
  ['Ceph', {}, nothing, volume('rook-ceph.rbd.csi.ceph.com'), null],
  [
    'Ceph on Linux 5.4',
    {},
    only('a1', ({ host }) => Object.assign(host, { kernel: '5.4.0-187-generic' })),
    volume('rook-ceph.rbd.csi.ceph.com'),
    /^warns: Ceph .* a1 /,
  ],
  [
    "Rook's Ceph on Linux 5.4",
    {},
    only('a1', ({ host }) => Object.assign(host, { kernel: '5.4.0-187-generic' })),
    (facts) => {
      volume('rook-ceph.rbd.csi.ceph.com')(facts)
      service([])(facts)
      facts.kube.services.at(-1).name = 'rook-ceph-mon-a'
    },
    /^blocks: Ceph .* a1 /,
  ],
  ['SMB', {}, nothing, volume('smb.csi.k8s.io'), /^warns: NFS and SMB .*shop\/data/],
  ['Longhorn for one node', {}, nothing, volume('driver.longhorn.io'), null],
  ['Longhorn for many', {}, nothing, volume('driver.longhorn.io', 'ReadWriteMany'), /^warns: NFS/],
  [
    'a kernel that ends no socket',
    {},
    only('s2', ({ kernel }) => Object.assign(kernel ?? {}, { endsSockets: false })),
    nothing,
    /^warns: .*of s2 can't close/,
  ],
  ['DSR', { loadBalancer: { mode: 'dsr' } }, nothing, nothing, /^warns: .*can't see whether.*TCP Fast Open/],
])('limitations: %s', (_, file, change, spoil, said) => {
  const found = saidOf(
    /no limitation|do without kube-proxy|NFS/,
    { ...quiet, ...file },
    spoiled(onFlannel(change), spoil),
  )
  expect(found).toEqual(said ? matching(said) : [])
})

test.each([
  ['snat', []],
  ['hybrid', [/NodePorts of other nodes.*shop\/it/]],
  ['dsr', [/NodePorts of other nodes.*shop\/it/, /UDP packets from outside.*shop\/it/]],
])('a NodePort for UDP, with the mode %s', (mode, said) => {
  const facts = spoiled(onFlannel(), service([{ protocol: 'UDP', port: 9, nodePort: 30_009, targetPort: 9 }]))
  const found = saidOf(/no limitation/, { ...quiet, loadBalancer: { mode } }, facts)
  expect(found).toEqual(said.map((pattern) => expect.stringMatching(pattern)))
})
