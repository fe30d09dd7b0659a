import { expect, test } from 'vitest'
import { stringify } from 'yaml'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { flannelOn } from '../../../src/cluster/flannel/flags.ts'
import { backendOf } from '../../../src/cluster/flannel/network.ts'
import { valuesAtEnd } from '../../../src/cluster/values/ends.ts'
import { ciliumValues } from '../../../src/cluster/values/values.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import { parseValuesFile } from '../../../src/inventory/values-file/parse.ts'
import { addressesInReach, settingsFit } from '../../../src/moves/in-place/checks.ts'
import { backendKnown, familiesKnown } from '../../../src/moves/preflight/flannel-checks.ts'
import { limitsWithoutKubeProxy } from '../../../src/moves/preflight/kube-proxy-limits.ts'
import { stagesOf } from '../../../src/moves/stages/stages.ts'
import { choosePairs } from '../../../src/traffic/probes/choose-pairs.ts'
import { choosePaths } from '../../../src/traffic/probes/node-paths.ts'
import { locate } from '../../../src/traffic/probes/pairs.ts'
import { onNetwork } from '../../support/on-network.ts'
import { someInventory } from '../../support/some-facts.ts'
import { stagesFit } from '../../support/stage-rules.ts'

const inPlace = { kind: 'in-place' }
const encryption = { enabled: true, type: 'wireguard' }

function wanting(facts, values = { debug: { enabled: true } }, cilium = {}) {
  const wanted = parseValuesFile(Buffer.from(stringify(values)), 'values.yaml')
  return {
    facts,
    inventory: { ...someInventory, cilium: { ...someInventory.cilium, ...withPodCidr('keep'), wanted, ...cilium } },
  }
}

test.each([
  ['host-gw', false, { routingMode: 'native', autoDirectNodeRoutes: true, ipv4NativeRoutingCIDR: '10.42.0.0/16' }],
  ['wireguard-native', false, { encryption, tunnelPort: 8473 }],
  ['vxlan', true, { ipv6: { enabled: true }, enableIPv6Masquerade: false }],
])(
  '%s, dual-stack: %s. Every stage has its values, and so has the end if yours are silent',
  (backend, dualStack, values) => {
    const context = wanting(onNetwork(backend, { dualStack }))
    const { facts, inventory } = context
    expect([...backendKnown(facts, inPlace), familiesKnown(facts, inPlace)]).toMatchObject([
      { level: 'fine' },
      { level: 'fine' },
    ])
    for (const stage of ['trial', 'enforcing']) expect(ciliumValues(inventory, facts, stage)).toMatchObject(values)
    expect(valuesAtEnd(context)).toMatchObject(values)
  },
)

test('with flannel off, its backend is still known, and is the one that comes back', () => {
  const facts = onNetwork('wireguard-native')
  facts.nodes.s1.k3s.flags['flannel-backend'].value = 'none'
  expect(backendOf(facts)).toBe('wireguard-native')
  expect(flannelOn.wanted(facts, 's1')).toEqual({ 'flannel-backend': 'wireguard-native' })
})

test.each([
  [{ encryption }, {}, 'fine'],
  [{ encryption: { enabled: false } }, {}, 'blocks'],
  [{ encryption: { enabled: true, type: 'ipsec' } }, {}, 'blocks'],
  [{ routingMode: 'native', autoDirectNodeRoutes: true }, {}, 'blocks'],
  [{ extraConfig: { 'enable-wireguard': 'false' } }, {}, 'blocks'],
  [{ extraArgs: ['--routing-mode=native'] }, {}, 'blocks'],
  [{ extraEnv: [{ name: 'CILIUM_ENABLE_WIREGUARD', value: 'false' }] }, {}, 'blocks'],
  [{ extraArgs: ['--debug'] }, {}, 'fine'],
  [{ encryption: { enabled: false } }, { allowClearText: true }, 'warns'],
])('after WireGuard, %j with %j: %s', (values, cilium, level) => {
  const context = wanting(onNetwork('wireguard-native'), values, cilium)
  expect(stagesFit(context, context.facts).filter(({ id }) => id === 'encryption-kept')).toMatchObject([{ level }])
})

test('the block names the line that leaves packets in clear text', () => {
  const context = wanting(onNetwork('wireguard-native'), { debug: { enabled: true }, routingMode: 'native' })
  const { detail } = stagesFit(context, context.facts).find(({ id }) => id === 'encryption-kept')
  expect(detail).toMatch(/^values.yaml:3: routingMode: /)
})

test('after host-gw, values without routes to the other nodes block', () => {
  const context = wanting(onNetwork('host-gw'), { autoDirectNodeRoutes: false })
  expect(stagesFit(context, context.facts).filter(({ id }) => id === 'values-reachable')).toMatchObject([
    { level: 'blocks', detail: expect.stringContaining('values.yaml:1: autoDirectNodeRoutes') },
  ])
})

test('the move itself takes no other encryption than its own', () => {
  const facts = onNetwork('wireguard-native')
  const judged = (values) => settingsFit(wanting(facts, undefined, { values }).inventory, facts)
  expect(judged({ encryption }).level).toBe('fine')
  for (const values of [{ encryption: { enabled: false } }, { extraArgs: ['--enable-wireguard=false'] }])
    expect(judged(values)).toMatchObject({ level: 'blocks', fix: expect.not.stringContaining('podCidr') })
})

test.each([
  ['vxlan', [8473]],
  ['host-gw', []],
  ['wireguard-native', [51_871]],
])('with %s, the UDP ports tried between nodes are %j', (backend, ports) => {
  const paths = choosePaths(onNetwork(backend), someInventory.cilium).filter(({ protocol }) => protocol === 'udp')
  expect([...new Set(paths.map(({ port }) => port))]).toEqual(ports)
})

test.each(['fd00:42::/56', 'fd00:42::/56,10.42.0.0/16'])('IPv6 alone or first is refused: %s', (value) => {
  const facts = onNetwork('vxlan')
  facts.nodes.s1.k3s.flags['cluster-cidr'] = { value, from: 'the unit' }
  expect(familiesKnown(facts, inPlace)).toMatchObject({ level: 'blocks', fix: 'stay with flannel' })
})

test("an IPv6 address beyond Cilium's 65,535 blocks", () => {
  const facts = onNetwork('vxlan', { dualStack: true })
  expect(addressesInReach(facts)).toEqual([])
  facts.kube.pods[0].ip6 = facts.kube.pods[0].ip6.replace('::', '::1:')
  expect(addressesInReach(facts)).toMatchObject([
    { level: 'blocks', detail: expect.stringContaining(facts.kube.pods[0].name) },
  ])
})

test('if dual-stack, pairs are tried to both addresses', () => {
  const facts = onNetwork('vxlan', { dualStack: true })
  const targets = [...locate(choosePairs(facts), facts).values()].flat()
  expect(new Set(targets.map(({ id, address }) => `${id.endsWith('/ipv6')} ${address.includes(':')}`))).toEqual(
    new Set(['false false', 'true true']),
  )
})

test("the plan names the clients outside that eBPF masquerading may lose in WireGuard's tunnel", () => {
  const facts = onNetwork('wireguard-native')
  const values = { kubeProxyReplacement: true, bpf: { masquerade: true } }
  const isNamed = (more = {}) =>
    limitsWithoutKubeProxy(facts, { ...values, ...more }).some(({ detail }) =>
      /through another node: shop\/lan/.test(detail),
    )
  const allowing = (peer) => [
    { namespace: 'shop', name: 'lan', spec: policySpecSchema.parse({ ingress: [{ from: [peer] }] }) },
  ]
  facts.kube.policies = allowing({ podSelector: {} })
  expect(isNamed()).toBe(false)
  facts.kube.policies = allowing({ ipBlock: { cidr: '192.0.2.0/24' } })
  expect([isNamed(), isNamed({ routingMode: 'native' }), isNamed({ bpf: {} })]).toEqual([true, false, false])
})

test.each([false, true])('the plan names what the later stages change for IPv6. Dual-stack: %s', (dualStack) => {
  const facts = onNetwork('vxlan', { dualStack })
  facts.kube.pods.find(({ hostNetwork }) => !hostNetwork).hostPorts = [8080]
  const values = { kubeProxyReplacement: true, bpf: { masquerade: true } }
  const outage = () => stagesOf(wanting(facts, values)).find(({ id }) => id === 'masquerading').outage ?? { what: '' }
  expect(outage().what).not.toContain('over IPv6')
  for (const { k3s } of Object.values(facts.nodes))
    k3s.flags['flannel-ipv6-masq'] = { value: 'true', from: 'config.yaml' }
  expect(outage().what.includes('over IPv6')).toBe(dualStack)
  expect(limitsWithoutKubeProxy(facts, values).some(({ detail }) => detail.includes('at ::1'))).toBe(dualStack)
})
