import { readFileSync } from 'node:fs'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { z } from 'zod'
import { namespace, pod, podFacts, policy } from '../../../src/access/kube/objects.ts'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { comparePolicies } from '../../../src/cluster/policies/compare.ts'
import { comparedWith } from '../../../src/cluster/policies/differences.ts'
import { endsOf, flowText, portFinder } from '../../../src/cluster/policies/ends.ts'
import { ciliumOn, type Enforcer, kubeRouter } from '../../../src/cluster/policies/enforcers.ts'
import { triedExceptions } from '../../../src/cluster/policies/exceptions.ts'
import { gatewayOf } from '../../../src/cluster/policies/node-addresses.ts'
import { nodePortsSame } from '../../../src/cluster/policies/node-ports.ts'
import { evaluatorOf } from '../../../src/cluster/policies/verdict.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { allModes, plainCilium as cilium, nodesOnly, noMode } from '../../support/ciliums.ts'
import { runningOn } from '../../support/on-network.ts'
import { someFacts } from '../../support/some-facts.ts'
import { anySpec, block, blockersOf, from, type Pod, shop, to } from './shop.ts'

/** Without the ports that nothing names: they have a test of their own. */
const found = (facts: Facts, later = cilium) =>
  comparePolicies(facts, later).differences.map(({ effect, reason, connections }) => [
    effect,
    reason,
    connections.filter((one) => !one.endsWith(':other ports')),
  ])
const fromNodes = ['closes', 'fromNodes', ['nodes -> shop/web:8080/tcp']]
const settings = (version: string, values: object) =>
  ciliumOn(someFacts(), { version, ...withPodCidr('10.52.0.0/16'), values: { ...values } })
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
    expect(found(pods, settings('1.20.0', { policyCIDRMatchMode: ['pods', 'nodes'] }))).toEqual([
      ['closes', 'inRange', toWeb],
    ])
    expect(found(pods, settings('1.20.1', { policyCIDRMatchMode: ['pods', 'nodes'] }))).toEqual([])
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
  const told = (facts: Facts, settings = nodesOnly) => policiesSame(facts, settings)

  test.each<[string, object]>([
    ['all pods', from(block('10.42.0.0/16'))],
    ['one pod', from(block('10.42.0.6/32'))],
    ['one agent', to([block('192.168.77.14/32')], { port: 53 })],
    ['the API at one server', to([block('192.168.77.11/32')], { port: 6443 })],
    ['everything', to([block('0.0.0.0/0')])],
  ])('passes a range of %s only where Cilium matches it', (_what, spec) => {
    expect(told(shop(spec), allModes)).toMatchObject([{ level: 'fine' }])
    expect(new Set(blockersOf(shop(spec), noMode))).toEqual(new Set(['policy-closes:shop/p0']))
  })

  test("blames only the end that differs, and not a client's policy that keeps its meaning", () => {
    const facts = shop(from(block('10.42.0.6/32')), { ...to([{ namespaceSelector: {} }]), podSelector: {} })
    Object.assign(facts.kube.policies[1] ?? {}, { namespace: 'pay' })
    expect(blockersOf(facts, nodesOnly)).toEqual(['policy-closes:shop/p0'])
  })

  test("says that DNS is cut off only of the cluster's DNS, and otherwise names the server", () => {
    const facts = shop({ ingress: [{ from: [block('10.42.0.6/32')], ports: [{ port: 53, protocol: 'UDP' }] }] })
    expect(told(facts)[0]?.detail).toMatch(/^shop\/p0: .*pay\/client -> shop\/web:53\/udp$/)
    const dns = { ...(facts.kube.pods[0] as Pod), namespace: 'kube-system', labels: { 'k8s-app': 'kube-dns' } }
    const asking = shop(to([block('10.42.0.53/32')], { port: 53, protocol: 'UDP' }))
    asking.kube.pods.push({ ...dns, name: 'coredns-abc-1', owner: 'ReplicaSet/coredns-abc', ip: '10.42.0.53' })
    asking.kube.services = [{ namespace: 'kube-system', name: 'kube-dns', selector: dns.labels, ports: [] }]
    expect(told(asking)[0]?.detail).toMatch(/^shop\/p0 cuts off DNS: .*shop\/web -> kube-system\/coredns/)
  })

  test.each<[string, object, string, RegExp]>([
    ['one pod by its address', from(block('10.42.0.6/32')), 'policy-closes:shop/p0', /podSelector/],
    ['all pods by their range', from(block('10.42.0.0/16')), 'policy-closes:shop/p0', /policies -o/],
    ['one node as a sender', from(block('10.42.0.0/32')), 'policy-closes:shop/p0', /policies -o/],
    ['a label that Cilium ignores', { podSelector: podName }, 'policy-opens:shop/p0', /label of their own/],
  ])('blocks %s, with one remedy', (_what, spec, name, fix) => {
    expect(told(shop(spec))).toMatchObject([{ level: 'blocks', accept: [name], fix: expect.stringMatching(fix) }])
  })

  const later = { podSelector: { matchLabels: { app: 'later' } } }
  const scaledDown = { matchLabels: { 'statefulset.kubernetes.io/pod-name': 'db-0' } }
  const anyOf = { matchExpressions: [{ key: 'app', operator: 'In', values: ['later'] }] }
  test.each<[string, object, string]>([
    ['one node', { ...from(block('10.42.2.0/32')), ...later }, 'policy-closes:shop/p0'],
    ['some pods', { ...from(block('10.42.0.0/24')), podSelector: anyOf }, 'policy-closes:shop/p0'],
    ['a label that Cilium ignores', { podSelector: scaledDown }, 'policy-opens:shop/p0'],
  ])('blocks a policy for %s also while it selects no pod', (_what, spec, name) => {
    expect(told(shop(spec))).toMatchObject([{ level: 'blocks', accept: [name] }])
  })

  test('names the edit for a policy without pods', () => {
    const findings = told(shop({ ...from(block('10.42.0.0/16')), ...later }))
    expect(findings).toMatchObject([{ level: 'blocks', fix: expect.stringContaining('migrate policies -o') }])
  })

  test('passes it once the advice is followed', () => {
    const clients = { podSelector: {}, namespaceSelector: {} }
    const findings = told(shop({ ...from(block('10.42.0.0/24'), clients), ...later }))
    expect(findings.filter(({ level }) => level === 'blocks')).toEqual([])
  })

  test('passes a policy without pods whose range Cilium matches, or whose range has no pod', () => {
    const waiting = (cidr: string) => shop({ podSelector: { matchLabels: { app: 'later' } }, ...from(block(cidr)) })
    expect(told(waiting('10.42.0.0/16'), allModes)).toMatchObject([{ level: 'fine' }])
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

describe('the comparison', () => {
  /** Judges every peer of every selected pod, and skips none as surely alike. */
  function plainComparison(facts: Facts, cilium: Enforcer) {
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
    const texts = differing.map((flow) =>
      flowText(flow, flow.to.kind === 'node' && flow.port === 6443 ? 'the API servers' : undefined),
    )
    return { unchanged: distinct.length - differing.length, connections: new Set(texts) }
  }

  test('finds and counts what judging every pair does', async () => {
    await fc.assert(
      fc.property(
        fc.array(anySpec, { minLength: 1, maxLength: 3 }),
        fc.constantFrom(allModes, nodesOnly, noMode),
        (specs, settings) => {
          const facts = shop(...specs)
          const cilium = ciliumOn(facts, settings)
          const { unchanged, differences } = comparePolicies(facts, cilium)
          const connections = new Set(differences.flatMap((one) => one.connections))
          expect({ unchanged, connections }).toEqual(plainComparison(facts, cilium))
        },
      ),
    )
  })

  test('is made once for facts that say the same, and again when a policy changes', () => {
    const facts = shop(from(block('10.42.0.0/16')))
    const comparison = comparedWith(facts, allModes)
    const later = { ...structuredClone(facts), readAt: 'later' }
    expect(comparedWith(later, allModes)).toBe(comparison)
    expect(comparedWith(later, nodesOnly).differences).toMatchObject([{ reason: 'inRange' }])
    later.kube.policies = shop(from(block('10.42.0.0/32'))).kube.policies
    expect(comparedWith(later, allModes).differences).toMatchObject([{ reason: 'sender' }])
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

test.each([
  ['10.42.1.0/24', '10.42.1.1'],
  ['10.42.0.128/25', '10.42.0.129'],
  ['2001:cafe:42:1::/64', '2001:cafe:42:1::1'],
])("the pods' gateway in %s is %s", (range, gateway) => expect(gatewayOf(range)).toBe(gateway))
