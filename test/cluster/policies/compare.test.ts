import { readFileSync } from 'node:fs'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { z } from 'zod'
import { namespace, pod, podFacts, policy } from '../../../src/access/kube/objects.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import type { Facts } from '../../../src/cluster/facts/facts.ts'
import { policiesSame } from '../../../src/cluster/policies/checks.ts'
import { comparePolicies } from '../../../src/cluster/policies/compare.ts'
import { correctionsOf } from '../../../src/cluster/policies/corrections.ts'
import { cilium, ciliumWith, kubeRouter } from '../../../src/cluster/policies/enforcers.ts'
import { nodePortsSame } from '../../../src/cluster/policies/node-ports.ts'
import { judgeOf } from '../../../src/cluster/policies/verdict.ts'
import { webhooksReachable } from '../../../src/cluster/preflight/pod-checks.ts'
import { withPodCidr } from '../../../src/inventory/move.ts'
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
const found = (facts: Facts, later = cilium) =>
  comparePolicies(facts, later).differences.map(({ effect, reason, connections }) => [effect, reason, connections])
const settings = (version: string, values: object) =>
  ciliumWith({ version, ...withPodCidr('10.52.0.0/16'), values: { ...values } })
const podName = { matchLabels: { 'statefulset.kubernetes.io/pod-name': 'web-1' } }
const toWeb = ['pay/client -> shop/web:8080/tcp', 'shop/web -> shop/web:8080/tcp']

describe('finds what a policy means under Cilium and not today', () => {
  test.each<[string, object[], unknown[]]>([
    [
      'a range of all pods',
      [from(block('10.42.0.0/16'))],
      [['closes', 'inRange', ['nodes -> shop/web:8080/tcp', ...toWeb]]],
    ],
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
    const nodes = shop(from(block('192.168.77.0/24')))
    expect(found(nodes)).toEqual([['closes', 'inRange', ['nodes -> shop/web:8080/tcp']]])
    expect(found(nodes, settings('1.18.0', { policyCIDRMatchMode: ['nodes'] }))).toEqual([])
    const all = shop(from(block('0.0.0.0/0')))
    const lost = (version: string, modes: string[]) =>
      found(all, settings(version, { policyCIDRMatchMode: modes })).flatMap((one) => one[2])
    expect(lost('1.19.5', ['nodes'])).not.toContain('nodes -> shop/web:8080/tcp')
    expect(lost('1.19.6', ['nodes'])).toContain('nodes -> shop/web:8080/tcp')
    const pods = shop(from(block('10.0.0.0/8')))
    expect(found(pods, settings('1.19.6', { policyCIDRMatchMode: ['pods'] }))).toHaveLength(1)
    expect(found(pods, settings('1.20.0', { policyCIDRMatchMode: ['pods', 'nodes'] }))).toEqual([])
  })

  test('egress to the API servers', () => {
    const facts = shop({
      policyTypes: ['Egress'],
      egress: [{ to: [block('192.168.77.11/32')], ports: [{ port: 6443 }] }],
    })
    expect(found(facts)).toEqual([['closes', 'inRange', ['shop/web -> the API servers:6443/tcp']]])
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

test('pre-flight warns, with the connections and what to do', () => {
  const [finding] = policiesSame(shop(from(block('10.42.0.0/16'))), someInventory)
  expect(finding).toMatchObject({ level: 'warns' })
  expect(finding?.detail).toMatch(/^shop\/p0: .* time out under Cilium: nodes .*, pay\/client -> shop\/web:8080\/tcp/)
  expect(finding?.fix).toMatch(/podSelector/)
  expect(policiesSame(shop(), someInventory)).toMatchObject([{ level: 'fine' }])
  const later = { podSelector: { matchLabels: { app: 'later' } }, ...from(block('10.42.0.0/16')) }
  expect(policiesSame(shop(later), someInventory)[0]?.detail).toContain('no pod is selected now by shop/p0')
})

test('blocks when only a range lets the API servers of other nodes reach a webhook', () => {
  const facts = shop(from(block('192.168.77.0/24')))
  facts.kube.services.push({
    namespace: 'shop',
    name: 'hook',
    type: 'ClusterIP',
    clusterIp: null,
    ports: [],
    selector: { app: 'web' },
  })
  facts.obstacles?.webhooks.push({
    kind: 'V',
    configuration: 'w',
    name: 'w.io',
    service: { namespace: 'shop', name: 'hook' },
    resources: ['x'],
  })
  expect(webhooksReachable(facts)).toMatchObject([{ level: 'blocks' }])
  facts.kube.policies = []
  expect(webhooksReachable(facts)).toMatchObject([{ level: 'fine' }])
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

/** The cluster with the corrections that can be applied before the move. */
function corrected(facts: Facts): Facts {
  const changed = structuredClone(facts)
  const { differences } = comparePolicies(facts, cilium)
  for (const { manifest, apply } of correctionsOf(facts, differences, cilium)) {
    if (apply === 'after') continue
    const { metadata, spec } = parse(manifest)
    const others = changed.kube.policies.filter(({ name }) => name !== metadata.name)
    changed.kube.policies = [...others, { ...metadata, spec: policySpecSchema.parse(spec) }]
  }
  return changed
}

describe('corrections', () => {
  test.each<[string, object]>([
    ['a range of all pods', from(block('10.42.0.0/16'))],
    ['a range of one workload', from(block('10.42.0.6/32'), block('10.42.1.6/32'))],
    [
      'an egress rule between pods of the policy',
      { policyTypes: ['Ingress', 'Egress'], egress: [{ to: [{ podSelector: {} }] }] },
    ],
    ['a port name that no pod has', { ingress: [{ from: [{ podSelector: {} }], ports: [{ port: 'htpp' }] }] }],
    ['an exception that another range allows', from(block('172.16.0.0/12', ['172.16.1.0/24']), block('172.16.0.0/20'))],
  ])('%s: afterwards both programs agree', (_what, spec) => {
    const facts = shop(spec)
    expect(found(facts)).not.toEqual([])
    // Nodes need a policy of Cilium's own kind.
    expect(found(corrected(facts)).flatMap((one) => one[2])).toEqual(
      found(facts)
        .flat(2)
        .filter((one) => one === 'nodes -> shop/web:8080/tcp'),
    )
  })

  test('for nodes and the API: a policy of a kind that only Cilium has', () => {
    const egress = { policyTypes: ['Egress'], egress: [{ to: [block('192.168.77.11/32')], ports: [{ port: 6443 }] }] }
    const facts = shop(egress)
    const [one, ...rest] = correctionsOf(facts, comparePolicies(facts, cilium).differences, cilium)
    expect(rest).toEqual([])
    expect(one).toMatchObject({ apply: 'after', name: 'p0-nodes', replaces: null })
    expect(parse(one?.manifest ?? '')).toMatchObject({
      kind: 'CiliumNetworkPolicy',
      spec: {
        endpointSelector: { matchLabels: { app: 'web' } },
        egress: [{ toEntities: ['kube-apiserver'], toPorts: [{ ports: [{ port: '6443', protocol: 'TCP' }] }] }],
      },
    })
  })

  const peer = fc.constantFrom<object>(
    ...['10.42.0.0/16', '10.42.0.3/32', '172.16.0.0/20', '203.0.113.0/24'].map((cidr) => block(cidr)),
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

  test('never change what kube-router does today', () => {
    fc.assert(
      fc.property(fc.array(spec, { minLength: 1, maxLength: 2 }), (specs) => {
        const facts = shop(...specs)
        const [before, after] = [judgeOf(facts.kube, kubeRouter), judgeOf(corrected(facts).kube, kubeRouter)]
        const pods = facts.kube.pods.map((one) => ({ kind: 'pod', pod: one }) as const)
        for (const one of pods)
          for (const other of pods) {
            if (one === other) continue
            const flow = { from: one, to: other, port: 8080, protocol: 'TCP' } as const
            expect(after.verdict(flow).allowed).toBe(before.verdict(flow).allowed)
          }
      }),
    )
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
    expect([...new Set(differences.flatMap(({ connections }) => connections))].sort()).toMatchInlineSnapshot(`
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
