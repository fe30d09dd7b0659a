import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { type Enforcer, kubeRouter } from '../../../src/cluster/policies/enforcers.ts'
import { hostNetworkRules } from '../../../src/cluster/policies/host-network-rules.ts'
import { policyVerdict } from '../../../src/cluster/policies/verdict.ts'
import { diagnose } from '../../../src/evidence/diagnosis/diagnose.ts'
import { plainCilium as cilium } from '../../support/ciliums.ts'
import { tarpit } from './support/causes.ts'
import { attempts, healthy, nodeOf, pod, works } from './support/evidence.ts'

test('the pods on the host network are named as the client, and the move does not help them', () => {
  const { failures, diagnoses } = diagnose(tarpit())
  expect(failures).toMatchObject([
    { name: 'ingress-nginx/controller -> securek8s/web:8080/tcp', policies: 'mean-to-allow', failed: { refused: 360 } },
  ])
  expect(diagnoses).toMatchObject([{ rule: 'host-network-tarpit', confidence: 'certain', move: 'keeps-it' }])
})

describe('the cause is not named', () => {
  test('when their nodes reach the backends, because another policy allows it', () => {
    const evidence = tarpit()
    for (const one of evidence.series) if (one.to.startsWith('securek8s/')) one.attempts = attempts(works)
    expect(diagnose(evidence).diagnoses).toEqual([])
  })

  test('when the selector matches another pod as well', () => {
    const evidence = tarpit()
    evidence.facts.kube.pods.push(pod('ingress-nginx', 'default-backend', 's3'))
    expect(diagnose(evidence).diagnoses).toEqual([])
  })
})

test('pods of Jobs and ipBlocks do not count when a rule is judged', () => {
  const evidence = tarpit()
  const [rule, ...others] = hostNetworkRules(evidence)
  expect(others).toEqual([])
  expect(rule?.policy.name).toBe('allow-ingress')
  expect(rule?.sources.map(({ name }) => name)).toEqual(['controller-s1', 'controller-s2'])
  expect(hostNetworkRules(healthy())).toEqual([])
})

describe('the fixes', () => {
  const evidence = tarpit()
  nodeOf(evidence, 's1').network.links.push({
    name: 'flannel.1',
    kind: 'vxlan',
    up: true,
    mtu: 1450,
    master: null,
    vxlanPort: 8472,
    addresses: ['10.42.0.0/32', 'fe80::1/64'],
  })
  const { kube } = evidence.facts
  const advice = diagnose(evidence).diagnoses[0]?.advice ?? []
  const manifests = advice.flatMap(({ manifest }) => (manifest === undefined ? [] : [parse(manifest)]))
  const backend = kube.pods.find(({ name }) => name === 'web-2') ?? pod('', '', '')
  const allowed = (policies: typeof kube.policies, addresses: string[], by: Enforcer) =>
    policyVerdict(
      { ...kube, policies },
      {
        from: { kind: 'node', name: 's1', addresses },
        to: { kind: 'pod', pod: backend },
        port: 8080,
        protocol: 'TCP',
      },
      by,
    ).allowed
  const withManifest = (index: number) => [
    ...kube.policies,
    { namespace: 'securek8s', name: 'fix', spec: policySpecSchema.parse(manifests[index]?.spec) },
  ]
  const own = '192.168.77.11'
  const ofTunnel = '10.42.0.0'

  test('without a fix, the node is refused from each of its addresses', () => {
    for (const address of [own, ofTunnel]) expect(allowed(kube.policies, [address], kubeRouter)).toBe(false)
  })

  test('fix 1 allows any source, under both CNIs', () => {
    expect(allowed(withManifest(0), [own], kubeRouter)).toBe(true)
    expect(allowed(withManifest(0), [own], cilium)).toBe(true)
  })

  test("fix 2 allows the node's addresses under kube-router but not under Cilium, and says so", () => {
    for (const address of [own, ofTunnel]) expect(allowed(withManifest(1), [address], kubeRouter)).toBe(true)
    expect(allowed(withManifest(1), [own], cilium)).toBe(false)
    expect(advice[1]?.warning).toContain('Under Cilium, nodes send from other addresses')
  })

  test("fix 3 is a Cilium policy for nodes with the policy's ports, and says that Cilium alone is no fix", () => {
    expect(advice[2]?.text).toContain('does not solve this by itself')
    expect(manifests[2]).toMatchObject({
      kind: 'CiliumNetworkPolicy',
      spec: {
        endpointSelector: { matchLabels: { component: 'web' } },
        ingress: [{ fromEntities: ['host', 'remote-node'], toPorts: [{ ports: [{ port: '8080', protocol: 'TCP' }] }] }],
      },
    })
  })
})
