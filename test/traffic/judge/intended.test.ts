import { describe, expect, test } from 'vitest'
import { ciliumPolicy, ciliumRulesOf } from '../../../src/access/kube/cilium-policy.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { comparePeriods } from '../../../src/evidence/baseline/compare-periods.ts'
import { verification } from '../../../src/evidence/diagnosis/verification.ts'
import { inventorySchema } from '../../../src/inventory/schema.ts'
import { recordedCells } from '../../../src/report/matrix-cells.ts'
import { chooseTrafficPaths } from '../../../src/traffic/probes/traffic-paths.ts'
import { someInventory } from '../../support/some-facts.ts'
import { addPod, defaultK3s, withPaths } from '../probes/some-paths.ts'
import { lostIn } from './kept.ts'

const address = '192.168.77.11'
const pair = { from: 'shop/web-s1', to: 'service:blog/blog', port: 80, address: '10.43.0.5' }
const fromNode = { from: 'node:s1', fromNode: 's1', address }
const nodePort = { what: 'NodePort of blog/blog', address, port: 30001 }
const toNodePort = { ...fromNode, ...nodePort, kind: 'node-port', to: 'node-port:s1' }
const outcomeOf = (works) => ({ outcome: works ? 'ok' : 'timeout' })
const way = (path) => (works) => ({ ways: [{ ...path, ...outcomeOf(works) }] })

/** Each kind of path to one application, by its name. */
const paths = {
  'shop/web-s1 -> blog/blog:80/tcp': (works) => ({ reachability: [{ ...pair, ...outcomeOf(works) }] }),
  'outside -> blog/blog:30001/tcp': (works) => ({ entrances: [{ ...nodePort, outcome: works ? 'open' : 'timeout' }] }),
  'nodes -> blog/blog:30001/tcp': way(toNodePort),
  'nodes -> blog/site:80/tcp': way({
    ...fromNode,
    kind: 'ingress',
    to: 'ingress:blog/site@*/',
    what: 'site',
    port: 80,
    service: 'blog/blog',
  }),
  'api-server -> blog/blog:80/tcp': way({ ...pair, kind: 'webhook', from: 'api-server', fromNode: null, what: 'hook' }),
  'nodes -> blog/blog:30001/udp': (works) => ({
    datagrams: [
      { ...toNodePort, id: 'udp', receivers: [], sentBytes: [32, 4000], arrivedBytes: works ? [32, 4000] : [] },
    ],
  }),
}

function cluster(tried, ...changes) {
  const facts = { ...defaultK3s(), reachability: [], ways: [], ...tried }
  facts.kube.cilium.config = {}
  addPod(facts, 'blog', 'blog-0', 'a1', { labels: { app: 'blog' } })
  const ports = ['TCP', 'UDP'].map((protocol) => ({ protocol, port: 80, nodePort: 30001, targetPort: 8080 }))
  facts.kube.services.push({
    namespace: 'blog',
    name: 'blog',
    type: 'NodePort',
    clusterIp: pair.address,
    selector: { app: 'blog' },
    ports,
  })
  for (const change of changes) change(facts)
  return facts
}
const policy =
  (ingress) =>
  ({ kube }) =>
    kube.policies.push({ namespace: 'blog', name: 'own', spec: policySpecSchema.parse({ ingress }) })
const rule =
  (spec, namespace = 'blog') =>
  ({ kube }) => {
    kube.cilium.rules = ciliumRulesOf(
      ciliumPolicy.parse({ metadata: { namespace, name: 'own' }, spec: { endpointSelector: {}, ...spec } }),
    )
  }
const closing = { ingress: [{}] }
const labelled = (matchLabels) => ({ ...closing, endpointSelector: { matchLabels } })
const scaledToZero = ({ kube }) => kube.pods.pop()
const verify = (before, now) => verification(someInventory, before, now)

describe.each(Object.entries(paths))('the loss of %s', (name, tried) => {
  test.each([
    ['its application was scaled to 0', [], [scaledToZero], 'scaled to 0'],
    ['a new NetworkPolicy', [], [policy([])], 'blog/own'],
    ['a tighter one', [policy([{}])], [policy([{ ports: [{ port: 1 }] }])], 'blog/own'],
    ['a new CiliumNetworkPolicy', [], [rule(closing)], 'blog/own'],
    ['a tighter one of those', [rule({ ingress: [{ fromEntities: ['all'] }] })], [rule(closing)], 'blog/own'],
    ['a clusterwide one', [], [rule(labelled({ 'k8s:io.kubernetes.pod.namespace': 'blog' }), null)], ': own'],
    ['one that denies', [policy([{}])], [policy([{}]), rule({ ingressDeny: [{ fromEntities: ['all'] }] })], 'blog/own'],
    ['its name was accepted', [], [(facts) => Object.assign(facts, { accepted: [name] })], 'You accepted this loss'],
  ])('only warns after: %s', (_what, was, is, why) => {
    const [before, now] = [cluster(tried(true), ...was), cluster(tried(false), ...is)]
    expect(verify(before, now).filter(({ level }) => level !== 'fine')).toMatchObject([
      { level: 'warns', detail: expect.stringMatching(`${name}.*${why}`) },
    ])
    expect(lostIn(before, now)).toEqual([])
  })

  test.each([
    ['nothing', [], []],
    ['a new NetworkPolicy that allows it', [], [policy([{}])]],
    ['a CiliumNetworkPolicy that was there', [rule(closing)], [rule(closing)]],
    ['a new one for other pods', [], [rule(labelled({ app: 'other' }))]],
    ['a new one for the other direction', [], [rule({ egress: [{}] })]],
    ['a new one that can only allow more', [policy([{}])], [policy([{}]), rule(closing)]],
    ['another name was accepted', [], [(facts) => Object.assign(facts, { accepted: ['* -> blog/blog:81/tcp'] })]],
  ])('blocks, and gives its name, after: %s', (_what, was, is) => {
    const [before, now] = [cluster(tried(true), ...was), cluster(tried(false), ...is)]
    expect(verify(before, now).filter(isBlocking)).toMatchObject([{ fix: expect.stringContaining(`"${name}"`) }])
    expect(new Set(lostIn(before, now).map((one) => one.name))).toEqual(new Set([name]))
    expect(inventorySchema.shape.flows.safeParse({ accept: [name] }).success).toBe(true)
  })
})

test('a pod that is not ready was not scaled to 0', () => {
  const tried = way(toNodePort)
  const now = cluster(tried(false), ({ kube }) => Object.assign(kube.pods.at(-1), { ready: false }))
  expect(lostIn(cluster(tried(true)), now)).toHaveLength(1)
})

test('no policy explains that only large datagrams are lost', () => {
  const tried = paths['nodes -> blog/blog:30001/udp']
  const now = cluster(tried(true), rule(closing), ({ datagrams }) => datagrams[0].arrivedBytes.pop())
  expect(lostIn(cluster(tried(true)), now)).toHaveLength(1)
})

test('a forbidden datagram that slips through is no loss of the others, once that fault is accepted', () => {
  const receivers = [{ pod: 'blog/blog-0', node: 'a1', port: 9 }]
  const path = {
    id: 'udp',
    kind: 'pod-to-pod',
    from: pair.from,
    fromNode: 's1',
    to: 'blog/blog-0',
    what: 'blog',
    port: 9,
  }
  const tried = (arrivedBytes) => ({ datagrams: [{ ...path, receivers, sentBytes: [32, 4000], arrivedBytes }] })
  const lost = (accepted, ...changes) =>
    lostIn(cluster(tried([32, 4000])), cluster({ ...tried([32]), accepted }, ...changes)).length
  const accepted = ['policy-skipped-once']
  expect([lost(accepted, policy([])), lost([], policy([])), lost(accepted)]).toEqual([0, 1, 1])
})

test.each([
  [[], 'worse', ''],
  [['* -> blog/blog:8080/tcp'], 'none', 'You accepted this loss'],
])("a baseline and the report go by the flow's name too: %j", (accepted, change, note) => {
  const [before, now] = [true, false].map((works) => {
    const attempts = Array.from({ length: 30 }, (_, at) => [at * 1000, 1, outcomeOf(works).outcome])
    const facts = cluster({ reachability: [{ ...pair, ...outcomeOf(works) }], accepted })
    const series = [{ ...pair, id: 'pair', sort: 'service', allowed: true, attempts }]
    return { facts, series, fromMs: 0, untilMs: 30_000, rejects: [], notMeasured: [] }
  })
  expect(comparePeriods(before, now).verdicts.worse > 0).toBe(change === 'worse')
  expect(recordedCells(before.facts, now.facts)).toMatchObject([{ change, note }])
})

test("what a new application can't reach is not said to have worked", () => {
  const now = defaultK3s()
  addPod(now, 'added', 'vpn', 's1')
  const found = verify(
    withPaths(defaultK3s()),
    withPaths(now, ({ from }) => from === 'added/vpn'),
  )
  const about = found.filter(({ detail }) => detail.includes('added/vpn'))
  expect(about).not.toEqual([])
  for (const finding of about)
    expect(finding).toMatchObject({ atWorst: 'warns', detail: expect.stringContaining('not seen to work before') })
})

test('every recorded path is tried again, after a node and pods were added', () => {
  const [before, now] = [defaultK3s(), defaultK3s()]
  delete before.nodes.a1
  before.kube.nodes = before.kube.nodes.filter(({ name }) => name !== 'a1')
  addPod(now, 'added', 'first', 's1')
  const { ways } = withPaths(before)
  const ends = (list) => list.map(({ from, to, port }) => `${from} ${to} ${port}`)
  expect(ends(chooseTrafficPaths(now))).not.toEqual(expect.arrayContaining(ends(ways)))
  expect(ends(chooseTrafficPaths(now, ways))).toEqual(expect.arrayContaining(ends(ways)))
})
