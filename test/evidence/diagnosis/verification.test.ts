import { describe, expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { verification, verified } from '../../../src/evidence/diagnosis/verification.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { choosePairs } from '../../../src/traffic/probes/choose-pairs.ts'
import type { TrafficPath } from '../../../src/traffic/probes/facts.ts'
import { someInventory } from '../../support/some-facts.ts'
import { defaultK3s, withPaths } from '../../traffic/probes/some-paths.ts'

const verify = (before: Facts, now: Facts) =>
  verification(someInventory, { ...before, reachability: [] }, { ...now, reachability: [] })
const notFine = (before: Facts, now: Facts) => verify(before, now).filter(({ level }) => level !== 'fine')
const is = (kind: TrafficPath['kind']) => (path: TrafficPath) => path.kind === kind
const before = withPaths(defaultK3s())

function changed(change: (facts: Facts) => void, fails?: (path: TrafficPath) => boolean): Facts {
  const facts = defaultK3s()
  change(facts)
  return withPaths(facts, fails, before)
}
const withCilium =
  (version: string, values = '') =>
  (facts: Facts) => {
    facts.kube.cilium.chart = { by: 'helm-chart-object', version, values }
  }

describe('traffic paths', () => {
  test('that work as before are fine, also from and to other pods', () => {
    const renamed = JSON.parse(JSON.stringify(defaultK3s()).replaceAll('"traefik"', '"traefik-2"'))
    expect(notFine(before, before)).toEqual([])
    expect(verify(before, withPaths(renamed)).filter(isBlocking)).toEqual([])
  })

  test.each(['pod-to-node', 'node-to-pod', 'host-port', 'node-port', 'load-balancer'] as const)(
    'of the kind %s block when they are lost, and no cause is guessed',
    (kind) => {
      expect(notFine(before, withPaths(defaultK3s(), is(kind)))).toMatchObject([
        {
          level: 'blocks',
          detail: expect.stringMatching(
            /^(Paths to \S+ are broken\. )?\d+ worked before and do not work now: .*timeout/,
          ),
        },
      ])
    },
  )

  test('that failed before do not block, and are not fine', () => {
    const broken = withPaths(defaultK3s(), is('host-port'))
    expect(verify(broken, broken).filter(({ title }) => title === 'host ports answer')).toMatchObject([
      { level: 'unknown', atWorst: 'warns' },
    ])
  })

  test('block when a load balancer withdraws its address, and warn when the Service is deleted', () => {
    const withdrawn = changed(({ kube }) => delete kube.services[0]?.addresses)
    expect(notFine(before, withdrawn)).toMatchObject([{ level: 'blocks', title: 'LoadBalancer addresses answer' }])
    const deleted = changed(({ kube }) => kube.services.pop())
    expect(notFine(before, deleted)).toMatchObject([{ level: 'warns' }])
  })

  test.each([
    [200, 'other', 502, true],
    [200, 'ok', 404, true],
    [404, 'ok', 404, false],
    [200, 'ok', 302, false],
  ] as const)('an ingress that said %s and is %s with %s: blocks %s', (was, outcome, status, blocks) => {
    const path = {
      kind: 'ingress',
      from: 'node:s1',
      fromNode: 's1',
      to: 'i',
      what: 'i',
      address: 'a',
      port: 80,
    } as const
    const found = verify(
      { ...before, ways: [{ ...path, outcome: 'ok', status: was }] },
      { ...before, ways: [{ ...path, outcome, status }] },
    )
    expect(found.some(isBlocking)).toBe(blocks)
  })

  test('that an earlier release did not record are said to be unknown, and do not block', () => {
    const found = verify(defaultK3s(), withPaths(defaultK3s(), is('pod-to-node')))
    expect(found.filter(isBlocking)).toEqual([])
    expect(found.map(({ detail }) => detail).join()).toMatch(
      /an earlier release of migrate recorded the state.*not seen to work before: kubelet of s1/,
    )
  })

  test('are not fine while the API is down', () => {
    const away = changed(({ kube }) => Object.assign(kube, { reachable: false, pods: [], services: [] }))
    expect(verify(before, away).some(isBlocking)).toBe(true)
  })
})

describe('the cause', () => {
  const cutOff = (path: TrafficPath) =>
    (path.kind === 'pod-to-node' && path.to === 'node:s1') || (path.kind === 'host-port' && path.from === 'node:s1')

  test('is Cilium 1.19.4 beside ServiceLB, once for all that it cuts off', () => {
    expect(notFine(before, changed(withCilium('1.19.4'), cutOff))).toMatchObject([
      {
        level: 'blocks',
        title: 'pods reach the nodes',
        detail: expect.stringMatching(/cilium#44430.*kube-system\/traefik.*host port of/),
      },
    ])
  })

  test.each([
    ['an earlier release', withCilium('1.18.12'), cutOff],
    ['the value that avoids it', withCilium('1.19.4', 'defaultLBServiceIPAM: none'), cutOff],
    ['a node whose address no Service has', withCilium('1.19.4'), (path: TrafficPath) => path.to === 'node:a1'],
  ])('is not that with %s', (_name, change, fails) => {
    const found = notFine(before, changed(change, fails))
    expect(found.some(isBlocking)).toBe(true)
    expect(JSON.stringify(found)).not.toContain('44430')
  })

  test("is a gone sandbox's rule, also for ServiceLB's address", () => {
    const chain = `CNI-DN-${'0'.repeat(21)}`
    const rule = `-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \\"cbr0\\" id: \\"${'d'.repeat(64)}\\"" -m multiport --dports 80 -j ${chain}`
    const now = changed(
      ({ nodes }) => {
        const rules = `*nat\n:CNI-HOSTPORT-DNAT - [0:0]\n:${chain} - [0:0]\n${rule}\nCOMMIT\n`
        if (nodes.s1) nodes.s1.netfilter.rulesets['ip-nft'] = rules
      },
      ({ port }) => port === 80,
    )
    expect(notFine(before, now)).toMatchObject([{ level: 'blocks', detail: expect.stringContaining('is gone') }])
  })

  test("is a policy that lets a pod reach the pod behind a host port, and not the node's address", () => {
    const toPods = { podSelector: {}, policyTypes: ['Egress'], egress: [{ to: [{ namespaceSelector: {} }] }] }
    const now = withPaths(defaultK3s(), ({ kind, from }) => kind === 'host-port' && from === 'shop/web-s1')
    now.kube.policies.push({ namespace: 'shop', name: 'to-pods', spec: policySpecSchema.parse(toPods) })
    expect(notFine(before, now)).toMatchObject([{ level: 'warns', detail: expect.stringContaining('shop/to-pods') }])
  })

  test('is a policy, which only warns', () => {
    const spec = policySpecSchema.parse({ podSelector: {}, policyTypes: ['Egress'] })
    const now = changed(
      ({ kube }) => kube.policies.push({ namespace: 'shop', name: 'no-egress', spec }),
      ({ kind, from }) => kind === 'pod-to-node' && from.startsWith('shop/'),
    )
    expect(notFine(before, now)).toMatchObject([{ level: 'warns', detail: expect.stringContaining('shop/no-egress') }])
    // What it forbade before too is meant to fail.
    expect(notFine(now, now)).toEqual([])
  })
})

test('a policy that shuts out clients blocks, unless it is new', () => {
  const spec = policySpecSchema.parse({ podSelector: {}, policyTypes: ['Ingress'] })
  const closed = changed(({ kube }) => kube.policies.push({ namespace: 'kube-system', name: 'closed', spec }))
  const reached = (facts: Facts, outcome: 'open' | 'timeout'): Facts => ({
    ...facts,
    entrances: [{ what: 'NodePort of kube-system/traefik', address: '192.168.77.11', port: 30080, outcome }],
  })
  const found = [closed, before].flatMap((was) => notFine(reached(was, 'open'), reached(closed, 'timeout')))
  const forbid = (what: string) => expect.stringContaining(`NetworkPolicies forbid ${what}: kube-system/closed`)
  expect(found.filter(({ title }) => title === 'NodePorts answer')).toMatchObject([
    { level: 'blocks', detail: forbid('it') },
    { level: 'warns', detail: forbid('that traffic') },
  ])
})

describe('the last gate', () => {
  const gate = (was: Facts, now: Facts) => verified(someInventory, 'blocks').check(now, { before: was }, {})
  const tried = (facts: Facts): Facts => ({ ...facts, reachability: [] })
  const migrated = (otherPolicies: number): Facts => ({
    ...tried(
      changed((facts) => {
        withCilium('1.19.6')(facts)
        for (const { k3s } of Object.values(facts.nodes)) k3s.flags['flannel-backend'] = { value: 'none', from: 'file' }
      }),
    ),
    probed: { policies: [], otherPolicies, dns: [], hostPorts: [], direct: {}, large: [] },
  })

  test.each([
    ['is ready', {}, {}, false],
    ['is not ready', {}, { ready: false }, true],
    ['was not ready before', { ready: false }, { ready: false }, false],
    ['is being deleted', {}, { ready: false, terminating: true }, false],
    ['was evicted', {}, { ready: false, phase: 'Failed' }, false],
    ['was replaced by one that is starting', {}, { ready: false, uid: 'new' }, false],
    ['belongs to a Job', { owner: 'Job/once' }, { ready: false }, false],
  ])('waits only for a pod that is expected back: one that %s', (_, was, is, waits) => {
    const withPod = (state: object) => {
      const facts = changed(({ kube }) =>
        Object.assign(
          kube.pods.find(({ name }) => name === 'traefik'),
          state,
        ),
      )
      return { ...facts, reachability: choosePairs(facts).map((one) => ({ ...one, outcome: 'ok' })) }
    }
    const awaited = { id: 'pairs-tried', detail: expect.stringMatching(/: kube-system\/traefik$/) }
    expect(gate(withPod(was), withPod({ ...was, ...is })).filter(isBlocking)).toMatchObject(waits ? [awaited] : [])
  })

  test('names a full /run and a degraded agent, and does not wait for them', () => {
    const now = migrated(0)
    now.nodes.a1.host.run = { path: '/run', freeBytes: 0, totalBytes: 2 ** 28 }
    now.nodes.a1.agent = { degraded: [{ part: 'agent.controlplane.envoy-proxy', why: 'aborted' }] }
    const ofNode = gate(migrated(0), now).filter(({ id, target }) => target === 'a1' && /degraded|room/.test(id))
    expect(ofNode.map(({ id, level }) => `${level} ${id}`)).toEqual(['warns agent-degraded', 'warns room-left'])
  })

  test('finds what verify finds', () => {
    const [was, now] = [tried(before), tried(withPaths(defaultK3s(), is('pod-to-node')))]
    expect(gate(was, now)).toEqual(verification(someInventory, was, now))
    expect(gate(was, now).some(isBlocking)).toBe(true)
  })

  test('blocks for what the run left wrong, and not for what was wrong before or can never be judged', () => {
    const blocking = (was: Facts) =>
      gate(was, migrated(2))
        .filter(isBlocking)
        .map(({ title }) => title)
    expect(blocking(tried(before))).toContain('nothing of flannel and kube-router is left')
    expect(blocking(migrated(2))).toEqual([])
  })
})
