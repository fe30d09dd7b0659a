/** Cilium matches an ipBlock with an identity, and so with all addresses that share it. */
import { describe, expect, test } from 'vitest'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { comparedWith } from '../../../src/cluster/policies/differences.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { allModes, inPlaceWith, noMode } from '../../support/ciliums.ts'
import { runningOn } from '../../support/on-network.ts'
import { block, from, kindsOf, shop, to } from './shop.ts'

describe("a pod's own node", () => {
  test('closes with an exception that has its gateway', () => {
    expect(kindsOf(shop(to([block('0.0.0.0/0', ['10.42.0.0/16'])])))).toEqual(['closes exceptsNode'])
    expect(kindsOf(shop(to([block('0.0.0.0/0', ['10.0.0.0/8', '192.168.0.0/16'])])))).toEqual([])
  })

  test('opens with a range that has only its gateway', () => {
    expect(kindsOf(shop(to([block('10.42.0.0/16')])))).toEqual(['opens wholeNode'])
    expect(kindsOf(shop(to([block('10.42.0.0/16'), block('192.168.77.0/24')])))).toEqual([])
  })
})

describe('a node calls the pods of other nodes', () => {
  const native = inPlaceWith('1.20.6', ['pods', 'nodes'], { routingMode: 'native' })

  test("from its gateway through the tunnel, and no longer from flannel's address", () => {
    expect(kindsOf(shop(from(block('10.42.2.0/32'))))).toEqual(['closes sender'])
    expect(kindsOf(shop(from(block('10.42.2.1/32'))))).toEqual(['opens sender'])
    expect(kindsOf(shop(from(block('10.42.2.0/31'))))).toEqual([])
  })

  test('from its InternalIP without a tunnel', () => {
    const lan = shop(from(block('192.168.77.0/24')))
    expect([kindsOf(lan), kindsOf(lan, native)]).toEqual([[], ['opens sender']])
    expect(kindsOf({ ...lan, nodes: runningOn('host-gw').nodes })).toEqual([])
  })
})

test('a range with one address of a dual-stack pod opens the other too', () => {
  const dual = (...ranges: string[]) => {
    const facts = runningOn('vxlan', { dualStack: true })
    const { pods, policies, namespaces } = shop(from(...ranges.map((one) => block(one)))).kube
    const withIpv6 = pods.map((pod, at) => ({ ...pod, ip6: `fd00:42::${at + 2}` }))
    return { ...facts, kube: { ...facts.kube, pods: withIpv6, policies, namespaces } }
  }
  expect(kindsOf(dual('10.42.0.6/32'))).toEqual(['opens otherFamily'])
  expect(kindsOf(dual('10.42.0.6/32', 'fd00:42::4/128'))).toEqual([])
})

test('with a new pod range, the pods leave some ranges and enter others', () => {
  const restarting = { ...allModes, ...withPodCidr('10.52.0.0/16') }
  const kinds = (range: object) => kindsOf(shop(from(range)), restarting).toSorted()
  expect(kinds(block('10.42.0.0/16'))).toEqual(['closes newRange', 'closes sender'])
  expect(kinds(block('0.0.0.0/0', ['10.42.0.0/16']))).toEqual(['opens newRange', 'opens sender'])
  expect(kinds(block('10.0.0.0/8'))).toEqual([])
})

describe('a further address of a node', () => {
  const further = '198.51.100.7'
  const lan = to([block('192.168.77.0/24')])
  const internet = to([block('0.0.0.0/0', ['10.0.0.0/8', '192.168.0.0/16'])])
  const usual = { name: 'eth1', kind: '', address: further, bound: [further], port: 9000 }
  function listening(spec: object, over: Partial<typeof usual> = {}): Facts {
    const { name, kind, address, bound, port } = { ...usual, ...over }
    const facts = shop(spec)
    const network = facts.nodes.s1?.network
    if (!network) throw new Error('no node')
    network.links.push({ name, kind, up: true, mtu: 1500, master: null, vxlanPort: null, addresses: [`${address}/32`] })
    network.tcpListeners = bound.map((one) => ({ address: one, port }))
    return facts
  }
  const left = (facts: Facts, cilium = allModes) =>
    comparedWith(facts, cilium).differences.map(({ effect, reason, connections }) => [effect, reason, connections])
  const connections = [`shop/web -> ${further}:9000/tcp`]
  const opens = [['opens', 'wholeNode', connections]]

  test.each<[string, Partial<typeof usual>]>([
    ['a second interface', {}],
    ['a VPN', { name: 'tailscale0', kind: 'tun' }],
    ['lo', { name: 'lo' }],
    ['a socket of both families', { bound: [`::ffff:${further}`] }],
  ])('opens with a range for the nodes: %s', (_what, over) => {
    expect(left(listening(lan, over))).toEqual(opens)
  })

  test('opens with a range for the servers', () => {
    const facts = listening(to([block('192.168.77.0/24', ['192.168.77.14/32'])]))
    expect(left(facts)).toEqual(opens)
  })

  test('closes where a range has only that address', () => {
    expect(left(listening(internet))).toEqual([['closes', 'exceptsNode', connections]])
    expect(left(listening(internet), noMode)).toEqual([['closes', 'toNodes', connections]])
  })

  test('blocks the run, also while the policy selects no pod', () => {
    const blockers = (spec: object) => JSON.stringify(policiesSame(listening(spec), allModes))
    expect(blockers(lan)).toContain('policy-opens:shop/p0')
    expect(blockers(internet)).toContain('policy-closes:shop/p0')
    expect(blockers({ ...lan, podSelector: { matchLabels: { app: 'job' } } })).toContain('policy-opens:shop/p0')
  })

  test("counts on a bridge only if that is one of Cilium's devices", () => {
    const facts = listening(lan, { name: 'docker0', kind: 'bridge' })
    expect(left(facts)).toEqual([])
    expect(left(facts, inPlaceWith('1.20.6', ['pods', 'nodes'], { devices: ['eth0', 'docker0'] }))).toEqual(opens)
  })

  test.each<[string, object]>([
    ['has the address too', to([block('192.168.77.0/24'), block(`${further}/32`)])],
    ['is for other ports', to([block('192.168.77.0/24')], { port: 6443 }, { port: 10_250 })],
    ['allows everything', to([block('0.0.0.0/0')])],
  ])('makes no difference if the rule %s', (_what, spec) => {
    expect(left(listening(spec))).toEqual([])
  })

  test('opens at a link-local address too', () => {
    const facts = listening(lan, { kind: 'dummy', address: '169.254.1.1', bound: ['169.254.1.1'] })
    expect(left(facts)).toEqual([['opens', 'wholeNode', ['shop/web -> 169.254.1.1:9000/tcp']]])
  })

  test("opens at the pods' gateway too", () => {
    const facts = listening(lan, { kind: 'bridge', address: '10.42.0.1', bound: ['10.42.0.1'] })
    expect(left(facts)).toEqual([['opens', 'wholeNode', ['shop/web -> 10.42.0.1:9000/tcp']]])
  })

  test("opens at a second high port beside Tailscale's", () => {
    const facts = listening(lan, { name: 'tailscale0', kind: 'tun', port: 41_234 })
    for (const { network } of Object.values(facts.nodes)) network.tcpListeners?.push({ address: further, port: 50_051 })
    expect(left(facts)).toEqual([['opens', 'wholeNode', expect.arrayContaining([`shop/web -> ${further}:50051/tcp`])]])
  })

  test('opens for UDP too', () => {
    const facts = listening(lan, { port: 53 })
    for (const { network } of Object.values(facts.nodes))
      Object.assign(network, { udpListeners: network.tcpListeners, tcpListeners: [] })
    expect(left(facts)).toEqual([['opens', 'wholeNode', [`shop/web -> ${further}:53/udp`]]])
  })

  describe.each<[string, (node: Facts['nodes'][string]) => unknown]>([
    ['without ss', ({ host }) => Object.assign(host, { commands: { ss: false } })],
    [
      'with a full list of listeners',
      ({ network }) =>
        Object.assign(network, {
          tcpListeners: Array.from({ length: 256 }, (_, at) => ({ address: '192.168.77.11', port: 2000 + at })),
        }),
    ],
  ])('on a node %s', (_what, spoil) => {
    const told = (spec: object) => {
      const facts = listening(spec, { bound: [] })
      if (facts.nodes.s1) spoil(facts.nodes.s1)
      return policiesSame(facts, allModes)
    }
    const names = (spec: object) => told(spec).flatMap(({ accept = [] }) => accept)

    test('blocks where a rule could differ', () => {
      expect(names(lan)).toEqual(['policy-opens:shop/p0'])
      expect(names(to([block('192.168.77.0/24')], { port: 9000 }))).toEqual(['policy-opens:shop/p0'])
      expect(names({ ...lan, podSelector: { matchLabels: { app: 'job' } } })).toEqual(['policy-opens:shop/p0'])
      expect(names(internet)).toEqual(['policy-closes:shop/p0'])
      expect(told(internet)[0]?.fix).toContain('install ss')
    })

    test.each<[string, object]>([
      ['is for the API and the kubelet', to([block('192.168.77.0/24')], { port: 6443 }, { port: 10_250 })],
      ['allows everything', to([block('0.0.0.0/0')])],
      ['has no address of a node', to([block('203.0.113.0/24')])],
      ['has all of them', to(['192.168.77.0/24', `${further}/32`, '10.42.0.0/16'].map((one) => block(one)))],
    ])('is fine if the rule %s', (_which, spec) => expect(told(spec)).toMatchObject([{ level: 'fine' }]))
  })

  const at = (address: string) => ({ address, bound: [address] })
  test.each<[string, Partial<typeof usual>]>([
    ['no listener', { bound: [] }],
    ['NodeLocal DNSCache', { name: 'nodelocaldns', kind: 'dummy', ...at('169.254.20.10') }],
    ['a listener at every address, and so at the gateway', { address: '10.42.0.1', bound: ['*'] }],
    ['IPv6 in a cluster without it', at('2001:db8::7')],
    ["Tailscale's own port", { name: 'tailscale0', kind: 'tun', port: 41_234 }],
  ])('makes no difference with %s', (_what, over) => {
    for (const spec of [lan, internet]) expect(left(listening(spec, over))).toEqual([])
  })

  test.each([
    ['a listener at every address', { bound: ['*'] }],
    ['a listener at the InternalIP too', { bound: [further, '192.168.77.11'] }],
    ['the API at a virtual address', { port: 6443 }],
  ])('differs only for a range of that address with %s', (_what, over) => {
    for (const spec of [lan, internet]) expect(left(listening(spec, over))).toEqual([])
    const alone = listening(to([block(`${further}/32`)]), over)
    expect(kindsOf(alone)).toEqual(['opens wholeNode'])
    expect(left(alone, noMode)).toEqual([['closes', 'toNodes', [expect.stringContaining('198.51.100.7')]]])
  })

  test("makes no difference at a Service's address and port", () => {
    const facts = listening(lan)
    const service = { namespace: 'shop', name: 'web', clusterIp: '10.43.0.9', addresses: [further] }
    Object.assign(facts.kube, { services: [{ ...service, ports: [{ port: 9000, protocol: 'TCP' }] }] })
    expect(left(facts)).toEqual([])
  })
})
