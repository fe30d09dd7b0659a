import { readFileSync } from 'node:fs'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { z } from 'zod'
import { namespace, pod, podFacts, policy } from '../../../src/access/kube/objects.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { comparePolicies } from '../../../src/cluster/policies/compare.ts'
import { corrected } from '../../../src/cluster/policies/corrections.ts'
import { endsOf, flowText, portFinder } from '../../../src/cluster/policies/ends.ts'
import { cilium, ciliumOn, ciliumWith, kubeRouter } from '../../../src/cluster/policies/enforcers.ts'
import { triedExceptions } from '../../../src/cluster/policies/exceptions.ts'
import { gatewayOf, senderAddress } from '../../../src/cluster/policies/node-addresses.ts'
import { nodePortsSame } from '../../../src/cluster/policies/node-ports.ts'
import { correctionsUpToDate } from '../../../src/cluster/policies/outdated.ts'
import { type End, evaluatorOf, type Flow } from '../../../src/cluster/policies/verdict.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { runningOn } from '../../support/on-network.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

type Pod = Facts['kube']['pods'][number]

/** A cluster with `shop/web` and `pay/client`, one pod of each on s1 and s2, and these policies in `shop`. */
function shop(...policies: object[]): Facts {
  const facts = structuredClone(someFacts())
  const of = (ns: string, app: string, index: number): Pod => ({
    ...(facts.kube.pods[0] as Pod),
    namespace: ns,
    name: `${app}-abc-${index}`,
    owner: `ReplicaSet/${app}-abc`,
    node: `s${index}`,
    ip: `10.42.${index - 1}.${app.length}`,
    labels: { app, 'pod-template-hash': 'abc', 'statefulset.kubernetes.io/pod-name': `${app}-${index}` },
    ports: [8080],
    containerPorts: [{ name: 'web', port: 8080, protocol: 'TCP', hostPort: null }],
  })
  facts.kube.pods = [of('shop', 'web', 1), of('shop', 'web', 2), of('pay', 'client', 1), of('pay', 'client', 2)]
  facts.kube.namespaces.push({ name: 'pay', labels: { team: 'pay', 'kubernetes.io/metadata.name': 'pay' } })
  facts.kube.policies = policies.map((spec, index) => ({
    namespace: 'shop',
    name: `p${index}`,
    spec: policySpecSchema.parse({ podSelector: { matchLabels: { app: 'web' } }, ...spec }),
  }))
  return facts
}
const from = (...peers: object[]) => ({ policyTypes: ['Ingress'], ingress: [{ from: peers }] })
const block = (cidr: string, except: string[] = []) => ({ ipBlock: { cidr, except } })
/** Without the ports that nothing names: they have a test of their own. */
const found = (facts: Facts, later = cilium) =>
  comparePolicies(facts, later).differences.map(({ effect, reason, connections }) => [
    effect,
    reason,
    connections.filter((one) => !one.endsWith(':other ports')),
  ])
const to = (peers: object[], ...ports: object[]) => ({ policyTypes: ['Egress'], egress: [{ to: peers, ports }] })
const fromNodes = ['closes', 'fromNodes', ['nodes -> shop/web:8080/tcp']]
const settings = (version: string, values: object) =>
  ciliumWith({ version, ...withPodCidr('10.52.0.0/16'), values: { ...values } })
const podName = { matchLabels: { 'statefulset.kubernetes.io/pod-name': 'web-1' } }
const toWeb = ['pay/client -> shop/web:8080/tcp', 'shop/web -> shop/web:8080/tcp']

describe('finds what a policy means under Cilium and not today', () => {
  test.each<[string, object[], unknown[]]>([
    ['a range of all pods', [from(block('10.42.0.0/16'))], [['closes', 'inRange', toWeb], fromNodes]],
    ['a range of one pod', [from(block('10.42.0.6/32'))], [['closes', 'inRange', toWeb.slice(0, 1)]]],
    ['a range that another policy allows too', [from(block('10.42.0.6/32')), from({ namespaceSelector: {} })], []],
    ['a range of other machines', [from(block('203.0.113.0/24'))], []],
    [
      'a label that Cilium ignores: the pod is open to everyone',
      [{ podSelector: podName, policyTypes: ['Ingress'] }],
      [['opens', 'seesLabel', ['nodes -> shop/web:8080/tcp', 'other machines -> shop/web:8080/tcp', ...toWeb]]],
    ],
    [
      'a port name that no pod has',
      [{ policyTypes: ['Ingress'], ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 'htpp' }] }] }],
      [['closes', 'unknownPortOpens', ['shop/web -> shop/web:8080/tcp']]],
    ],
    ['a port name that the pods have', [{ policyTypes: ['Ingress'], ingress: [{ ports: [{ port: 'web' }] }] }], []],
    [
      'an exception that another range allows',
      [from(block('172.16.0.0/12', ['172.16.1.0/24']), block('172.16.0.0/20'))],
      [['opens', 'narrowestDecides', ['172.16.1.0 -> shop/web:8080/tcp']]],
    ],
    [
      'an egress rule between pods of the policy',
      [{ policyTypes: ['Ingress', 'Egress'], egress: [{ to: [{ podSelector: {} }] }] }],
      [['closes', 'bothWays', ['shop/web -> shop/web:8080/tcp']]],
    ],
  ])('%s', (_what, policies, expected) => {
    expect(found(shop(...policies))).toEqual(expected)
  })

  test('SCTP, unless it is enabled', () => {
    const facts = shop({ policyTypes: ['Ingress'], ingress: [{ ports: [{ port: 9999, protocol: 'SCTP' }] }] })
    for (const one of facts.kube.pods)
      one.containerPorts = [{ name: null, port: 9999, protocol: 'SCTP', hostPort: null }]
    expect(found(facts)).toMatchObject([['closes', 'sctp', { length: 4 }]])
    expect(found(facts, settings('1.18.0', { sctp: { enabled: true } }))).toEqual([])
  })

  test('ranges of nodes and of everything, by mode and version', () => {
    const nodes = shop(to([block('192.168.77.0/24')], { port: 10250 }))
    expect(found(nodes)).toEqual([['closes', 'toNodes', ['shop/web -> nodes:10250/tcp']]])
    expect(found(nodes, settings('1.18.0', { policyCIDRMatchMode: ['nodes'] }))).toEqual([])
    const all = shop(from(block('0.0.0.0/0')))
    const lost = (version: string, modes: string[]) =>
      found(all, settings(version, { policyCIDRMatchMode: modes })).flatMap((one) => one[2])
    const losesNodes = (version: string, modes = ['nodes']) =>
      lost(version, modes).includes('nodes -> shop/web:8080/tcp')
    expect(['1.18.18', '1.19.0', '1.19.12', '1.20.3', '1.20.4'].filter((one) => losesNodes(one))).toEqual([
      '1.19.0',
      '1.19.12',
      '1.20.3',
    ])
    expect(losesNodes('1.20.3', ['nodes', 'pods'])).toBe(false)
    const pods = shop(from(block('10.0.0.0/8')))
    expect(found(pods, settings('1.19.6', { policyCIDRMatchMode: ['pods'] }))).toHaveLength(2)
    expect(found(pods, settings('1.20.0', { policyCIDRMatchMode: ['pods', 'nodes'] }))).toEqual([])
  })

  test('egress to the API servers', () => {
    const facts = shop({
      policyTypes: ['Egress'],
      egress: [{ to: [block('192.168.77.11/32')], ports: [{ port: 6443 }] }],
    })
    expect(found(facts)).toEqual([['closes', 'toNodes', ['shop/web -> the API servers:6443/tcp']]])
  })

  test("a node sends from flannel's tunnel, and only with host-gw from its own address", () => {
    const facts = shop(from(block('192.168.77.0/24')))
    expect(found(facts)).toEqual([])
    expect(found({ ...facts, nodes: runningOn('host-gw').nodes })).toEqual([fromNodes])
  })

  const onePod = [block('10.42.0.6/32')]
  const rule = (peers: object[], ...ports: object[]) => ({ ingress: [{ from: peers, ports }] })
  const everyPod = [{ namespaceSelector: {} }]
  test.each<[string, object[], string[]]>([
    ['a port that no pod declares', [rule(onePod, { port: 7000 })], ['7000/tcp']],
    ['all ports, beside a rule for the declared one', [rule(onePod), rule(everyPod, { port: 8080 })], ['other ports']],
    ['all ports of a protocol', [rule(onePod, { protocol: 'UDP' })], ['other ports']],
    [
      'a range whose first port another rule opens',
      [rule(onePod, { port: 7000, endPort: 7009 }), rule(everyPod, { port: 7000 })],
      ['7001/tcp'],
    ],
    [
      'a range whose first half another rule opens',
      [rule(onePod, { port: 7000, endPort: 7009 }), rule(everyPod, { port: 7000, endPort: 7004 })],
      ['other ports'],
    ],
  ])('%s', (_what, policies, ports) => {
    const { differences } = comparePolicies(shop(...policies), cilium)
    expect(differences.flatMap(({ connections }) => connections)).toEqual(
      ports.map((port) => `pay/client -> shop/web:${port}`),
    )
  })
})

test("labels: the chart's own list can add and exclude some", () => {
  const seen = (labels: string) => settings('1.18.0', { labels }).seesLabel
  expect(seen('')('app')).toBe(true)
  expect(seen('')('app.kubernetes.io/name')).toBe(true)
  expect(seen('')('pod-template-hash')).toBe(false)
  expect(seen('k8s:!secret.*')('secret-of')).toBe(false)
  expect(seen('k8s:team')('app')).toBe(false)
  expect(seen('k8s:team')('team')).toBe(true)
})

describe('pre-flight', () => {
  const told = (facts: Facts, correctPolicies = true) =>
    policiesSame(facts, { ...someInventory, cilium: { ...someInventory.cilium, correctPolicies } })

  test('passes what the run corrects', () => {
    const facts = shop(from(block('10.42.0.0/16')))
    expect(told(facts)).toMatchObject([{ level: 'fine', detail: expect.stringContaining('corrected by the run: 1') }])
    for (const finding of told(facts, false))
      expect(finding).toMatchObject({ level: 'blocks', fix: expect.stringContaining('correctPolicies: false') })
  })

  test.each<[string, object, string, RegExp]>([
    ['one pod by its address', from(block('10.42.0.6/32')), 'policy-closes:shop/p0', /podSelector/],
    ['one agent by its address', to([block('192.168.77.14/32')], { port: 53 }), 'policy-closes:shop/p0', /every node/],
    ['one node as a sender', from(block('10.42.0.0/32')), 'policy-closes:shop/p0', /every node as a sender/],
    ['a label that Cilium ignores', { podSelector: podName }, 'policy-opens:shop/p0', /label of their own/],
  ])('blocks %s, with one remedy', (_what, spec, name, fix) => {
    expect(told(shop(spec))).toMatchObject([{ level: 'blocks', accept: [name], fix: expect.stringMatching(fix) }])
  })

  const later = { podSelector: { matchLabels: { app: 'later' } } }
  const scaledDown = { matchLabels: { 'statefulset.kubernetes.io/pod-name': 'db-0' } }
  const anyOf = { matchExpressions: [{ key: 'app', operator: 'In', values: ['later'] }] }
  test.each<[string, object, string]>([
    ['one node', { ...to([block('192.168.77.14/32')], { port: 22 }), ...later }, 'policy-closes:shop/p0'],
    ['some pods', { ...from(block('10.42.0.0/24')), podSelector: anyOf }, 'policy-closes:shop/p0'],
    ['a label that Cilium ignores', { podSelector: scaledDown }, 'policy-opens:shop/p0'],
  ])('blocks a policy for %s also while it selects no pod', (_what, spec, name) => {
    expect(told(shop(spec))).toMatchObject([{ level: 'blocks', accept: [name] }])
  })

  test('blocks a policy without pods that the run may not correct', () => {
    const findings = told(shop({ ...from(block('10.42.0.0/16')), ...later }), false)
    expect(findings).not.toEqual([])
    for (const finding of findings)
      expect(finding).toMatchObject({ level: 'blocks', fix: expect.stringContaining('correctPolicies: false') })
  })

  test('passes it once the advice is followed', () => {
    const clients = { podSelector: {}, namespaceSelector: {} }
    const findings = told(shop({ ...from(block('10.42.0.0/24'), clients), ...later }))
    expect(findings.filter(({ level }) => level === 'blocks')).toEqual([])
  })

  test('passes a policy without pods that the run corrects, or whose range has no pod', () => {
    const waiting = (cidr: string) => shop({ podSelector: { matchLabels: { app: 'later' } }, ...from(block(cidr)) })
    expect(told(waiting('10.42.0.0/16'))).toMatchObject([{ level: 'fine' }])
    expect(told(waiting('10.42.0.200/32'))).toMatchObject([{ level: 'fine' }])
  })

  test('warns of a policy without pods that rules out a label which Cilium ignores', () => {
    const matchExpressions = [{ key: 'statefulset.kubernetes.io/pod-name', operator: 'DoesNotExist' }]
    const [found] = told(shop({ podSelector: { matchLabels: { app: 'later' }, matchExpressions } }))
    expect(found).toMatchObject({
      level: 'warns',
      detail: expect.stringContaining('no pod is selected now by shop/p0'),
    })
  })
})

test('warns that policies may see other clients behind a NodePort', () => {
  const facts = shop(from(block('192.168.77.0/24')))
  facts.kube.cilium.config = {}
  const ports = [{ protocol: 'TCP', port: 80, nodePort: 30_080, targetPort: 8080 }]
  const web = { namespace: 'shop', name: 'web', type: 'NodePort', clusterIp: '10.43.0.9', ports }
  facts.kube.services.push({ ...web, selector: { app: 'other' } })
  expect(nodePortsSame(facts)).toMatchObject([{ level: 'fine' }])
  facts.kube.services.push({ ...web, selector: { app: 'web' } })
  expect(nodePortsSame(facts)).toMatchObject([{ level: 'warns', detail: expect.stringContaining('shop/web') }])
  facts.kube.cilium.config = { 'kube-proxy-replacement': 'true' }
  expect(nodePortsSame(facts)).toMatchObject([{ level: 'fine' }])
  facts.kube.cilium.config = {}
  facts.kube.policies = shop({ ingress: [{}] }).kube.policies
  expect(nodePortsSame(facts)).toMatchObject([{ level: 'fine' }])
})

test.each([
  ['at every port', {}, 'fine'],
  ['at the port', { ports: [{ port: 8080 }] }, 'fine'],
  ["at the port's name", { ports: [{ port: 'web' }] }, 'fine'],
  ['at another port', { ports: [{ port: 53 }] }, 'warns'],
  ['with another protocol', { ports: [{ port: 8080, protocol: 'UDP' }] }, 'warns'],
])('beside a policy that asks who connects, one admits everybody %s', (_, rule, level) => {
  const facts = shop(from({ podSelector: {} }), { ingress: [rule] })
  const ports = [{ protocol: 'TCP', port: 80, nodePort: 30_080, targetPort: 'web' }]
  facts.kube.services.push({ namespace: 'shop', name: 'web', type: 'NodePort', ports, selector: { app: 'web' } })
  expect(nodePortsSame(facts)).toMatchObject([{ level }])
})

const asDefault = someInventory.cilium

describe('corrections', () => {
  const everything = [block('0.0.0.0/0')]
  test.each<[string, object]>([
    ['a range of all pods', from(block('10.42.0.0/16'))],
    ['a port that no pod declares', { ingress: [{ from: [block('10.42.0.0/16')], ports: [{ port: 7000 }] }] }],
    ['egress to everything', to(everything)],
    ['egress to everything, and no ingress', { ...to(everything), policyTypes: ['Ingress', 'Egress'] }],
    ['egress to all nodes', to([block('192.168.77.0/24')], { port: 9100, endPort: 9110 }, { protocol: 'UDP' })],
    [
      'an egress rule between pods of the policy',
      { policyTypes: ['Ingress', 'Egress'], egress: [{ to: [{ podSelector: {} }] }] },
    ],
    ['a port name that no pod has', { ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 'htpp' }] }] }],
    ['an exception that another range allows', from(block('172.16.0.0/12', ['172.16.1.0/24']), block('172.16.0.0/20'))],
  ])('%s: afterwards both programs agree, and nothing more is to be done', (_what, spec) => {
    const facts = shop(spec)
    expect(found(facts)).not.toEqual([])
    const after = corrected(facts, asDefault)
    expect(after.comparison.differences).toEqual([])
    expect(corrected(after.facts, asDefault).corrections).toEqual([])
  })

  const specsOf = (facts: Facts) => corrected(facts, asDefault).corrections.map(({ manifest }) => parse(manifest))

  test('for the API: a policy of a kind that only Cilium has, also before its pod runs', () => {
    const podSelector = { matchLabels: { app: 'nightly' } }
    expect(specsOf(shop({ podSelector, ...to([block('192.168.77.11/32')], { port: 6443 }) }))).toMatchObject([
      {
        kind: 'CiliumNetworkPolicy',
        metadata: { name: 'p0-nodes' },
        spec: {
          endpointSelector: podSelector,
          egress: [{ toEntities: ['kube-apiserver'], toPorts: [{ ports: [{ port: '6443', protocol: 'TCP' }] }] }],
        },
      },
    ])
  })

  test('open no NodePort of its own node to a pod that may call only the nodes', () => {
    const portsOf = (range: string, ...ports: object[]) => {
      const facts = shop(to([block(range)], ...ports))
      const door = [30_080, 30_081].map((nodePort) => ({ protocol: 'TCP', port: 80, nodePort }))
      facts.kube.services = [
        { namespace: 'pay', name: 'door', type: 'NodePort', clusterIp: null, ports: door, selector: {} },
      ]
      expect(corrected(facts, asDefault).comparison.differences).toEqual([])
      const rule = specsOf(facts)
        .flatMap(({ spec }) => spec.egress)
        .find(({ toEntities }) => toEntities?.includes('host'))
      return rule && (rule.toPorts?.[0].ports.map((one) => Object.values(one).join(' ')) ?? 'all')
    }
    expect(portsOf('192.168.77.0/24')).toEqual(['1 30079 TCP', '30082 65535 TCP', '0 UDP', '0 SCTP'])
    expect(portsOf('192.168.77.0/24', { port: 30_080 })).toBeUndefined()
    expect(portsOf('0.0.0.0/0')).toBe('all')
  })

  test('split a list of ports that is too long for Cilium', () => {
    const ports = Array.from({ length: 41 }, (_, at) => ({ port: 9000 + at }))
    const [{ spec }] = specsOf(shop(to([block('192.168.77.0/24')], ...ports)))
    expect(spec.egress[0].toPorts.map((one) => one.ports.length)).toEqual([40, 1])
  })

  test("leave the owner's policy of the same name alone", () => {
    const facts = shop(to([block('10.42.0.0/16')]), {})
    Object.assign(facts.kube.policies[1] ?? {}, { name: 'p0-pods-out' })
    expect(specsOf(facts).map(({ metadata }) => metadata.name)).toEqual(['p0-pods-out-2'])
  })

  test('open no IPv6 where a policy names only IPv4', () => {
    const dual = (...peers: object[]) => {
      const facts = runningOn('vxlan', { dualStack: true })
      return { ...facts, kube: { ...facts.kube, policies: shop(from(...peers)).kube.policies } }
    }
    expect(specsOf(dual(block('0.0.0.0/0')))).toEqual([])
    expect(specsOf(dual(block('0.0.0.0/0'), block('::/0')))).toHaveLength(2)
  })

  const peer = fc.constantFrom<object>(
    ...[
      '10.42.0.0/16',
      '10.42.0.3/32',
      '172.16.0.0/20',
      '203.0.113.0/24',
      '0.0.0.0/0',
      '192.168.77.0/24',
      '192.168.77.14/32',
    ].map((cidr) => block(cidr)),
    block('172.16.0.0/12', ['172.16.1.0/24']),
    // The narrowest of all ranges decides, also over another rule's range for the same pods.
    block('10.42.0.0/16', ['10.42.1.0/24']),
    block('10.42.0.0/20'),
    { podSelector: {} },
    { podSelector: { matchLabels: { app: 'client' } } },
    { namespaceSelector: { matchLabels: { team: 'pay' } } },
  )
  const ports = fc.constantFrom([], [{ port: 8080 }], [{ port: 'htpp' }], [{ port: 'web' }])
  const rules = (key: string) =>
    fc.array(fc.record({ [key]: fc.array(peer, { maxLength: 2 }), ports }), { maxLength: 2 })
  const spec = fc.record({
    podSelector: fc.constantFrom({}, { matchLabels: { app: 'web' } }),
    policyTypes: fc.constantFrom(['Ingress'], ['Egress'], ['Ingress', 'Egress']),
    ingress: rules('from'),
    egress: rules('to'),
  })

  /** Between all pods and nodes, and not only those that the comparison chooses. */
  function allFlows(facts: Facts): Flow[] {
    const pods = facts.kube.pods.map((one): End => ({ kind: 'pod', pod: one }))
    const pairs = pods.flatMap((own): [End, End][] => [
      ...pods.map((other): [End, End] => [own, other]),
      ...facts.kube.nodes.flatMap((node): [End, End][] => [
        [own, { kind: 'node', name: node.name, addresses: [node.internalIp] }],
        [{ kind: 'node', name: node.name, addresses: [senderAddress(facts, node)] }, own],
      ]),
    ])
    return pairs.flatMap(([from, to]) => [8080, 7000].map((port) => ({ from, to, port, protocol: 'TCP' as const })))
  }

  test('change nothing under kube-router and open nothing under Cilium, and what still differs is reported', async () => {
    await fc.assert(
      fc.property(fc.array(spec, { minLength: 1, maxLength: 2 }), (specs) => {
        const facts = shop(...specs)
        const { facts: after, comparison } = corrected(facts, asDefault)
        const [today, todayCorrected] = [evaluatorOf(facts.kube, kubeRouter), evaluatorOf(after.kube, kubeRouter)]
        const [plain, later] = [evaluatorOf(facts.kube, cilium), evaluatorOf(after.kube, ciliumOn(after, asDefault))]
        const wrong = allFlows(facts).filter((flow) => {
          const [was, is] = [today.verdict(flow).allowed, later.verdict(flow).allowed]
          const isOpened = is && !was && !plain.verdict(flow).allowed
          const isUnreported = is !== was && comparison.differences.length === 0
          return todayCorrected.verdict(flow).allowed !== was || isOpened || isUnreported
        })
        expect(wrong).toEqual([])
        const inTrial = { ...after, kube: { ...after.kube, cilium: { ...after.kube.cilium, config: {} } } }
        expect(correctionsUpToDate(inTrial)).toEqual([])
      }),
    )
  })

  /** Judges every peer of every selected pod, and skips none as surely alike. */
  function plainComparison(facts: Facts) {
    const [ends, ports] = [endsOf(facts, triedExceptions(facts).addresses), portFinder(facts)]
    const [today, later] = [evaluatorOf(facts.kube, kubeRouter), evaluatorOf(facts.kube, cilium)]
    const flows = (['Ingress', 'Egress'] as const).flatMap((way) =>
      ends[way].flatMap((own) =>
        ends[way].flatMap((peer) => {
          const [from, to] = way === 'Ingress' ? [peer, own] : [own, peer]
          const policies = own.kind === 'pod' && own !== peer ? today.selecting(own.pod, way) : []
          return policies.flatMap((one) => ports.at(to, one).map((port) => ({ from, to, ...port })))
        }),
      ),
    )
    const distinct = [...new Map(flows.map((flow) => [JSON.stringify(flow), flow])).values()]
    const differing = distinct.filter((flow) => today.verdict(flow).allowed !== later.verdict(flow).allowed)
    const texts = differing.map((flow) => flowText(flow, flow.to.kind === 'node' && flow.port === 6443))
    return { unchanged: distinct.length - differing.length, connections: new Set(texts) }
  }

  test('rest on a comparison that finds and counts what judging every pair does', async () => {
    await fc.assert(
      fc.property(fc.array(spec, { minLength: 1, maxLength: 3 }), (specs) => {
        const facts = shop(...specs)
        const { unchanged, differences } = comparePolicies(facts, cilium)
        const connections = new Set(differences.flatMap((one) => one.connections))
        expect({ unchanged, connections }).toEqual(plainComparison(facts))
      }),
    )
  })

  test('are found once for facts that say the same, and again when a policy changes', () => {
    const facts = shop(from(block('10.42.0.0/16')))
    const { comparison } = corrected(facts, asDefault)
    const later = { ...structuredClone(facts), readAt: 'later' }
    expect(corrected(later, asDefault).comparison).toBe(comparison)
    expect(corrected(later, asDefault).facts.readAt).toBe('later')
    later.kube.policies = shop(from(block('10.42.0.6/32'))).kube.policies
    expect(corrected(later, asDefault).comparison.differences).toMatchObject([{ reason: 'inRange' }])
  })
})

const blockersOf = (facts: Facts, correctPolicies = true) =>
  policiesSame(facts, { ...someInventory, cilium: { ...asDefault, correctPolicies } }).flatMap(
    ({ accept = [] }) => accept,
  )
const correctionsOf = (facts: Facts) =>
  corrected(facts, asDefault).corrections.filter(({ apply }) => apply === 'before')
const edited = (facts: Facts) => correctionsOf(facts).flatMap(({ name, replaces }) => (replaces === null ? [] : name))
const overlapping = (...except: string[]) => [block('192.168.0.0/16', except), block('0.0.0.0/0')]

describe('an exception that another range allows', () => {
  const hosts = Array.from({ length: 60 }, (_, at) => `192.168.5.${at}/32`)

  test.each<[string, object[]]>([
    ["the nodes' LAN", [to(overlapping('192.168.77.0/24'))]],
    ['the pods and more', [to([block('10.0.0.0/8', ['10.32.0.0/11']), block('0.0.0.0/0')])]],
    ['its first address is allowed', [to([...overlapping('192.168.5.0/24'), block('192.168.5.0/28')])]],
    ['another policy allows its start', [to(overlapping('192.168.5.0/24')), to([block('192.168.5.0/28')])]],
    ['after many others', [to(overlapping('192.168.6.0/24')), from(block('0.0.0.0/0', hosts))].toReversed()],
  ])('is corrected: %s', (_what, specs) => {
    const facts = shop(...specs)
    expect(found(facts).map(([effect, reason]) => `${effect} ${reason}`)).toContain('opens narrowestDecides')
    expect(edited(facts)).toHaveLength(1)
    expect(blockersOf(facts)).toEqual([])
  })

  test.each<[string, object[]]>([
    ['only a node', overlapping('192.168.77.14/32')],
    ['only pods', [block('10.0.0.0/8', ['10.42.0.0/16']), block('0.0.0.0/0')]],
    ['a narrower range', [block('0.0.0.0/0', ['10.0.0.0/8', '192.168.0.0/16']), block('192.168.77.0/24')]],
  ])('needs no edit: %s', (_what, peers) => {
    expect(edited(shop(to(peers)))).toEqual([])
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

  test('gets the edit for an exception, and blocks where the run may not edit', () => {
    const facts = idle(to([block('172.16.0.0/12', ['172.16.1.0/24']), block('172.16.0.0/20')]))
    expect(edited(facts)).toEqual(['p0'])
    expect(blockersOf(facts)).toEqual([])
    expect(blockersOf(facts, false)).toEqual(['policy-opens:shop/p0'])
  })

  test.each<[string, object]>([
    ['its own pods', { podSelector: job }],
    ['some of its pods', { podSelector: { matchLabels: { role: 'leader' } } }],
    ['all addresses', block('0.0.0.0/0')],
  ])('gets the rule for the other direction: %s', (_what, peer) => {
    const facts = idle(twoWays(peer, { port: 7000 }))
    expect(correctionsOf(facts).map(({ name }) => name)).toContain('p0-rule-1-in')
    expect(blockersOf(facts)).toEqual([])
    expect(correctionsOf(corrected(facts, asDefault).facts)).toEqual([])
  })

  test.each<[string, object]>([
    ['p0-rule-1-out', { policyTypes: ['Ingress', 'Egress'], ingress: [{ ports: [{ port: 'http' }] }] }],
    ['p0-rule-1-in', twoWays({ podSelector: job }, { port: 'http' })],
  ])('gets the rule for the other direction at a named port: %s', (name, spec) => {
    const facts = idle(spec)
    expect(correctionsOf(facts)).toMatchObject([{ name }])
    expect(JSON.stringify(correctionsOf(facts))).toContain('port: http')
    expect(blockersOf(facts)).toEqual([])
    expect(correctionsOf(corrected(facts, asDefault).facts)).toEqual([])
  })

  test("gets the same corrections while a Job's pod runs", () => {
    const facts = idle(twoWays({ podSelector: job }))
    const between = correctionsOf(facts)
    facts.kube.pods.push({ ...(facts.kube.pods[0] as Pod), name: 'job-1', owner: 'Job/job', labels: job.matchLabels })
    expect(correctionsOf(facts)).toEqual(between)
  })

  test('blocks for the other direction where the run may not add it', () => {
    for (const ports of [[], [{ port: 'http' }]])
      expect(blockersOf(idle(twoWays({ podSelector: job }, ...ports)), false)).toEqual(['policy-closes:shop/p0'])
  })

  test('blocks for the other direction at a named port of a rule without peers', () => {
    const facts = idle({ policyTypes: ['Ingress', 'Egress'], ingress: [{ ports: [{ port: 'http' }] }] })
    expect(blockersOf(facts, false)).toEqual(['policy-closes:shop/p0'])
  })

  test.each(['web-1', 'db-0'])('blocks if it names the peer %s by a label that Cilium ignores', (name) => {
    const podSelector = { matchLabels: { 'statefulset.kubernetes.io/pod-name': name } }
    expect(blockersOf(idle(from({ podSelector })))).toEqual(['policy-closes:shop/p0'])
  })

  test.each<[string, object]>([
    ['denies all', { policyTypes: ['Ingress', 'Egress'] }],
    ['calls another workload', twoWays({ podSelector: { matchLabels: { app: 'web' } } }, { port: 'web' })],
  ])('gets no correction and no blocker if it %s', (_what, spec) => {
    expect(correctionsOf(idle(spec))).toEqual([])
    expect([...blockersOf(idle(spec)), ...blockersOf(idle(spec), false)]).toEqual([])
  })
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
  const left = (facts: Facts, values = {}) =>
    corrected(facts, { ...asDefault, values }).comparison.differences.map(({ effect, reason, connections }) => [
      effect,
      reason,
      connections,
    ])
  const connections = [`shop/web -> ${further}:9000/tcp`]
  const opens = [['opens', 'wholeNode', connections]]

  test.each<[string, Partial<typeof usual>]>([
    ['a second interface', {}],
    ['a VPN', { name: 'tailscale0', kind: 'tun' }],
    ['lo', { name: 'lo' }],
    ['a socket of both families', { bound: [`::ffff:${further}`] }],
  ])('opens with the correction for nodes: %s', (_what, over) => {
    expect(left(listening(lan, over))).toEqual(opens)
  })

  test('opens with the correction for the servers', () => {
    const facts = listening(to([block('192.168.77.0/24', ['192.168.77.14/32'])]))
    expect(left(facts)).toEqual(opens)
  })

  test('closes where a range has only that address', () => {
    expect(left(listening(internet))).toEqual([['closes', 'toNodes', connections]])
  })

  test('blocks the run, also while the policy selects no pod', () => {
    const blockers = (spec: object) => JSON.stringify(policiesSame(listening(spec), someInventory))
    expect(blockers(lan)).toContain('policy-opens:shop/p0')
    expect(blockers(internet)).toContain('policy-closes:shop/p0')
    expect(blockers({ ...lan, podSelector: { matchLabels: { app: 'job' } } })).toContain('policy-opens:shop/p0')
  })

  test("counts on a bridge only if that is one of Cilium's devices", () => {
    const facts = listening(lan, { name: 'docker0', kind: 'bridge' })
    expect(left(facts)).toEqual([])
    expect(left(facts, { devices: ['eth0', 'docker0'] })).toEqual(opens)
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
      return policiesSame(facts, someInventory)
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
  ])('can only close with %s', (_what, over) => {
    for (const spec of [lan, internet]) expect(left(listening(spec, over))).toEqual([])
    expect(left(listening(to([block(`${further}/32`)]), over))).toEqual([
      ['closes', 'toNodes', [expect.stringContaining('198.51.100.7')]],
    ])
  })

  test("makes no difference at a Service's address and port", () => {
    const facts = listening(lan)
    const service = { namespace: 'shop', name: 'web', clusterIp: '10.43.0.9', addresses: [further] }
    Object.assign(facts.kube, { services: [{ ...service, ports: [{ port: 9000, protocol: 'TCP' }] }] })
    expect(left(facts)).toEqual([])
  })
})

describe('on a recorded cluster', () => {
  const text = (name: string) =>
    readFileSync(new URL(`../../fixtures/k3s-1.21.3/A-running/kube/${name}.yaml`, import.meta.url), 'utf8')
  const items = <S extends z.ZodType>(name: string, schema: S) =>
    z.object({ items: z.array(schema) }).parse(parse(text(name))).items
  const facts = structuredClone(someFacts())
  facts.kube.policies = items('netpol', policy).map(({ metadata, spec }) => ({ ...metadata, spec }))
  facts.kube.namespaces = items('ns', namespace).map(({ metadata: { name, labels } }) => ({ name, labels }))
  facts.kube.pods = items('pods', pod).map(podFacts)

  test('finds the connections that Cilium 1.13.9 denied there', () => {
    const { differences, unchanged } = comparePolicies(facts, settings('1.13.9', { policyCIDRMatchMode: ['nodes'] }))
    expect(unchanged).toBeGreaterThan(100)
    expect(differences.every(({ effect }) => effect === 'closes')).toBe(true)
    expect(
      [...new Set(differences.flatMap(({ connections }) => connections))]
        .filter((one) => one.endsWith(':8080/tcp'))
        .sort(),
    ).toMatchInlineSnapshot(`
      [
        "data/web -> data/web:8080/tcp",
        "data/web -> default/probe:8080/tcp",
        "data/web -> pay/web:8080/tcp",
        "edge/web -> data/web:8080/tcp",
        "edge/web -> default/probe:8080/tcp",
        "edge/web -> edge/web:8080/tcp",
        "ops/web -> default/probe:8080/tcp",
        "ops/web -> edge/web:8080/tcp",
        "ops/web -> ops/web:8080/tcp",
        "pay/web -> default/probe:8080/tcp",
        "pay/web -> pay/web:8080/tcp",
        "pay/web -> shop/web:8080/tcp",
        "shop/web -> default/probe:8080/tcp",
        "shop/web -> ops/web:8080/tcp",
        "shop/web -> shop/web:8080/tcp",
      ]
    `)
  })
})

test('the API at one server is corrected, and opens at the others', () => {
  const { differences } = corrected(shop(to([block('192.168.77.11/32')], { port: 6443 })), asDefault).comparison
  expect(differences).toMatchObject([{ effect: 'opens', reason: 'otherServers' }])
})

test.each([
  ['10.42.1.0/24', '10.42.1.1'],
  ['10.42.0.128/25', '10.42.0.129'],
  ['2001:cafe:42:1::/64', '2001:cafe:42:1::1'],
])("the pods' gateway in %s is %s", (range, gateway) => expect(gatewayOf(range)).toBe(gateway))

describe('the check before the commit', () => {
  function namesAfter(spec: object, edit?: object) {
    const { facts } = corrected(shop(spec), asDefault)
    facts.kube.cilium.config = {}
    if (edit) facts.kube.policies.splice(0, 1, ...shop(edit).kube.policies)
    return correctionsUpToDate(facts).flatMap(({ accept = [] }) => accept)
  }
  const [pods, lan] = [block('10.42.0.0/16'), block('192.168.77.0/24')]
  const own = { podSelector: { matchLabels: { app: 'web' } } }

  test.each<object>([
    from(pods),
    to([lan]),
    to([block('0.0.0.0/0')]),
    to([block('192.168.77.11/32')], { port: 6443 }),
    { ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 'htpp' }] }] },
    { ...to([own], { port: 'web' }), policyTypes: ['Ingress', 'Egress'] },
  ])('has nothing against the corrections of %j', (spec) => expect(namesAfter(spec)).toEqual([]))

  test('judges the corrections of a workload without pods', () => {
    const idle = (spec: object) => ({ ...spec, podSelector: { matchLabels: { app: 'job' } } })
    const twoWays = { ...to([{ podSelector: {} }], { port: 'web' }), policyTypes: ['Ingress', 'Egress'] }
    for (const spec of [from(pods), to([lan]), to([block('0.0.0.0/0')]), twoWays])
      expect(namesAfter(idle(spec))).toEqual([])
    expect(namesAfter(idle(from(pods)), idle(from(own)))).toContain('policy-opens:shop/p0-pods-in')
  })

  test('names a correction that isolates a pod although its policy is gone', () => {
    const { facts } = corrected(shop(from(pods)), asDefault)
    facts.kube.cilium.config = {}
    facts.kube.policies.shift()
    expect(correctionsUpToDate(facts).flatMap(({ accept = [] }) => accept)).toEqual([
      'policy-closes:shop/p0-pods-in',
      'policy-closes:shop/p0-nodes',
    ])
  })

  test('names a correction whose policy was tightened in the trial', () => {
    expect(namesAfter(from(pods), from(own))).toEqual(['policy-opens:shop/p0-pods-in', 'policy-opens:shop/p0-nodes'])
    expect(namesAfter(to([lan]), to([lan], { port: 6443 }))).toEqual(['policy-opens:shop/p0-nodes'])
    expect(namesAfter(from(pods), from(pods, lan))).toEqual([])
  })
})
