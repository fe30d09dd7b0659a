import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { targetsOf } from '../../../src/evidence/baseline/fresh-pods.ts'
import { chooseMatrix } from '../../../src/evidence/baseline/matrix.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { type Answering, type ChosenPair, portsToAsk } from '../../../src/traffic/probes/candidates.ts'
import { destinationText, locate } from '../../../src/traffic/probes/pairs.ts'
import { clusterFacts, type PodSpec } from '../../traffic/probes/cluster-facts.ts'

const web = { labels: { app: 'web' } }
const pods: (PodSpec & { labels?: Record<string, string> })[] = [
  ...['n1', 'n2', 'n3'].flatMap((node, index) => [
    { namespace: 'shop', name: `web-${index}`, node, ...web },
    { namespace: 'pay', name: `cli-${index}`, node, labels: { app: 'cli' } },
    { namespace: 'open', name: `any-${index}`, node, labels: { app: 'any' } },
  ]),
  { namespace: 'kube-system', name: 'dns', node: 'n1', labels: { 'k8s-app': 'kube-dns' }, ports: [] },
]

/** Three servers. shop accepts connections from pay only, and pay connects to shop only. */
function cluster(list = pods): Facts {
  const facts = clusterFacts(list)
  const kube = facts.kube
  const spec = (value: object) => policySpecSchema.parse(value)
  const peer = (name: string) => ({ namespaceSelector: { matchLabels: { name } } })
  kube.namespaces = ['shop', 'pay', 'open', 'kube-system'].map((name) => ({ name, labels: { name } }))
  kube.policies = [
    { namespace: 'shop', name: 'in', spec: spec({ podSelector: {}, ingress: [{ from: [peer('pay')] }] }) },
    {
      namespace: 'pay',
      name: 'out',
      spec: spec({ podSelector: {}, policyTypes: ['Egress'], egress: [{ to: [peer('shop')] }] }),
    },
  ]
  kube.nodes = ['n1', 'n2', 'n3'].map((name, index) => ({
    name,
    internalIp: `192.0.2.${index + 1}`,
    annotations: {},
  })) as never
  for (const node of Object.values(facts.nodes)) {
    Object.assign(node, { network: { links: [] }, unit: { role: 'server' }, k3s: { flags: {} } })
  }
  kube.cilium = { daemonSet: null } as never
  const service = (namespace: string, name: string, selector: Record<string, string>, port: object) => ({
    namespace,
    name,
    type: 'ClusterIP',
    clusterIp: '10.43.0.9',
    selector,
    ports: [{ protocol: 'TCP', nodePort: null, port: 80, targetPort: 8080, ...port }],
  })
  kube.services = [
    service('shop', 'web', { app: 'web' }, {}),
    service('shop', 'nobody', { app: 'nobody' }, {}),
    service('shop', 'headless', { app: 'web' }, {}),
    service('default', 'kubernetes', {}, { port: 443, targetPort: 6443 }),
    service('kube-system', 'kube-dns', { 'k8s-app': 'kube-dns' }, { protocol: 'UDP', port: 53, targetPort: 53 }),
  ]
  Object.assign(kube.services[2] ?? {}, { clusterIp: null })
  for (const [index, pod] of kube.pods.entries()) Object.assign(pod, { labels: list[index]?.labels ?? {} })
  return facts
}
const all = (facts: Facts): Answering => new Map(portsToAsk(facts).map((one) => [destinationText(one), { http: true }]))

describe('the matrix', () => {
  const facts = cluster()
  const matrix = chooseMatrix(facts, all(facts), ['203.0.113.5:443', 'example.org:443'])
  const of = (sort: string) => matrix.filter((one) => one.sort === sort)

  test('has all sorts of pairs, allowed and denied, with and without a selected end, about sixty in total', () => {
    expect(matrix.length).toBeLessThanOrEqual(70)
    expect(new Set(matrix.map(({ id }) => id)).size).toBe(matrix.length)
    for (const sort of ['same-node', 'cross-node', 'service', 'node', 'dns', 'api', 'external']) {
      expect(of(sort).length, sort).toBeGreaterThan(0)
    }
    for (const sort of ['same-node', 'cross-node', 'node']) {
      expect(new Set(of(sort).map(({ allowed }) => allowed)), sort).toEqual(new Set([true, false]))
    }
    for (const sort of ['same-node', 'cross-node']) {
      expect(new Set(of(sort).map((one) => `${one.fromSelected} ${one.toSelected}`)).size, sort).toBe(4)
    }
  })

  test('has every pod as the source of a pair that should connect', () => {
    const sources = new Set(matrix.filter(({ allowed }) => allowed !== false).map(({ from }) => from))
    for (const pod of pods) expect(sources).toContain(`${pod.namespace}/${pod.name}`)
  })

  test('gives each pair the verdict of the policies', () => {
    const between = matrix.filter(({ sort }) => sort === 'same-node' || sort === 'cross-node')
    for (const one of between) {
      const [from, to] = [one.from.split('/')[0], one.to.split('/')[0]]
      expect(one.allowed, one.id).toBe((to !== 'shop' || from === 'pay') && (from !== 'pay' || to === 'shop'))
      expect([one.fromSelected, one.toSelected], one.id).toEqual([from === 'pay', to === 'shop'])
    }
    for (const one of of('node').filter(({ to }) => to.startsWith('shop/'))) {
      expect(one.allowed, one.id).toBe(one.fromNode === one.toNode)
    }
    for (const one of [...of('dns'), ...of('api')]) expect(one.allowed, one.id).toBe(!one.from.startsWith('pay/'))
  })

  test('judges external addresses, and external names only if no policy selects the source', () => {
    for (const one of of('external')) {
      const closed = one.from.startsWith('pay/')
      const named = one.to === 'external:example.org'
      expect(one.allowed, one.id).toBe(closed ? (named ? null : false) : true)
    }
  })

  test('judges a Service by its pods, and leaves out Services without pods and pods that would ask themselves', () => {
    expect(new Set(of('service').map(({ to }) => to))).toEqual(new Set(['service:shop/web']))
    for (const one of of('service')) {
      expect(one.from.startsWith('shop/'), one.id).toBe(false)
      expect(one.allowed, one.id).toBe(one.from.startsWith('pay/'))
    }
  })

  test('asks DNS for itself, for chosen Services and for an external name', () => {
    expect(new Set(of('dns').map(({ to }) => to))).toEqual(
      new Set([
        'dns:kube-system/kube-dns',
        'dns:kube-system/kube-dns@example.org',
        'dns:kube-system/kube-dns@shop/web',
        'dns:kube-system/kube-dns@default/kubernetes',
      ]),
    )
    const asked = (to: string) =>
      [
        ...locate(
          of('dns').filter((one) => one.to === to),
          facts,
        ).values(),
      ].flat()[0]?.kind
    expect(asked('dns:kube-system/kube-dns')).toBe('dns:kube-dns.kube-system.svc.cluster.local')
    expect(asked('dns:kube-system/kube-dns@shop/web')).toBe('dns:web.shop.svc.cluster.local')
    expect(asked('dns:kube-system/kube-dns@example.org')).toBe('dns:example.org')
  })

  test('asks DNS for the same names when pairs are watched again', () => {
    const then = matrix.map((one) => ({ ...one, allowed: null, address: '', attempts: [] }))
    const again = chooseMatrix(facts, all(facts), [], then)
    expect(again.map(({ id, to }) => ({ id, to }))).toEqual(matrix.map(({ id, to }) => ({ id, to })))
    const dns = (list: readonly ChosenPair[]) => list.filter(({ sort }) => sort === 'dns').map(({ allowed }) => allowed)
    expect(dns(again)).toEqual(dns(matrix))
  })

  test('judges the Service of the API by the addresses of the servers', () => {
    const closed = cluster()
    const rule = { ports: [{ port: 6443 }], to: [{ ipBlock: { cidr: '192.0.2.0/24' } }] }
    closed.kube.policies.push({
      namespace: 'pay',
      name: 'api',
      spec: policySpecSchema.parse({ podSelector: {}, policyTypes: ['Egress'], egress: [rule] }),
    })
    const asked = chooseMatrix(closed, all(closed)).filter(({ sort }) => sort === 'api')
    expect(asked.every(({ allowed }) => allowed)).toBe(true)
    // With Cilium's defaults, an ipBlock does not match the API: docs/policies.md#ipblock
    closed.kube.cilium = { daemonSet: {}, config: null } as never
    for (const node of Object.values(closed.nodes)) {
      node.k3s.flags['disable-network-policy'] = { value: 'true', from: 'config' } as never
    }
    const under = chooseMatrix(closed, all(closed)).filter(({ sort }) => sort === 'api')
    for (const one of under) expect(one.allowed, one.id).toBe(!one.from.startsWith('pay/'))
  })

  test('sends HTTP only to ports that answered HTTP, and nothing to silent ports', () => {
    const answering = new Map(all(facts))
    answering.set('shop/web-0:8080', null)
    answering.set('shop/web-1:8080', { http: false })
    const chosen = chooseMatrix(facts, answering)
    expect(chosen.some(({ to }) => to === 'shop/web-0')).toBe(false)
    // A Service with a silent backend works only at times.
    expect(chosen.some(({ to }) => to === 'service:shop/web')).toBe(false)
    for (const one of chosen.filter(({ to }) => to === 'shop/web-1')) expect(one.kind, one.id).toBe('tcp')
    for (const one of chosen.filter(({ to }) => to === 'shop/web-2')) expect(one.kind, one.id).toBe('http')
  })

  test('tries host ports from every other node, and has no verdict for those of ServiceLB', () => {
    const with_ = cluster()
    const ports = (hostPort: number) => [{ name: null, port: 8080, protocol: 'TCP', hostPort }]
    Object.assign(with_.kube.pods.find(({ name }) => name === 'any-0') ?? {}, { containerPorts: ports(9100) })
    const lb = with_.kube.pods.find(({ name }) => name === 'any-1')
    Object.assign(lb ?? {}, { containerPorts: ports(80), labels: { 'svccontroller.k3s.cattle.io/svcname': 'web' } })
    const chosen = chooseMatrix(with_, all(with_)).filter(({ sort }) => sort === 'host-port')
    expect(chosen.filter(({ port }) => port === 9100).map(({ from, to }) => `${from}>${to}`)).toEqual(
      expect.arrayContaining(['node:n2>host-port:n1', 'node:n3>host-port:n1']),
    )
    for (const one of chosen) expect(one.allowed, one.id).toBe(one.port === 9100 ? true : null)
  })

  test('tries requests to hostNetwork pods, and from their nodes to the pods that a policy means to open', () => {
    const labels = { labels: { app: 'ingress' } }
    const front = (node: string) => ({
      namespace: 'edge',
      name: `front-${node}`,
      node,
      hostNetwork: true,
      ports: [80],
      ...labels,
    })
    const other = { namespace: 'edge', name: 'silent-n3', node: 'n3', hostNetwork: true, ports: [9], labels: {} }
    const facts = cluster([...pods, front('n1'), front('n2'), other])
    facts.kube.namespaces.push({ name: 'edge', labels: { name: 'edge' } })
    const from = [
      { namespaceSelector: { matchLabels: { name: 'edge' } }, podSelector: { matchLabels: { app: 'ingress' } } },
    ]
    facts.kube.policies.push({
      namespace: 'shop',
      name: 'front',
      spec: policySpecSchema.parse({ podSelector: {}, ingress: [{ from }] }),
    })
    const answering = new Map(all(facts)).set('edge/silent-n3:9', null)
    const chosen = chooseMatrix(facts, answering)
    const entries = chosen.filter(({ to, port }) => to.startsWith('host-port:') && port === 80)
    expect(new Set(entries.map(({ to }) => to))).toEqual(new Set(['host-port:n1', 'host-port:n2']))
    for (const one of entries) expect(one).toMatchObject({ kind: 'http', allowed: true })
    expect(chosen.some(({ port }) => port === 9)).toBe(false)
    const meant = chosen.filter((one) => ['node:n1', 'node:n2'].includes(one.from) && one.to.startsWith('shop/'))
    // The backend on the same node answers, the others do not.
    for (const node of ['n1', 'n2']) {
      const mine = meant.filter(({ fromNode }) => fromNode === node)
      expect(mine.filter((one) => one.toNode === node && one.allowed === true).length, node).toBeGreaterThan(0)
      expect(mine.filter((one) => one.toNode !== node && one.allowed === false).length, node).toBeGreaterThan(0)
    }
  })

  test('watches earlier pairs again, with the verdict of the policies now', () => {
    const facts = cluster()
    const before = chooseMatrix(facts, all(facts)).map((one) => ({ ...one, address: '10.0.0.1', attempts: [] }))
    facts.kube.policies = []
    const again = chooseMatrix(facts, all(facts), [], before)
    expect(again.map(({ id }) => id)).toEqual(before.map(({ id }) => id))
    expect(again.every(({ allowed, fromSelected, toSelected }) => allowed && !fromSelected && !toSelected)).toBe(true)
    expect(Object.keys(again[0] ?? {}).sort()).toEqual(
      Object.keys(before[0] ?? {})
        .filter((key) => key !== 'address' && key !== 'attempts')
        .sort(),
    )
  })

  test('does not depend on the order of pods and Services', async () => {
    await fc.assert(
      fc.property(fc.shuffledSubarray(pods, { minLength: pods.length }), (shuffled) => {
        const other = cluster(shuffled)
        other.kube.services.reverse()
        const here = cluster()
        const plain = (list: ReturnType<typeof chooseMatrix>) => list.map(({ id, allowed }) => `${id} ${allowed}`)
        expect(plain(chooseMatrix(other, all(other)))).toEqual(plain(chooseMatrix(here, all(here))))
      }),
      { numRuns: 20 },
    )
  })
})

test('exactly the earlier pairs are watched again, even if an end is gone', () => {
  const then = chooseMatrix(cluster(), all(cluster()))
  const again = [
    ...then.map((one) => ({ ...one, address: '10.42.0.9', attempts: [] })),
    // A pair with a missing end must show up, not be left out.
    { ...then[0], id: 'shop/gone>shop/web-0:8080', from: 'shop/gone', address: '10.42.0.9', attempts: [] },
  ] as Parameters<typeof chooseMatrix>[3]
  const opened = cluster()
  opened.kube.policies = []
  const now = chooseMatrix(opened, new Map([['shop/web-0:8080', null]]), [], again)
  expect(now.map(({ id }) => id)).toEqual(again?.map(({ id }) => id))
  const toOthers = now.filter(({ to }) => to.startsWith('shop/web-') && to !== 'shop/web-0')
  expect(then.some(({ id, allowed }) => allowed === false && toOthers.some((one) => one.id === id))).toBe(true)
  expect(toOthers.every(({ allowed }) => allowed)).toBe(true)
  expect(now.at(-1)).toMatchObject({ from: 'shop/gone', allowed: then[0]?.allowed })
})

test('a new pod connects where a policy lets it, and not where policies do not matter', () => {
  const facts = cluster()
  const like = (name: string) => {
    const pod = facts.kube.pods.find((one) => one.name === name)
    if (!pod) throw new Error(`no pod ${name}`)
    return { ...pod, name: 'new', ip: null }
  }
  const called = (name: string, flows = []) =>
    targetsOf(like(name), facts, flows).map(({ pod, port }) => [pod.name, port])
  expect(called('cli-0')).toEqual([['web-0', 8080]])
  const flow = {
    client: { name: 'pay/new' },
    server: { name: 'shop/web' },
    protocol: 'tcp',
    port: 9090,
    answered: true,
  }
  expect(called('cli-0', [flow])).toEqual([['web-0', 9090]])
  expect(called('any-0')).toEqual([])
})

describe('the matrix of a dual-stack cluster', () => {
  const facts = cluster()
  for (const [at, node] of facts.kube.nodes.entries())
    Object.assign(node, { internalIp6: `fd00:77::${at + 1}`, podCidr6: `fd00:42:0:${at}::/64` })
  for (const [at, pod] of facts.kube.pods.entries()) pod.ip6 = `fd00:42::${at + 1}`
  for (const at of [0, 4]) facts.kube.services[at].clusterIp6 = `fd00:43::${at + 1}`
  const matrix = chooseMatrix(facts, all(facts))
  const overIpv6 = (pairs: ChosenPair[]) => pairs.filter(({ ipv6 }) => ipv6)

  test('has the pairs of IPv4, and others to the second addresses of pods and Services', () => {
    expect(matrix.filter(({ ipv6 }) => !ipv6)).toEqual(chooseMatrix(cluster(), all(cluster())))
    const second = overIpv6(matrix)
    expect(new Set(second.map(({ sort }) => sort))).toEqual(
      new Set(['same-node', 'cross-node', 'service', 'node', 'dns']),
    )
    expect(new Set(second.map(({ allowed }) => allowed))).toEqual(new Set([true, false]))
    expect(new Set(matrix.map(({ id }) => id)).size).toBe(matrix.length)
    const targets = [...locate(second, facts).values()].flat()
    expect(targets.map(({ address }) => address.slice(0, 5))).toEqual(second.map(() => 'fd00:'))
  })

  test('leaves out servers that listen on IPv4 alone', () => {
    const answering = new Map(
      portsToAsk(facts).map((one) => [destinationText(one), one.ipv6 ? null : { http: true }] as const),
    )
    expect(new Set(overIpv6(chooseMatrix(facts, answering)).map(({ sort }) => sort))).toEqual(new Set(['dns']))
  })

  test('is the same when it is watched again', () => {
    const series = matrix.map((one) => ({ ...one, address: '', attempts: [], sourceSeen: null }))
    expect(chooseMatrix(facts, all(facts), [], series)).toEqual(matrix)
  })
})
