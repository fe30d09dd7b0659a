import { expect, test } from 'vitest'
import { budgetsAllow, podsEndSoon, podsStartAgain } from '../../../src/moves/preflight/pod-checks.ts'
import { both, cilium, eachIsTold, found, obstacles, on, pod, policy } from '../../runbooks/spoiled.ts'
import { judged } from '../../support/rules.ts'
import { someFacts } from '../../support/some-facts.ts'

const scheduled = (ageMs: number) => (facts) => {
  const { kube } = facts
  kube.askedMs = 1_000_000
  kube.cronJobs.push({ namespace: 'shop', name: 'report', schedule: '@hourly', suspended: false, ours: false })
  const startedMs = kube.askedMs - ageMs
  pod({ name: 'report-29000000-x7k2b', owner: 'Job/report-29000000', restartPolicy: 'Never', startedMs })(facts)
}

eachIsTold([
  [
    'a pod that never restarts',
    pod({ name: 'import', owner: null, restartPolicy: 'Never' }),
    'blocks',
    /will end as Failed: shop\/import/,
  ],
  [
    "a Job's pod that never restarts",
    pod({ name: 'report-x', owner: 'Job/report', restartPolicy: 'Never' }),
    'blocks',
    /their Jobs start over or give up: shop\/report-x/,
  ],
  ["a CronJob's pod that has run for long", scheduled(600_000), 'blocks', /start over or give up: shop\/report-29/],
  [
    'facts of an older version, without restartPolicy',
    (facts) => {
      for (const one of facts.kube.pods) delete one.restartPolicy
    },
    'unknown',
    /no restartPolicy of pods plan again/,
  ],
  [
    'Argo CD',
    both(
      obstacles({ argo: [{ namespace: 'argocd', name: 'apps' }] }),
      ...['application-controller', 'repo-server'].map((part) =>
        pod({ namespace: 'argocd', name: `argocd-${part}-0`, owner: `StatefulSet/argocd-${part}` }),
      ),
    ),
    'warns',
    /argocd\/apps/,
  ],
  [
    'Flux with its own Cilium',
    (facts) => {
      facts.kube.flux = [
        {
          kind: 'HelmRelease',
          apiVersion: 'v2',
          namespace: 'kube-system',
          name: 'cilium',
          suspended: false,
          ours: false,
        },
      ]
    },
    'blocks',
    /HelmRelease kube-system\/cilium/,
  ],
  [
    'a budget that allows no disruption',
    obstacles({ disruptionBudgets: [{ namespace: 'shop', name: 'web', allowed: 0, healthy: 1, wanted: 1 }] }),
    'blocks',
    /shop\/web allows no disruption now/,
  ],
  [
    'Longhorn',
    obstacles({ volumes: [{ name: 'pv', claim: 'shop/data', kind: 'driver.longhorn.io', accessModes: [] }] }),
    'blocks',
    /shop\/data/,
  ],
  [
    'storage that nobody knows',
    obstacles({ volumes: [{ name: 'pv', claim: 'shop/data', kind: 'linstor.csi.linbit.com', accessModes: [] }] }),
    'unknown',
    /does not know where the storage linstor/,
  ],
  [
    'NFS without kube-proxy',
    both(
      cilium({ kubeProxyReplacement: true }),
      obstacles({ volumes: [{ name: 'pv', claim: null, kind: 'nfs', accessModes: [] }] }),
    ),
    'warns',
    /cilium#21541/,
  ],
  [
    'NodeLocal DNSCache',
    on('a1', ({ network }) => {
      const dummy = { kind: 'dummy', up: true, mtu: 1500, master: null, vxlanPort: null }
      network.links.push({ ...dummy, name: 'nodelocaldns', addresses: ['169.254.20.10/32'] })
    }),
    'unknown',
    /NodeLocal DNSCache runs on a1/,
  ],
  [
    'a webhook without pods',
    obstacles({
      webhooks: [
        { kind: 'V', configuration: 'w', name: 'w.io', service: { namespace: 'shop', name: 'w' }, resources: ['pods'] },
      ],
    }),
    'warns',
    /refuses changes to pods/,
  ],
  [
    "a webhook whose policy admits the API servers by the address of one server's tunnel",
    (facts) => {
      const service = { namespace: 'shop', name: 'w' }
      facts.kube.services.push({ ...service, type: 'ClusterIP', selector: { app: 'w' }, ports: [] })
      facts.kube.pods[0].labels = { app: 'w' }
      const webhook = { kind: 'V', configuration: 'w', name: 'w.io', service, resources: ['clusters'] }
      obstacles({ webhooks: [webhook] })(facts)
      policy({ podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '10.42.2.0/32' } }] }] })(facts)
    },
    'blocks',
    /shop\/p: .* time out under Cilium: nodes -> /,
  ],
])

test('a pod that is done, or on the network of its node, is not stopped', () => {
  expect(found(pod({ restartPolicy: 'Never', phase: 'Succeeded' }))).toEqual([])
  expect(found(pod({ restartPolicy: 'Never', hostNetwork: true }))).toEqual([])
})

test('names pods that may take long to end', () => {
  const facts = someFacts()
  expect(podsEndSoon(facts)).toMatchObject([{ level: 'fine' }])
  for (const pod of facts.kube.pods) pod.graceSeconds = 300
  expect(podsEndSoon(facts)).toMatchObject([{ level: 'warns', detail: expect.stringContaining('shop/web-1 (300 s)') }])
})

test.each([
  ['its address', [{ ipBlock: { cidr: '169.254.20.10/32' } }], undefined],
  [
    'a range without the node',
    [{ ipBlock: { cidr: '0.0.0.0/0', except: ['192.168.0.0/16'] } }],
    ['policy-closes:shop/p'],
  ],
  ['a range of all nodes', [{ ipBlock: { cidr: '0.0.0.0/0' } }], undefined],
  ['the port alone, as advised', [], undefined],
  ['no rule', [{ namespaceSelector: {} }], undefined],
])('a policy that allows NodeLocal DNSCache by %s', (_, to, names) => {
  const facts = structuredClone(someFacts())
  for (const { network } of Object.values(facts.nodes))
    network.links.push({ name: 'nodelocaldns', kind: 'dummy', up: false, addresses: ['169.254.20.10/32'] })
  policy({ podSelector: {}, policyTypes: ['Egress'], egress: [{ to, ports: [{ port: 53, protocol: 'UDP' }] }] })(facts)
  const found = judged(['switches-pods'], facts).find(({ id }) => id === 'node-local-dns')
  expect(found.accept).toEqual(names)
})

test.each([
  [['s1', 's1', 's1'], ['budget-ignored:shop/db']],
  [['s1', 's1', 's2'], []],
])('a budget that allows one disruption, with replicas on %j', (nodes, names) => {
  const facts = someFacts()
  const [sample] = facts.kube.pods
  const replica = { ...sample, namespace: 'shop', owner: 'StatefulSet/db', labels: { app: 'db' } }
  facts.kube.pods.push(...nodes.map((node, at) => ({ ...replica, node, name: `db-${at}` })))
  const selector = { matchLabels: { app: 'db' }, matchExpressions: [] }
  facts.obstacles.disruptionBudgets = [{ namespace: 'shop', name: 'db', allowed: 1, healthy: 3, wanted: 2, selector }]
  expect(budgetsAllow(facts).flatMap(({ accept = [] }) => accept)).toEqual(names)
  expect(budgetsAllow(facts, [['s1', 's2']])).toMatchObject([{ accept: ['budget-ignored:shop/db'] }])
})

test("a CronJob's pod that has just begun is expected to end before its restart", () => {
  const facts = someFacts()
  scheduled(5_000)(facts)
  expect(podsStartAgain(facts)).toMatchObject([{ level: 'fine' }])
})
