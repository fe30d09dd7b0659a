import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { both, eachIsTold, pod, policy } from '../../runbooks/spoiled.ts'
import { homePlan } from '../../support/home-plan.ts'

eachIsTold([
  [
    'a pod with an SCTP port, without sctp.enabled',
    pod({ name: 'amf', containerPorts: [{ name: null, port: 38412, protocol: 'SCTP', hostPort: null }] }),
    'blocks',
    /shop\/amf would lose SCTP/,
  ],
  [
    'a selector for pods on the host network',
    both(
      pod({ name: 'traefik', hostNetwork: true, owner: null, labels: { app: 'traefik' } }),
      both(
        pod({ name: 'web', labels: { app: 'web' } }),
        policy({
          podSelector: { matchLabels: { app: 'web' } },
          ingress: [{ from: [{ podSelector: { matchLabels: { app: 'traefik' } } }] }],
        }),
      ),
    ),
    'warns',
    /shop\/p selects shop\/traefik/,
  ],
  ['ping to pods behind a policy', policy({ podSelector: {}, ingress: [{}] }), 'warns', /Ping will be denied/],
])

test("the policies of K3s' hardening guide leave Traefik's clients as they are", async () => {
  const inSystem = (name: string, spec: object) => ({
    namespace: 'kube-system',
    name,
    spec: policySpecSchema.parse(spec),
  })
  const forEverybody = (name: string, matchLabels: object, rule = {}) =>
    inSystem(name, { podSelector: { matchLabels }, ingress: [rule] })
  const own = { namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'kube-system' } } }
  const intraNamespace = inSystem('intra-namespace', { ingress: [{ from: [own] }] })
  const exceptions = [
    forEverybody('dns', { 'k8s-app': 'kube-dns' }, { ports: [{ port: 53 }, { port: 53, protocol: 'UDP' }] }),
    forEverybody('metrics', { 'k8s-app': 'metrics-server' }),
    forEverybody('svclb', { 'svccontroller.k3s.cattle.io/svcname': 'traefik' }),
    forEverybody('traefik', { 'app.kubernetes.io/name': 'traefik' }),
  ]
  const warnings = async (...policies: object[]) =>
    (await homePlan(undefined, policies)).findings
      .filter(({ id, level, kind }) => id?.startsWith('policies-') && level !== 'fine' && kind !== 'note')
      .map(({ detail }) => detail)
  expect(await warnings(intraNamespace)).toEqual([expect.stringContaining('kube-system/traefik')])
  // This cluster has another LoadBalancer, which the guide's policies do guard.
  expect(await warnings(intraNamespace, ...exceptions)).toEqual([
    expect.stringMatching(/source address: kube-system\/svclb-shop-\S+, kube-system\/svclb-shop-\S+$/),
  ])
  const shop = forEverybody('shop', { 'svccontroller.k3s.cattle.io/svcname': 'shop' })
  expect(await warnings(intraNamespace, ...exceptions, shop)).toEqual([])
})
