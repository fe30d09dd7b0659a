import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { kubeRouter } from '../../../src/cluster/policies/enforcers.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { choosePairs } from '../../../src/traffic/probes/choose-pairs.ts'
import { pairAllowed } from '../../../src/traffic/probes/pair-policies.ts'
import { locate } from '../../../src/traffic/probes/pairs.ts'
import { notRepresented, representativePods } from '../../../src/traffic/probes/representatives.ts'
import { clusterFacts, type PodSpec } from './cluster-facts.ts'

const pods: PodSpec[] = ['n1', 'n2', 'n3'].flatMap((node, index) =>
  ['shop', 'pay', 'open'].map((namespace) => ({ namespace, name: `web-${index}`, node })),
)
const facts = clusterFacts(pods, { policies: ['shop', 'pay'] })

describe('the chosen pairs', () => {
  test('are of every kind, have every pod as a source, and are about sixty at most', () => {
    const pairs = choosePairs(facts, ['example.org:443'])
    const nodeOf = (name: string) => pods.find((pod) => `${pod.namespace}/${pod.name}` === name)?.node
    const between = pairs.filter((pair) => nodeOf(pair.from) && nodeOf(pair.to))
    expect(between.some((pair) => nodeOf(pair.from) === nodeOf(pair.to))).toBe(true)
    const crossed = between.map((pair) => `${nodeOf(pair.from)}>${nodeOf(pair.to)}`)
    for (const direction of ['n1>n2', 'n1>n3', 'n2>n1', 'n2>n3', 'n3>n1', 'n3>n2']) expect(crossed).toContain(direction)
    expect(pairs.some((pair) => pair.from === 'node:n1')).toBe(true)
    expect(pairs.some((pair) => pair.to === 'service:shop/web' && pair.port === 80)).toBe(true)
    expect(pairs.some((pair) => pair.to === 'dns:kube-system/kube-dns' && pair.kind === 'dns')).toBe(true)
    expect(pairs.some((pair) => pair.to === 'external:example.org' && pair.port === 443)).toBe(true)
    expect(pairs.some((pair) => pair.to.includes('headless'))).toBe(false)
    for (const pod of pods) expect(pairs.some((pair) => pair.from === `${pod.namespace}/${pod.name}`)).toBe(true)
    expect(new Set(pairs.map((pair) => pair.id)).size).toBe(pairs.length)
    expect(pairs.length).toBeLessThanOrEqual(64)
  })

  test('combine namespaces with and without policies in both directions', () => {
    const ways = new Set(choosePairs(facts).map((pair) => `${pair.from.split('/')[0]}>${pair.to.split('/')[0]}`))
    for (const way of ['shop>pay', 'pay>shop', 'shop>open', 'open>shop', 'open>open', 'shop>shop'])
      expect(ways).toContain(way)
  })

  test('leave out the pods of migrate watch, which would call refused attempts a fault', () => {
    const watched = [...pods, { namespace: 'cni-migrate', name: 'connections-1', node: 'n1' }]
    const ends = choosePairs(clusterFacts(watched)).flatMap(({ from, to }) => [from, to])
    expect(ends.filter((end) => end.startsWith('cni-migrate/'))).toEqual([])
    expect(ends).toContain('shop/web-0')
  })

  test('do not depend on the order of the pods', async () => {
    const expected = choosePairs(facts)
    await fc.assert(
      fc.property(fc.shuffledSubarray(pods, { minLength: pods.length }), (shuffled) => {
        expect(choosePairs(clusterFacts(shuffled, { policies: ['pay', 'shop'] }))).toEqual(expected)
      }),
      { numRuns: 20 },
    )
  })

  test('have no pods of Jobs, on the host network, or without a sandbox', () => {
    const odd = [
      { namespace: 'a', name: 'job', node: 'n1', owner: 'Job/x' },
      { namespace: 'a', name: 'host', node: 'n1', hostNetwork: true },
      { namespace: 'a', name: 'starting', node: 'n1', netns: null },
      { namespace: 'a', name: 'web', node: 'n1' },
    ]
    const names = choosePairs(clusterFacts(odd)).flatMap((pair) => [pair.from, pair.to])
    expect(names.filter((name) => /job|host|starting/.test(name))).toEqual([])
  })

  test('are at most 64 among a thousand pods on a hundred nodes', () => {
    const many = Array.from({ length: 1000 }, (_, i) => ({
      namespace: `ns-${i % 37}`,
      name: `p-${i}`,
      node: `n${i % 100}`,
    }))
    expect(choosePairs(clusterFacts(many)).length).toBeLessThanOrEqual(64)
  })
})

describe('locating a pair', () => {
  test('gives the node and network namespace of the source, and the current address of the destination', () => {
    const moved = clusterFacts([
      { namespace: 'a', name: 'x', node: 'n1', netns: '/run/netns/new' },
      { namespace: 'b', name: 'y', node: 'n2', ip: '10.52.3.4' },
    ])
    const pair = { id: 'a/x>b/y:8080', from: 'a/x', to: 'b/y', port: 8080, kind: 'tcp' as const }
    expect(Object.fromEntries(locate([pair], moved))).toEqual({
      n1: [{ id: pair.id, netns: '/run/netns/new', address: '10.52.3.4', port: 8080, kind: 'tcp' }],
      n2: [],
    })
  })

  test('leaves out pairs with an end that does not exist now', () => {
    const pairs = choosePairs(facts)
    const located = [...locate(pairs, clusterFacts(pods.slice(1), { nodes: ['n1'] })).values()].flat()
    expect(located.length).toBeLessThan(pairs.length)
    expect(located.some((target) => target.id.includes('shop/web-0'))).toBe(false)
  })

  test('leaves out names and paths with unexpected characters', () => {
    const hostile = clusterFacts([
      { namespace: 'a', name: 'x', node: 'n1', netns: '/run/netns/x\ty\nz' },
      { namespace: 'b', name: 'y', node: 'n1', ip: '1.2.3.4 /etc' },
    ])
    const pairs = choosePairs(hostile)
    expect(pairs.length).toBeGreaterThan(0)
    for (const target of [...locate(pairs, hostile).values()].flat())
      expect(`${target.id}${target.netns}${target.address}`).toMatch(/^[A-Za-z0-9_.:/>@-]+$/)
  })
})

describe('representative pods', () => {
  /** This many pods of one namespace on two nodes. A policy selects the last one by its label. */
  function cluster(count: number): Facts {
    const list = Array.from({ length: count }, (_, index) => ({
      namespace: 'shop',
      name: `web-${String(index).padStart(3, '0')}`,
      node: `n${index % 2}`,
    }))
    const facts = clusterFacts(list)
    const last = facts.kube.pods.at(-1)
    if (last) last.labels = { app: 'odd' }
    const spec = policySpecSchema.parse({ podSelector: { matchLabels: { app: 'odd' } } })
    facts.kube.policies = [{ namespace: 'shop', name: 'odd', spec }]
    return facts
  }

  test('include the one pod that another policy selects', () => {
    const facts = cluster(200)
    const chosen = representativePods(facts.kube.pods, facts)
    expect(chosen).toHaveLength(40)
    expect(chosen.map(({ name }) => name)).toContain('web-199')
    expect(notRepresented(facts.kube.pods, facts)).toEqual(['connections were tested from only 40 of 200 pods'])
  })

  test('leave out some namespaces of a large cluster, and those are listed', () => {
    const list = Array.from({ length: 50 }, (_, index) => ({
      namespace: `ns-${String(index).padStart(2, '0')}`,
      name: 'web',
      node: index === 49 ? 'n9' : 'n1',
    }))
    const facts = clusterFacts(list, { policies: ['ns-48'] })
    const [text] = notRepresented(facts.kube.pods, facts)
    expect(text).toMatch(/^connections .* only 40 of 50 pods; none from 10 of 50 namespaces \(ns-\d\d, .* and 7 more\)/)
    // The pod on another node and the one under a policy differ from all others, so they are chosen first.
    expect(text).not.toMatch(/nodes|policies/)
  })

  test('are all pods of a small cluster', () => {
    const facts = cluster(40)
    expect(notRepresented(facts.kube.pods, facts)).toEqual([])
  })
})

test('recorded pairs are chosen again after another pod has started', () => {
  const pods = Array.from({ length: 60 }, (_, at) => ({ namespace: `n${at % 4}`, name: `p${at}`, node: `s${at % 3}` }))
  const recorded = choosePairs(clusterFacts(pods))
  const now = clusterFacts([...pods, { namespace: 'a', name: 'new', node: 's1' }])
  expect(new Set(choosePairs(now))).not.toEqual(new Set(recorded))
  expect(new Set(choosePairs(now, [], 1, recorded))).toEqual(new Set(recorded))
})

describe('where policies forbid most connections', () => {
  const pods = Array.from({ length: 30 }, (_, at) => ({ namespace: `n${at % 10}`, name: `p${at}`, node: `s${at % 3}` }))
  const closed = clusterFacts(pods, { policies: [...new Set(pods.map(({ namespace }) => namespace))].slice(1) })
  const betweenPods = (pairs) => pairs.filter(({ from, to }) => !`${from}${to}`.includes(':'))

  test('most of the chosen pairs may connect all the same, and some may not', () => {
    const verdicts = Map.groupBy(betweenPods(choosePairs(closed)), (one) => pairAllowed(closed, one, kubeRouter))
    expect(verdicts.get(true)).toHaveLength(20)
    expect(verdicts.get(false)).toHaveLength(8)
  })

  test('all recorded pairs are tried again, also more of one sort than would be chosen now', () => {
    const recorded = betweenPods(choosePairs(clusterFacts(pods)))
    expect(choosePairs(closed, [], 1, recorded)).toEqual(expect.arrayContaining(recorded))
  })
})

test('the pairs include several that only an ipBlock allows, however many others there are', () => {
  const many = Array.from({ length: 40 }, (_, at) => ({ namespace: 'shop', name: `web-${at}`, node: `n${at % 2}` }))
  const given = clusterFacts([...many, { namespace: 'pay', name: 'client', node: 'n0', ip: '10.42.9.9' }])
  const ingress = [{ from: [{ podSelector: {} }, { ipBlock: { cidr: '10.42.9.9/32' } }] }]
  given.kube.policies = [{ namespace: 'shop', name: 'p', spec: policySpecSchema.parse({ ingress }) }]
  const byRange = choosePairs(given).filter(({ from, to }) => from === 'pay/client' && to.startsWith('shop/'))
  expect(byRange.length).toBeGreaterThan(3)
})
