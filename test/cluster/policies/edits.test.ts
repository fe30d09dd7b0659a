import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { comparedWith } from '../../../src/cluster/policies/differences.ts'
import { ciliumOn } from '../../../src/cluster/policies/enforcers.ts'
import { senderAddress } from '../../../src/cluster/policies/node-addresses.ts'
import { atNode, type End, evaluatorOf, type Flow } from '../../../src/cluster/policies/verdict.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { allModes, nodesOnly, noMode } from '../../support/ciliums.ts'
import { runningOn } from '../../support/on-network.ts'
import { anySpec, block, blockersOf, editsFor, from, kindsOf, shop, to, withEdits } from './shop.ts'

const restarting = { ...allModes, ...withPodCidr('10.52.0.0/16') }
const everything = [block('0.0.0.0/0')]
const edited = (facts: Facts) => editsFor(facts).flatMap((edit) => edit.edited.map(({ name }) => name))

/** Between all pods, nodes and some other machines, and not only those that the comparison chooses. */
function allFlows(facts: Facts): Flow[] {
  const pods = facts.kube.pods.map((pod): End => ({ kind: 'pod', pod }))
  const machines = ['172.16.0.1', '172.16.1.1', '203.0.113.1'].map((address): End => ({ kind: 'address', address }))
  const pairs = pods.flatMap((own): [End, End][] => [
    ...[...pods, ...machines].map((other): [End, End] => [own, other]),
    ...machines.map((other): [End, End] => [other, own]),
    ...facts.kube.nodes.flatMap((node): [End, End][] => [
      [own, atNode(node.name, node.internalIp)],
      [atNode(node.name, senderAddress(facts, node)), own],
    ]),
  ])
  return pairs.flatMap(([from, to]) => [8080, 7000].map((port) => ({ from, to, port, protocol: 'TCP' as const })))
}

function changedToday(facts: Facts, after: Facts): Flow[] {
  const [before, now] = [evaluatorOf(facts.kube), evaluatorOf(after.kube)]
  return allFlows(facts).filter((flow) => before.verdict(flow).allowed !== now.verdict(flow).allowed)
}

test.each<[string, object, typeof allModes]>([
  ['a range of all pods', from(block('10.42.0.0/16')), nodesOnly],
  ['a port that no pod declares', { ingress: [{ from: [block('10.42.0.0/16')], ports: [{ port: 7000 }] }] }, nodesOnly],
  ['egress to everything', to(everything), nodesOnly],
  ['egress to everything, and no ingress', { ...to(everything), policyTypes: ['Ingress', 'Egress'] }, nodesOnly],
  ['egress to all but the pods', to([block('0.0.0.0/0', ['10.42.0.0/16'])], { port: 9100, endPort: 9110 }), allModes],
  ["ingress from a node's tunnel", from(block('10.42.2.0/32')), allModes],
  ['the former pod range', from(block('10.42.0.0/16')), restarting],
  ['all but the former pod range', from(block('0.0.0.0/0', ['10.42.0.0/16'])), restarting],
  [
    'an egress rule between pods of the policy',
    { policyTypes: ['Ingress', 'Egress'], egress: [{ to: [{ podSelector: {} }] }] },
    allModes,
  ],
  ['a port name that no pod has', { ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 'htpp' }] }] }, allModes],
  [
    'an exception that another range allows',
    from(block('172.16.0.0/12', ['172.16.1.0/24']), block('172.16.0.0/20')),
    allModes,
  ],
])('%s: after the edit both programs agree, and kube-router decides as before', (_what, spec, cilium) => {
  const facts = shop(spec)
  expect(kindsOf(facts, cilium)).not.toEqual([])
  const after = withEdits(facts, editsFor(facts, cilium))
  expect([kindsOf(after, cilium), changedToday(facts, after)]).toEqual([[], []])
})

test("a node that the rule has by flannel's address gets its gateway, and no other node does", () => {
  const [{ spec }] = withEdits(shop(from(block('10.42.2.0/32')))).kube.policies
  expect(spec.ingress[0].from.map(({ ipBlock }) => ipBlock.cidr)).toEqual(['10.42.2.0/32', '10.42.2.1/32'])
})

test('no edit is offered that would not end the difference', () => {
  expect(editsFor(shop(to([block('192.168.77.0/24')])), noMode)).toEqual([])
  expect(editsFor(shop(to([block('10.42.0.0/16')])))).toEqual([])
})

test('a selector for all pods closes no port that kube-router opens for a name which the named pods lack', () => {
  const facts = shop(to([{ namespaceSelector: { matchLabels: { team: 'pay' } } }, ...everything], { port: 'web' }))
  for (const pod of facts.kube.pods) if (pod.namespace === 'pay') pod.containerPorts = []
  expect(changedToday(facts, withEdits(facts, editsFor(facts, nodesOnly)))).toEqual([])
  facts.kube.policies = shop(
    { ...facts.kube.policies[0].spec },
    to([{ namespaceSelector: {} }], { port: 7000 }),
  ).kube.policies
  expect(changedToday(facts, withEdits(facts, editsFor(facts, nodesOnly)))).toEqual([])
})

test("a further policy leaves the owner's policy of the same name alone", () => {
  const some = { podSelector: {}, ...to([{ podSelector: { matchLabels: { app: 'web' } } }]) }
  const facts = shop({ ...some, policyTypes: ['Ingress', 'Egress'] }, {})
  Object.assign(facts.kube.policies[1] ?? {}, { name: 'p0-ingress-1' })
  expect(edited(facts)).toEqual(['p0', 'p0-ingress-2'])
})

test('an edit opens no IPv6 where a policy names only IPv4', () => {
  const selectors = (...peers: object[]) => {
    const given = runningOn('vxlan', { dualStack: true })
    const { pods, policies } = shop(from(...peers)).kube
    const facts = { ...given, kube: { ...given.kube, pods, policies } }
    const [{ spec }] = withEdits(facts, editsFor(facts, nodesOnly)).kube.policies
    return spec.ingress[0].from.filter(({ ipBlock }) => ipBlock === null)
  }
  expect(selectors(block('0.0.0.0/0'))).toEqual([])
  expect(selectors(block('0.0.0.0/0'), block('::/0'))).toHaveLength(1)
})

test('edits change nothing under kube-router, open nothing under Cilium and end what they claim, and the rest is reported', async () => {
  const ciliums = fc.constantFrom(allModes, nodesOnly, noMode, restarting)
  await fc.assert(
    fc.property(fc.array(anySpec, { minLength: 1, maxLength: 2 }), ciliums, (specs, cilium) => {
      const facts = shop(...specs)
      const edits = editsFor(facts, cilium)
      const after = withEdits(facts, edits)
      expect(changedToday(facts, after)).toEqual([])
      const { differences } = comparedWith(after, cilium)
      for (const { policy, ends } of edits)
        for (const kind of ends)
          expect(differences).not.toContainEqual(expect.objectContaining({ ...kind, policy: `shop/${policy.name}` }))
      const today = evaluatorOf(facts.kube)
      const [plain, later] = [facts, after].map((one) => evaluatorOf(one.kube, ciliumOn(one, cilium)))
      const wrong = allFlows(facts).filter((flow) => {
        const [was, is] = [today.verdict(flow).allowed, later.verdict(flow).allowed]
        return (is && !was && !plain.verdict(flow).allowed) || (is !== was && differences.length === 0)
      })
      expect(wrong).toEqual([])
    }),
  )
})

const overlapping = (...except: string[]) => [block('192.168.0.0/16', except), block('0.0.0.0/0')]

describe('an exception that another range allows', () => {
  const hosts = Array.from({ length: 60 }, (_, at) => `192.168.5.${at}/32`)

  test.each<[string, object[]]>([
    ["the nodes' LAN", [to(overlapping('192.168.77.0/24'))]],
    ['the pods and more', [to([block('10.0.0.0/8', ['10.32.0.0/11']), block('0.0.0.0/0')])]],
    ['its first address is allowed', [to([...overlapping('192.168.5.0/24'), block('192.168.5.0/28')])]],
    ['another policy allows its start', [to(overlapping('192.168.5.0/24')), to([block('192.168.5.0/28')])]],
    ['after many others', [to(overlapping('192.168.6.0/24')), from(block('0.0.0.0/0', hosts))].toReversed()],
  ])('ends with an edit: %s', (_what, specs) => {
    const facts = shop(...specs)
    expect(kindsOf(facts)).toContain('opens narrowestDecides')
    expect(edited(facts)).toHaveLength(1)
    expect(kindsOf(withEdits(facts))).not.toContain('opens narrowestDecides')
  })

  test.each<[string, object[]]>([
    ['only a node', overlapping('192.168.77.14/32')],
    ['only pods', [block('10.0.0.0/8', ['10.42.0.0/16']), block('0.0.0.0/0')]],
    ['a narrower range', [block('0.0.0.0/0', ['10.0.0.0/8', '192.168.0.0/16']), block('192.168.77.0/24')]],
  ])('makes no difference where Cilium matches no address of it: %s', (_what, peers) => {
    expect(kindsOf(shop(to(peers)), noMode)).not.toContain('opens narrowestDecides')
  })

  test('blocks if there are too many to try, and only then', () => {
    const allowed = to([block('192.168.5.0/24')])
    expect(blockersOf(shop(to(overlapping(...hosts)), allowed))).toEqual(['policies-not-compared:shop'])
    expect(blockersOf(shop(to([block('0.0.0.0/0', hosts)])))).toEqual([])
  })
})

describe('a policy that selects no pod now', () => {
  const job = { matchLabels: { app: 'job' } }
  const idle = (spec: object) => shop({ podSelector: job, ...spec })
  const twoWays = (peer: object, ...ports: object[]) => ({
    ...to([peer], ...ports),
    policyTypes: ['Ingress', 'Egress'],
  })

  test('blocks for an exception, until that is edited', () => {
    const facts = idle(to([block('172.16.0.0/12', ['172.16.1.0/24']), block('172.16.0.0/20')]))
    expect(edited(facts)).toEqual(['p0'])
    expect(blockersOf(withEdits(facts))).toEqual([])
    expect(blockersOf(facts)).toEqual(['policy-opens:shop/p0'])
  })

  test.each<[string, object]>([
    ['its own pods', { podSelector: job }],
    ['some of its pods', { podSelector: { matchLabels: { role: 'leader' } } }],
    ['all addresses', block('0.0.0.0/0')],
  ])('gets the rule for the other direction: %s', (_what, peer) => {
    const facts = idle(twoWays(peer, { port: 7000 }))
    expect(blockersOf(facts)).toEqual(['policy-closes:shop/p0'])
    expect(blockersOf(withEdits(facts))).toEqual([])
  })

  test.each<[string, object]>([
    ['egress', { policyTypes: ['Ingress', 'Egress'], ingress: [{ ports: [{ port: 'http' }] }] }],
    ['ingress', twoWays({ podSelector: job }, { port: 'http' })],
  ])('gets the rule for the other direction at a named port: %s', (direction, spec) => {
    const facts = idle(spec)
    expect(withEdits(facts).kube.policies).toMatchObject([{ spec: { [direction]: [{ ports: [{ port: 'http' }] }] } }])
    expect(blockersOf(withEdits(facts))).toEqual([])
  })

  test('blocks for the other direction', () => {
    for (const ports of [[], [{ port: 'http' }]])
      expect(blockersOf(idle(twoWays({ podSelector: job }, ...ports)))).toEqual(['policy-closes:shop/p0'])
  })

  test('blocks for the other direction at a named port of a rule without peers', () => {
    const facts = idle({ policyTypes: ['Ingress', 'Egress'], ingress: [{ ports: [{ port: 'http' }] }] })
    expect(blockersOf(facts)).toEqual(['policy-closes:shop/p0'])
  })

  test.each(['web-1', 'db-0'])('blocks if it names the peer %s by a label that Cilium ignores', (name) => {
    const podSelector = { matchLabels: { 'statefulset.kubernetes.io/pod-name': name } }
    expect(blockersOf(idle(from({ podSelector })))).toEqual(['policy-closes:shop/p0'])
  })

  test.each<[string, object]>([
    ['denies all', { policyTypes: ['Ingress', 'Egress'] }],
    ['calls another workload', twoWays({ podSelector: { matchLabels: { app: 'web' } } }, { port: 'web' })],
  ])('gets no blocker if it %s', (_what, spec) => {
    expect([...blockersOf(idle(spec)), ...blockersOf(idle(spec), noMode)]).toEqual([])
  })
})
