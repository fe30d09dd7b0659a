import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { releaseChange } from '../../src/changes/release/release-change.ts'
import { devicesFit } from '../../src/cluster/values/device-checks.ts'
import { devicesOf, mtuOf, vlanFilterOf } from '../../src/cluster/values/devices.ts'
import { k3sValues, valuesAtEnd } from '../../src/cluster/values/ends.ts'
import { ordinaryValues } from '../../src/cluster/values/ordinary.ts'
import { isOn } from '../../src/cluster/values/paths.ts'
import { ciliumValues } from '../../src/cluster/values/values.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { stagesOf } from '../../src/moves/stages/stages.ts'
import {
  type Change,
  link,
  noKubeProxy,
  onCilium,
  onFlannel,
  only,
  tailscale,
  told,
  uplink,
  vlan,
  wanting,
} from '../support/hosts.ts'

const titles = /VLANs|MTU|all of a node's addresses/
const bridged = [uplink({ name: 'br0', kind: 'bridge' }), link('eth0', { master: 'br0' })]
const publicCard = (name: string, kind = ''): Change[] => [
  link(name, { kind, addresses: ['203.0.113.N/24'] }),
  ({ network }) => network.routes.push(`default via 203.0.113.1 dev ${name}`),
]
/** eth1 has the address of s1, and is in a bond on a1. */
const oneNameTwoThings = [
  only('s1', uplink({ name: 'eth1' })),
  only('a1', uplink({ name: 'bond0', kind: 'bond' }), link('eth1', { master: 'bond0' })),
]

const hosts: [string, Change[]][] = [
  ['a VLAN for storage', [vlan(20)]],
  ['a VLAN on one node', [only('a1', vlan(20))]],
  ['a VLAN for virtual machines', [vlan(30, { master: 'br30' }), link('br30', { kind: 'bridge' })]],
  ['six VLANs', [1, 2, 3, 4, 5, 6].map((id) => vlan(id))],
  ['Tailscale', [tailscale]],
  ['Tailscale on one node', [only('s2', tailscale)]],
  ['jumbo frames on one node', [only('s1', uplink({ mtu: 9000 }))]],
  ['the address on a bridge', [...bridged, tailscale]],
  ['the address on a bridge of one node', [only('s3', uplink({ name: 'br0', kind: 'bridge' }))]],
  ['a public card', publicCard('eth1')],
  ['a public bridge', publicCard('br1', 'bridge')],
  ['one name for two things', oneNameTwoThings],
]

const files: [string, object][] = [
  ['beside kube-proxy', { envoy: { enabled: false } }],
  ['without kube-proxy', noKubeProxy],
  ['native', { ...noKubeProxy, bpf: { masquerade: true }, routingMode: 'native', autoDirectNodeRoutes: true }],
]

function expectNothingCutOff(facts: Facts, values: Record<string, unknown>): void {
  for (const node of Object.values(facts.nodes)) {
    const { dropped, passed } = vlanFilterOf(node, values)
    expect({ dropped, mtu: mtuOf(node, values) }).toEqual({ dropped: [], mtu: 1500 })
    expect(passed.length).toBeLessThan(6)
    if (!isOn(values, 'kubeProxyReplacement')) continue
    const served = node.network.links.filter(({ addresses }) => addresses.length > 0)
    expect(devicesOf(node, values)).toEqual(served)
  }
}

describe.each(hosts)('%s', (name, changes) => {
  test('without a file, the last values cut nothing off, and serve a later node with other names', () => {
    const context = wanting(null, onFlannel(...changes))
    const values = ordinaryValues(context)
    expectNothingCutOff(context.facts, values)
    const later = onFlannel(uplink({ name: 'ens18' })).nodes.a1
    expect(devicesOf(later, values).map(({ name }) => name)).toEqual(['ens18'])
  })

  test.each(files)('no stage cuts anything off: %s', (_, file) => {
    const context = wanting(file, onFlannel(...changes))
    expectNothingCutOff(context.facts, ciliumValues(context.inventory, context.facts, 'trial'))
    for (const { values } of stagesOf(context)) expectNothingCutOff(context.facts, values)
    const warnings = name.startsWith('jumbo') ? [expect.stringContaining('have different MTUs')] : []
    expect(told(titles, context)).toEqual(warnings)
  })

  test('nor does kube-proxy-replacement, after the move or on a Cilium that finds its devices', () => {
    const { inventory, facts } = wanting(null, onFlannel(...changes))
    for (const installed of [ciliumValues(inventory, facts, 'enforcing'), { MTU: 1500 }]) {
      const context = wanting(null, onCilium(installed, ...changes))
      expectNothingCutOff(context.facts, parse(releaseChange(context, 'services').after))
      expect(told(titles, context, 'kube-proxy-replacement')).toEqual([])
    }
  })
})

test('a move with restarts keeps a VLAN in each of its stages, and serves on it without kube-proxy', () => {
  for (const kubeProxyReplacement of [false, true]) {
    const { inventory, facts } = wanting(null, onFlannel(vlan(20)), {
      ...withPodCidr('10.52.0.0/16'),
      kubeProxyReplacement,
    })
    for (const stage of ['beside', 'node-by-node', 'carrying', 'enforcing'] as const)
      expectNothingCutOff(facts, ciliumValues(inventory, facts, stage))
  }
})

test('the last values name only what the agents would get wrong', () => {
  const added = (...changes: Change[]) =>
    k3sValues(wanting(noKubeProxy, onFlannel(...changes)))
      .filter(({ path }) => /devices|MTU|vlan/.test(path))
      .map(({ path, value }) => `${path}: ${value}`)
  expect(added()).toEqual([])
  expect(added(vlan(20))).toEqual([])
  expect(added(tailscale)).toEqual(['MTU: 1500'])
  expect(added(...bridged)).toEqual(['devices: br0'])
  expect(added(vlan(30, {}))).toEqual(['bpf.vlanBypass: 0'])
})

test("a person's own devices come in the stage that brings the MTU and the VLANs for them", () => {
  const facts = onCilium({ devices: ['eth0', 'eth0.20'] }, vlan(20), tailscale)
  for (const file of [{ devices: ['eth0', 'tailscale0'] }, {}]) {
    const stages = stagesOf(wanting(file, facts))
    expect(stages).not.toEqual([])
    for (const { values } of stages) expectNothingCutOff(facts, values)
  }
})

test('a cluster that has the last values has no stage left', () => {
  const changes = [...bridged, tailscale, vlan(30, {})]
  const end = valuesAtEnd(wanting(noKubeProxy, onFlannel(...changes)))
  const off: Change = ({ k3s }) => Object.assign(k3s.flags, { 'disable-kube-proxy': { value: 'true', from: '/c' } })
  const facts = onCilium({}, ...changes, off)
  Object.assign(facts.kube.cilium.chart ?? {}, { values: JSON.stringify(end) })
  expect(stagesOf(wanting(noKubeProxy, facts))).toEqual([])
})

const twoAddresses = only('s1', uplink({ addresses: ['192.168.77.11/24', '203.0.113.9/24'] }))
const docker = link('docker0', { kind: 'bridge', addresses: ['172.17.0.1/16'] })

test.each<[object, Change[], RegExp]>([
  [{ bpf: { vlanBypass: [10] } }, [only('a1', vlan(20, {}))], /^blocks: .*frames of eth0.20 on a1 \|/],
  [{ devices: ['eth0'] }, [tailscale], /^warns: .*no NodePort.* behind tailscale0 on s1, s2, s3 and 1 more/],
  [{ devices: ['eth+', 'bond0'] }, oneNameTwoThings, /^blocks: .*eth1 of bond0 on a1/],
  [{ devices: ['eth1'] }, publicCard('eth1'), /^blocks: .*lack .* eth0 on s1/],
  [
    { nodePort: { addresses: ['192.168.77.0/24'] } },
    [twoAddresses],
    /^warns: .*have others: eth0 on s1 \|.*nodePort.addresses/,
  ],
  [{}, [docker, link('veth1', { kind: 'veth', master: 'docker0' })], /^warns: .*behind docker0/],
])('what %j cuts off is named', (file, changes, said) => {
  expect(told(titles, wanting({ ...noKubeProxy, ...file }, onFlannel(...changes)))).toEqual([
    expect.stringMatching(said),
  ])
})

test.each<[object, Change[], RegExp]>([
  [{ bpf: { vlanBypass: [] } }, [1, 2, 3, 4, 5, 6].map((id) => vlan(id)), /more than 5 VLANs/],
  [{ MTU: 0 }, [only('s2', tailscale)], /use 1280 from tailscale0 on s2/],
])('%j would do harm, and is filled in', (file, changes, harm) => {
  const [values, facts] = [{ ...noKubeProxy, ...file }, onFlannel(...changes)]
  expect(devicesFit(facts, values).map(({ detail }) => detail)).toContainEqual(expect.stringMatching(harm))
  expect(told(titles, wanting(values, facts))).toEqual([])
})

test('the advice ends the warning, and a bridge without ports gets none', () => {
  const file = { ...noKubeProxy, nodePort: { addresses: ['0.0.0.0/0'] } }
  expect(told(titles, wanting(file, onFlannel(twoAddresses, docker)))).toEqual([])
})

test('kube-proxy-replacement leaves devices that a person chose, and says what they lack', () => {
  const context = wanting(null, onCilium({ devices: ['eth+'] }, tailscale))
  expect(parse(releaseChange(context, 'services').after).devices).toEqual(['eth+'])
  expect(told(titles, context, 'kube-proxy-replacement')).toEqual([expect.stringMatching(/^warns: .*tailscale0/)])
})

test('routing-mode-change names what is cut off already, and goes on', () => {
  const context = wanting(null, onCilium({ devices: ['eth0'] }, vlan(20)))
  expect(told(titles, context, 'routing-mode-change', { to: 'native' })).toEqual([
    expect.stringMatching(/^warns: Cilium drops the tagged frames of eth0.20/),
  ])
})
