import { describe, expect, test } from 'vitest'
import { ciliumPolicy, ciliumRulesOf } from '../../../src/access/kube/cilium-policy.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import type { ReachabilityFacts } from '../../../src/traffic/probes/facts.ts'
import { someFacts } from '../../support/some-facts.ts'
import { pairsKept } from './kept.ts'

describe('connectivity before and now', () => {
  const facts = (...outcomes: ReachabilityFacts[number]['outcome'][]) => ({
    ...someFacts(),
    reachability: outcomes.map((outcome, index) => ({
      from: 'a/x',
      to: `b/${index}`,
      address: '10.42.0.1',
      port: 80,
      outcome,
      durationMs: 1,
    })),
  })
  const levels = (before: ReturnType<typeof facts> | null, after: ReturnType<typeof facts>) =>
    pairsKept(before, after).map((finding) => finding.level)

  test('is the same if a refusal became a time-out', () => {
    expect(levels(facts('ok', 'refused'), facts('ok', 'timeout'))).toEqual(['fine'])
  })

  test('blocks if a pair no longer connects, and warns if it was not tried', () => {
    expect(levels(facts('ok', 'ok'), facts('ok', 'timeout'))).toEqual(['blocks'])
    expect(levels(facts('ok', 'ok'), facts('ok'))).toEqual(['fine', 'warns'])
  })

  test('a client that ends just before its attempt has lost nothing', () => {
    expect(levels(facts('ok', 'ok'), facts('ok', 'no-netns'))).toEqual(['fine', 'warns'])
  })

  test('is unknown if nothing was recorded before', () => {
    expect(levels(null, facts('ok'))).toEqual(['unknown'])
  })

  /** One pair of pods under these policies. `isOff`: K3s' policy controller is off. */
  function underPolicies(outcome: ReachabilityFacts[number]['outcome'], specs: readonly object[], isOff = false) {
    const all = facts(outcome)
    const pair = { from: 'shop/web-0', to: 'shop/web-1', port: 8080 }
    const policies = specs.map((spec, index) => ({
      namespace: 'shop',
      name: `p${index}`,
      spec: policySpecSchema.parse(spec),
    }))
    if (isOff)
      for (const { k3s } of Object.values(all.nodes)) k3s.flags['disable-network-policy'] = { value: 'true', from: 'x' }
    return {
      ...all,
      kube: { ...all.kube, policies },
      reachability: all.reachability.map((one) => ({ ...one, ...pair })),
    }
  }
  const forbid = [{ podSelector: {} }]
  const allow = [{ podSelector: {}, ingress: [{ from: [{ podSelector: {} }] }] }]

  test.each([
    ['forbid it', forbid, ['blocks', 'fine']],
    ['allow it', allow, ['fine']],
    ['do not select it', [], ['fine']],
  ] as const)('a pair that connects only now, although policies %s', (_, specs, expected) => {
    expect(levels(underPolicies('refused', specs), underPolicies('ok', specs)).toSorted()).toEqual(expected)
  })

  test.each([
    ['policies were not enforced before, and forbid it', forbid, true, ['fine', 'warns']],
    ['policies were not enforced before, and allow it', allow, true, ['blocks']],
    ['policies forbade it before, and did not keep it from connecting', forbid, false, ['fine', 'warns']],
  ] as const)('a pair that no longer connects, if %s', (_, specs, isOff, expected) => {
    expect(levels(underPolicies('ok', specs, isOff), underPolicies('timeout', specs, isOff))).toEqual(expected)
  })

  test('a pair that the plan said would close does not stop the run, and its policy is named', () => {
    const byRange = [{ podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }] }]
    const found = pairsKept(underPolicies('ok', byRange), underPolicies('timeout', byRange))
    expect(found.map(({ level }) => level)).toEqual(['fine', 'warns'])
    expect(found[1]?.detail).toBe(
      'Cilium reads shop/p0 differently. No answer now: shop/web-1:8080 (timeout from shop/web-0)',
    )
  })

  test('judges by the settings of the Cilium that runs', () => {
    const byRange = [{ podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }] }]
    const matchingPods = (outcome: 'ok' | 'timeout', specs: readonly object[]) => {
      const now = underPolicies(outcome, specs)
      const config = { ipam: 'kubernetes', 'policy-cidr-match-mode': 'pods' }
      Object.assign(now.kube.cilium, { config, chart: { version: '1.20.6', values: '' } })
      return now
    }
    expect(levels(underPolicies('refused', byRange), matchingPods('ok', byRange))).toEqual(['fine'])
    // The new policy allows the pair, so it does not excuse its loss.
    expect(levels(underPolicies('ok', []), matchingPods('timeout', byRange))).toEqual(['blocks'])
  })

  test('a policy that appears during the run closes pairs, and does not stop it', () => {
    expect(levels(underPolicies('ok', []), underPolicies('timeout', forbid))).toEqual(['fine', 'warns'])
    expect(levels(underPolicies('ok', allow), underPolicies('timeout', forbid))).toEqual(['fine', 'warns'])
    expect(levels(underPolicies('ok', []), underPolicies('timeout', allow))).toEqual(['blocks'])
  })

  test("new policies of Cilium's own kinds are not judged, and do not stop the run", () => {
    const withOwn = (now: ReturnType<typeof underPolicies>) => {
      const policy = { metadata: { namespace: 'shop', name: 'own' }, spec: { endpointSelector: {}, ingress: [{}] } }
      Object.assign(now.kube.cilium, { config: {}, rules: ciliumRulesOf(ciliumPolicy.parse(policy)) })
      return now
    }
    expect(levels(underPolicies('ok', []), withOwn(underPolicies('timeout', [])))).toEqual(['fine', 'warns'])
    expect(levels(underPolicies('refused', forbid), withOwn(underPolicies('ok', forbid)))).toEqual(['fine', 'warns'])
    // They were there before.
    expect(levels(withOwn(underPolicies('ok', [])), withOwn(underPolicies('timeout', [])))).toEqual(['blocks'])
  })

  test('a Service whose pods were taken away does not stop the run', () => {
    const toService = (outcome: 'ok' | 'refused', isReady: boolean) => {
      const all = underPolicies(outcome, [])
      const ports = [{ protocol: 'TCP', port: 8080, nodePort: null, targetPort: 8080 }]
      const service = { namespace: 'shop', name: 'web', type: 'ClusterIP', clusterIp: '10.43.0.7', ports }
      all.kube.services = [{ ...service, selector: { app: 'web' } }]
      for (const pod of all.kube.pods.slice(1)) Object.assign(pod, { labels: { app: 'web' }, ready: isReady })
      return { ...all, reachability: all.reachability.map((one) => ({ ...one, to: 'service:shop/web' })) }
    }
    expect(levels(toService('ok', true), toService('refused', false))).toEqual(['fine', 'warns'])
    expect(levels(toService('ok', true), toService('refused', true))).toEqual(['blocks'])
  })

  test('a pod that reaches itself through its Service proves nothing', () => {
    const ports = [{ protocol: 'TCP', port: 8080, nodePort: null, targetPort: 8080 }]
    const toItself = (outcome: 'ok' | 'timeout') => {
      const all = underPolicies(outcome, [])
      all.kube.services = [
        { namespace: 'shop', name: 'web', type: 'ClusterIP', clusterIp: '10.43.0.7', ports, selector: { app: 'web' } },
      ]
      for (const pod of all.kube.pods) pod.labels = { app: 'web' }
      return { ...all, reachability: all.reachability.map((one) => ({ ...one, to: 'service:shop/web' })) }
    }
    expect(levels(toItself('ok'), toItself('timeout'))).toEqual(['fine'])
  })

  test('only warns if it is not known whether policies allow a pair that connects only now', () => {
    expect(levels(facts('ok', 'refused'), facts('ok', 'ok'))).toEqual(['fine', 'warns'])
  })
})

describe('connectivity while pods move', () => {
  const podCidr = '10.52.0.0/16'

  /** Pods 0 and 1 have moved. Each pod connects to the next one. */
  function factsWith(outcomes: readonly ('ok' | 'timeout')[]) {
    const facts = someFacts()
    for (const pod of facts.kube.pods.slice(0, 2)) pod.ip = pod.ip?.replace('10.42.', '10.52.') ?? null
    const values = 'podAnnotations: { cni-migrate.io/stage: node-by-node }'
    Object.assign(facts.kube.cilium, {
      config: { 'cluster-pool-ipv4-cidr': podCidr },
      chart: { by: 'helm', version: '1.19.4', values },
    })
    for (const { k3s } of Object.values(facts.nodes)) k3s.flags['disable-network-policy'] = { value: 'true' }
    const spec = policySpecSchema.parse({
      podSelector: {},
      policyTypes: ['Ingress'],
      ingress: [{ from: [{ podSelector: {} }] }],
    })
    facts.kube.policies = [{ namespace: 'shop', name: 'own', spec }]
    facts.reachability = outcomes.map((outcome, index) => ({
      from: `shop/web-${index}`,
      to: `shop/web-${index + 1}`,
      port: 8080,
      address: '10.0.0.1',
      outcome,
      durationMs: 1,
    }))
    return facts
  }

  const blocked = (before: readonly ('ok' | 'timeout')[], now: readonly ('ok' | 'timeout')[]) =>
    pairsKept(factsWith(before), factsWith(now)).flatMap(({ level, detail }) => (level === 'blocks' ? [detail] : []))

  test('may be lost between the two networks, but not within one', () => {
    expect(blocked(['ok', 'ok', 'ok'], ['ok', 'timeout', 'ok'])).toEqual([])
    expect(blocked(['ok', 'ok', 'ok'], ['timeout', 'ok', 'ok'])).toEqual([
      expect.stringMatching(/shop\/web-1.* from shop\/web-0/),
    ])
    expect(blocked(['ok', 'ok', 'ok'], ['ok', 'ok', 'timeout'])).toEqual([
      expect.stringMatching(/shop\/web-3.* from shop\/web-2/),
    ])
  })
})

describe('a pod that was replaced', () => {
  const [template] = someFacts().kube.pods
  const pod = (name: string, hash: string, more = {}) => ({
    ...template,
    namespace: 'shop',
    name,
    owner: `ReplicaSet/web-${hash}`,
    labels: { 'pod-template-hash': hash },
    ready: true,
    startedMs: 0,
    ...more,
  })
  function recorded(own: ReturnType<typeof pod>, outcome: string) {
    const facts = someFacts()
    const pair = { from: `shop/${own.name}`, to: 'external:example.org', port: 443, address: '', durationMs: 1 }
    return { ...facts, kube: { ...facts.kube, pods: [own], askedMs: 100_000 }, reachability: [{ ...pair, outcome }] }
  }
  const levels = (now: ReturnType<typeof pod>, outcome: string) =>
    pairsKept(recorded(pod('web-a-1', 'a'), 'ok'), recorded(now, outcome)).map(({ level }) => level)

  test('is compared with its successor', () => {
    expect(levels(pod('web-b-1', 'b'), 'ok')).toEqual(['fine'])
    expect(levels(pod('web-b-1', 'b'), 'timeout')).toEqual(['blocks'])
  })

  test.each([{ owner: 'ReplicaSet/db-b' }, { startedMs: 90_000 }, { terminating: true }, { ready: false }])(
    'is not compared with a pod that has %j',
    (more) => expect(levels(pod('web-b-1', 'b', more), 'timeout')).toEqual(['fine', 'warns']),
  )
})
