import { readFileSync } from 'node:fs'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { z } from 'zod'
import { namespace, pod, podFacts, policy } from '../../../src/access/kube/objects.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { type End, type Flow, policyVerdict } from '../../../src/cluster/policies/verdict.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { plainCilium as cilium } from '../../support/ciliums.ts'

type Kube = Pick<Facts['kube'], 'policies' | 'namespaces' | 'pods'>

describe('on a recorded cluster', () => {
  const text = (name: string) =>
    readFileSync(new URL(`../../fixtures/k3s-1.21.3/A-running/${name}`, import.meta.url), 'utf8')
  const items = <S extends z.ZodType>(name: string, schema: S) =>
    z.object({ items: z.array(schema) }).parse(parse(text(`kube/${name}.yaml`))).items
  const kube: Kube = {
    policies: items('netpol', policy).map(({ metadata, spec }) => ({ ...metadata, spec })),
    namespaces: items('ns', namespace).map(({ metadata: { name, labels } }) => ({ name, labels })),
    pods: items('pods', pod).map(podFacts),
  }
  // `data/cli-896c755b-ts7sf(k2) -> data/web-7b8c9b7f6d-flsrj(k3) 8080 ok 1.0`
  const lines = text('tcp-matrix.txt').trim().split('\n')

  const find = (name: string): End => {
    const found = kube.pods.find((one) => `${one.namespace}/${one.name}` === name)
    if (!found) throw new Error(`no pod ${name}`)
    return { kind: 'pod', pod: found }
  }
  const parsed = lines.map((line) => {
    const [, from = '', to = '', port, outcome] = /^(\S+)\(\w+\) -> (\S+)\(\w+\) (\d+) (\w+)/.exec(line) ?? []
    return { line, flow: { from: find(from), to: find(to), port: Number(port), protocol: 'TCP' as const }, outcome }
  })

  test('predicts all 612 tried connections from its 60 policies', () => {
    const wrong = parsed.filter(({ flow, outcome }) => policyVerdict(kube, flow).allowed !== (outcome === 'ok'))
    expect(wrong.map(({ line }) => line)).toEqual([])
    expect(parsed).toHaveLength(612)
    expect(parsed.filter(({ outcome }) => outcome === 'ok').length).toBeGreaterThan(200)
  })

  test('20 of them work only because kube-router applies policies in both directions', () => {
    const strict = {
      ...kube,
      // Each policy as two, one for each direction.
      policies: kube.policies.flatMap((one) => {
        const types = one.spec.policyTypes ?? ['Ingress']
        return types.map((type) => ({ ...one, spec: { ...one.spec, policyTypes: [type] } }))
      }),
    }
    const wrong = parsed.filter(({ flow, outcome }) => policyVerdict(strict, flow).allowed !== (outcome === 'ok'))
    expect(wrong).toHaveLength(20)
    expect(wrong.every(({ line }) => /^(\w+)\/web-.* -> \1\/web-.* ok /.test(line))).toBe(true)
  })
})

const podOf = (namespace: string, app: string, node = 'n1', over: object = {}) => ({
  namespace,
  name: app,
  uid: `${namespace}/${app}`,
  node,
  phase: 'Running',
  ip: '10.42.0.7',
  hostNetwork: false,
  ready: true,
  owner: null,
  labels: { app },
  ports: [8080],
  hostPorts: [],
  containerPorts: [
    { name: 'web', port: 8080, protocol: 'TCP', hostPort: null },
    { name: 'dns', port: 53, protocol: 'UDP', hostPort: null },
  ],
  waiting: null,
  restarts: 0,
  startedMs: null,
  ...over,
})
const kubeWith = (...specs: object[]) => ({
  policies: specs.map((spec, index) => ({ namespace: 'shop', name: `p${index}`, spec: policySpecSchema.parse(spec) })),
  namespaces: [
    { name: 'shop', labels: { team: 'a' } },
    { name: 'pay', labels: { team: 'b' } },
    { name: 'constructor', labels: {} },
  ],
  pods: [],
})
const web: End = { kind: 'pod', pod: podOf('shop', 'web') }
const cli: End = { kind: 'pod', pod: podOf('shop', 'cli') }
const payCli: End = { kind: 'pod', pod: podOf('pay', 'cli') }
const hostPod: End = { kind: 'pod', pod: podOf('pay', 'cli', 'n2', { hostNetwork: true, ip: '192.0.2.2' }) }
const address = (text: string): End => ({ kind: 'address', address: text })
const nodeEnd = (name: string, ...addresses: string[]): End => ({ kind: 'node', name, addresses })
const flow = (from: End, to: End, port = 8080, protocol: Flow['protocol'] = 'TCP'): Flow => ({
  from,
  to,
  port,
  protocol,
})
const ingress = (...rules: object[]) => ({ podSelector: { matchLabels: { app: 'web' } }, ingress: rules })
const app = (name: string) => ({ podSelector: { matchLabels: { app: name } } })
const team = (name: string) => ({ namespaceSelector: { matchLabels: { team: name } } })

test.each<[string, object[], Flow, boolean | null]>([
  ['no policy at all', [], flow(cli, web), true],
  ['a policy for another pod', [{ podSelector: { matchLabels: { app: 'x' } } }], flow(cli, web), true],
  ['a policy in another namespace', [{ podSelector: {} }], flow(cli, payCli), true],
  ['a policy without rules', [ingress()], flow(cli, web), false],
  ['an empty rule allows everything', [ingress({})], flow(cli, web), true],
  ['an empty list of peers allows everyone', [ingress({ from: [] })], flow(address('8.8.8.8'), web), true],
  ['one of two policies allows it', [ingress(), ingress({ from: [app('cli')] })], flow(cli, web), true],
  ['a podSelector alone: only the own namespace', [ingress({ from: [app('cli')] })], flow(payCli, web), false],
  ['an empty podSelector: all of the own namespace', [ingress({ from: [{ podSelector: {} }] })], flow(cli, web), true],
  [
    'an empty podSelector: no pod of another namespace',
    [ingress({ from: [{ podSelector: {} }] })],
    flow(payCli, web),
    false,
  ],
  ['a namespaceSelector alone: all pods there', [ingress({ from: [team('b')] })], flow(payCli, web), true],
  ['an empty namespaceSelector: all pods', [ingress({ from: [{ namespaceSelector: {} }] })], flow(payCli, web), true],
  [
    'an empty namespaceSelector: no address outside the cluster',
    [ingress({ from: [{ namespaceSelector: {} }] })],
    flow(address('8.8.8.8'), web),
    false,
  ],
  [
    'both selectors in one peer: both must match',
    [ingress({ from: [{ ...team('b'), ...app('x') }] })],
    flow(payCli, web),
    false,
  ],
  [
    'both selectors in one peer, and both match',
    [ingress({ from: [{ ...team('b'), ...app('cli') }] })],
    flow(payCli, web),
    true,
  ],
  ['two peers: one is enough', [ingress({ from: [team('b'), app('x')] })], flow(payCli, web), true],
  ['a port that is listed', [ingress({ ports: [{ port: 8080 }] })], flow(cli, web), true],
  ['a port that is not', [ingress({ ports: [{ port: 81 }] })], flow(cli, web), false],
  ['another protocol', [ingress({ ports: [{ port: 8080, protocol: 'UDP' }] })], flow(cli, web), false],
  ['a protocol without a port: all its ports', [ingress({ ports: [{ protocol: 'TCP' }] })], flow(cli, web), true],
  ['no protocol means TCP', [ingress({ ports: [{ port: 53 }] })], flow(cli, web, 53, 'UDP'), false],
  ['inside a port range', [ingress({ ports: [{ port: 8000, endPort: 8080 }] })], flow(cli, web), true],
  ['outside a port range', [ingress({ ports: [{ port: 8000, endPort: 8079 }] })], flow(cli, web), false],
  ['a named port of the destination', [ingress({ ports: [{ port: 'web' }] })], flow(cli, web), true],
  ['a named port, another number', [ingress({ ports: [{ port: 'web' }] })], flow(cli, web, 81), false],
  ['a named port, another protocol', [ingress({ ports: [{ port: 'dns' }] })], flow(cli, web, 53), false],
  ['a named UDP port', [ingress({ ports: [{ port: 'dns', protocol: 'UDP' }] })], flow(cli, web, 53, 'UDP'), true],
  [
    'an ipBlock',
    [ingress({ from: [{ ipBlock: { cidr: '203.0.113.0/24' } }] })],
    flow(address('203.0.113.9'), web),
    true,
  ],
  [
    'an exception of the ipBlock',
    [ingress({ from: [{ ipBlock: { cidr: '203.0.113.0/24', except: ['203.0.113.8/29'] } }] })],
    flow(address('203.0.113.9'), web),
    false,
  ],
  [
    'an exception of one ipBlock, which kube-router also applies to a wider one',
    [
      ingress({
        from: [
          { ipBlock: { cidr: '203.0.113.0/24', except: ['203.0.113.8/29'] } },
          { ipBlock: { cidr: '203.0.0.0/16' } },
        ],
      }),
    ],
    flow(address('203.0.113.9'), web),
    false,
  ],
  [
    'an IPv6 ipBlock does not match IPv4',
    [ingress({ from: [{ ipBlock: { cidr: '::/0' } }] })],
    flow(address('8.8.8.8'), web),
    false,
  ],
  ['an IPv6 ipBlock', [ingress({ from: [{ ipBlock: { cidr: 'fd00::/8' } }] })], flow(address('fd00::7'), web), true],
  ["the pod's own node is always allowed", [ingress()], flow(nodeEnd('n1', '192.0.2.1'), web), true],
  [
    'another node has no labels',
    [ingress({ from: [{ namespaceSelector: {} }] })],
    flow(nodeEnd('n2', '192.0.2.2'), web),
    false,
  ],
  [
    'another node by its address',
    [ingress({ from: [{ ipBlock: { cidr: '192.0.2.0/24' } }] })],
    flow(nodeEnd('n2', '192.0.2.2'), web),
    true,
  ],
  [
    'another node, and only one of its addresses is in the ipBlock: unknown',
    [ingress({ from: [{ ipBlock: { cidr: '192.0.2.0/24' } }] })],
    flow(nodeEnd('n2', '192.0.2.2', '10.42.1.0'), web),
    null,
  ],
  ['a pod on the host network has no labels', [ingress({ from: [team('b')] })], flow(hostPod, web), false],
  ['no policy selects a pod on the host network', [{ podSelector: {} }], flow(cli, hostPod), true],
  ['an egress rule for the peer', [{ podSelector: {}, egress: [{ to: [team('b')] }] }], flow(web, payCli), true],
  ['an egress rule for another peer', [{ podSelector: {}, egress: [{ to: [team('b')] }] }], flow(web, cli), false],
  ['no egress rules: egress is open', [{ podSelector: {} }], flow(web, payCli), true],
  [
    'policyTypes without Egress: egress rules are ignored',
    [{ podSelector: {}, policyTypes: ['Ingress'], egress: [{ to: [app('x')] }] }],
    flow(web, payCli),
    true,
  ],
  ['a policy for Egress leaves ingress open', [{ podSelector: {}, policyTypes: ['Egress'] }], flow(payCli, web), true],
  [
    'egress is denied, ingress is allowed',
    [{ podSelector: {}, policyTypes: ['Egress'] }, ingress({})],
    flow(cli, web),
    false,
  ],
  [
    'egress to a named port of the peer',
    [{ podSelector: {}, policyTypes: ['Egress'], egress: [{ ports: [{ port: 'web' }] }] }],
    flow(web, payCli),
    true,
  ],
  [
    'a named port does not match an address',
    [{ podSelector: {}, policyTypes: ['Egress'], egress: [{ ports: [{ port: 'web' }] }] }],
    flow(web, address('8.8.8.8')),
    false,
  ],
])('%s', (_what, specs, asked, allowed) => {
  expect(policyVerdict(kubeWith(...specs), asked).allowed).toBe(allowed)
})

test.each([
  ['In', ['web'], true],
  ['In', ['x'], false],
  ['NotIn', ['web'], false],
  ['NotIn', ['x'], true],
  ['Exists', [], true],
  ['DoesNotExist', [], false],
  ['Gt', ['0'], false],
])('the expression app %s %s selects: %s', (operator, values, selected) => {
  const kube = kubeWith({ podSelector: { matchExpressions: [{ key: 'app', operator, values }] } })
  expect(policyVerdict(kube, flow(cli, web)).toSelected).toBe(selected)
})

test('a label named like a property of every object does not exist', () => {
  const kube = kubeWith({ podSelector: { matchExpressions: [{ key: 'constructor', operator: 'Exists' }] } })
  expect(policyVerdict(kube, flow(cli, web)).toSelected).toBe(false)
})

test('an ipBlock matches pods and nodes for kube-router, but not for Cilium', () => {
  const kube = kubeWith(ingress({ from: [{ ipBlock: { cidr: '0.0.0.0/0' } }] }))
  for (const from of [cli, nodeEnd('n2', '192.0.2.2')]) {
    expect(policyVerdict(kube, flow(from, web)).allowed).toBe(true)
    expect(policyVerdict(kube, flow(from, web), cilium).allowed).toBe(false)
  }
  expect(policyVerdict(kube, flow(address('8.8.8.8'), web), cilium).allowed).toBe(true)
})

describe('for any policies', () => {
  const peer = fc.oneof(
    fc.constantFrom('cli', 'web', 'x').map(app),
    fc.constantFrom('a', 'b').map(team),
    fc.constantFrom('10.42.0.0/16', '0.0.0.0/0', '192.0.2.0/24').map((cidr) => ({ ipBlock: { cidr } })),
  )
  const rule = fc.record({
    from: fc.array(peer, { maxLength: 3 }),
    to: fc.array(peer, { maxLength: 3 }),
    ports: fc.array(fc.record({ port: fc.constantFrom(8080, 81, 'web') }), { maxLength: 2 }),
  })
  const spec = fc.record(
    {
      podSelector: fc.constantFrom({}, { matchLabels: { app: 'web' } }, { matchLabels: { app: 'cli' } }),
      policyTypes: fc.subarray(['Ingress', 'Egress']),
      ingress: fc.array(rule, { maxLength: 3 }),
      egress: fc.array(rule, { maxLength: 3 }),
    },
    { requiredKeys: ['podSelector'] },
  )
  const ends = fc.constantFrom(web, cli, payCli, address('8.8.8.8'), nodeEnd('n2', '192.0.2.2'))
  const anything = fc.tuple(fc.array(spec, { maxLength: 6 }), ends, ends)

  test('their order does not matter', async () => {
    await fc.assert(
      fc.property(anything, ([specs, from, to]) => {
        const [there, back] = [kubeWith(...specs), kubeWith(...specs.toReversed())]
        expect(policyVerdict(back, flow(from, to))).toEqual(policyVerdict(there, flow(from, to)))
      }),
    )
  })

  test('only a selected end is denied', async () => {
    await fc.assert(
      fc.property(anything, ([specs, from, to]) => {
        const { allowed, fromSelected, toSelected } = policyVerdict(kubeWith(...specs), flow(from, to))
        if (!fromSelected && !toSelected) expect(allowed).toBe(true)
      }),
    )
  })

  test('another rule never denies more, and a policy without rules never allows more', async () => {
    await fc.assert(
      fc.property(anything, rule, ([specs, from, to], more) => {
        const of = (list: object[]) => policyVerdict(kubeWith(...list), flow(from, to)).allowed
        const open = specs.map((one) => ({
          ...one,
          policyTypes: one.policyTypes ?? ((one.egress ?? []).length > 0 ? ['Ingress', 'Egress'] : ['Ingress']),
          ingress: [...(one.ingress ?? []), more],
          egress: [...(one.egress ?? []), more],
        }))
        if (of(specs)) expect(of(open)).toBe(true)
        if (!of(specs)) expect(of([...specs, { podSelector: {}, policyTypes: ['Ingress', 'Egress'] }])).toBe(false)
      }),
    )
  })
})
