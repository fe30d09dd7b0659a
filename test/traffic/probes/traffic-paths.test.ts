import { expect, test } from 'vitest'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { KubeUnreachableError } from '../../../src/access/kube/errors.ts'
import { pairsToFollow } from '../../../src/evidence/outages/outage-probe.ts'
import { outagesOf } from '../../../src/evidence/outages/outages.ts'
import { askExtension, readExtensions } from '../../../src/traffic/probes/api-extensions.ts'
import { locate, nodeAddress } from '../../../src/traffic/probes/pairs.ts'
import { chooseTrafficPaths } from '../../../src/traffic/probes/traffic-paths.ts'
import { defaultK3s } from './some-paths.ts'

test('a pod of each node tries every kubelet and every API', () => {
  const ids = chooseTrafficPaths(defaultK3s()).flatMap(({ id, pathKind, fromNode }) =>
    pathKind === 'pod-to-node' && fromNode === 'a1' ? [id.replace('shop/web-a1>node:', '')] : [],
  )
  expect(ids).toEqual(['a1:10250', 's1:10250', 's2:10250', 's3:10250', 's1:6443', 's2:6443', 's3:6443'])
})

test('a host port is tried from its node, from another, and from a pod on both', () => {
  const facts = defaultK3s()
  const paths = chooseTrafficPaths(facts).filter(({ pathKind }) => pathKind === 'host-port')
  expect(paths.map(({ from }) => from)).toEqual(['node:s1', 'shop/web-s1', 'node:s2', 'kube-system/traefik'])
  const targets = [...locate(paths, facts).values()].flat()
  expect(targets.map(({ address }) => address)).toEqual(Array(4).fill(nodeAddress('s1', facts)))
})

test('a run follows host ports, load balancers and pods to nodes', () => {
  const ids = pairsToFollow(defaultK3s(), []).map(({ id }) => id)
  for (const wanted of [/^node:s2>host-port:s1:80$/, />load-balancer:.*:80$/, /\/.*>node:.*:10250$/])
    expect(ids).toContainEqual(expect.stringMatching(wanted))
})

test("a stopped kubelet is no outage of a pod's path to the node; a dead host port is one", () => {
  const attempts = (id: string) =>
    (['ok', 'refused', 'ok'] as const).map((outcome, index) => ({
      id,
      atMs: index * 500,
      durationMs: 1,
      outcome,
      said: null,
      firstByteMs: null,
    }))
  const found = outagesOf([...attempts('a/b>node:s1:10250'), ...attempts('node:s2>host-port:s1:80')])
  expect(found.map(({ totalMs }) => totalMs)).toEqual([0, 500])
})

const service = { namespace: 'infra', name: 'ext' }
const objects: Record<string, object[]> = {
  APIService: [{ spec: { group: 'metrics.k8s.io', version: 'v1beta1', service } }, { spec: { version: 'v1' } }],
  ValidatingWebhookConfiguration: [{ webhooks: [{ clientConfig: { service } }, { clientConfig: { url: 'x' } }] }],
  MutatingWebhookConfiguration: [
    { webhooks: [{ clientConfig: { service } }] },
    { webhooks: [{ clientConfig: { service: { namespace: '../..', name: 'x' } } }] },
  ],
}
const apiWith = (raw: KubeApi['raw']) =>
  ({ raw, list: async ({ kind }: { kind: string }) => objects[kind] }) as unknown as KubeApi
const failure = (rest = {}) => JSON.stringify({ kind: 'Status', status: 'Failure', ...rest })

test.each([
  [200, '', 'ok', 'ok'],
  [404, '404 page not found', 'other', 'ok'],
  [500, 'no body', 'other', 'ok'],
  [403, failure(), 'other', 'ok'],
  [503, failure({ message: 'error trying to reach service' }), 'other', 'other'],
  [404, failure({ details: { kind: 'services' } }), 'other', 'other'],
  [null, '', 'timeout', 'timeout'],
])('HTTP %s %s: an aggregated API is %s, a webhook %s', async (status, body, ...outcomes) => {
  const api = apiWith(async () => {
    if (status === null) throw new KubeUnreachableError('Headers Timeout Error')
    return { status, body }
  })
  const extensions = await readExtensions(api)
  expect(extensions.map(({ path }) => path)).toEqual([
    '/apis/metrics.k8s.io/v1beta1',
    '/api/v1/namespaces/infra/services/https:ext:443/proxy/',
  ])
  const paths = await Promise.all(extensions.map((one) => askExtension(api, one)))
  expect(paths.map(({ outcome }) => outcome)).toEqual(outcomes)
})

test.each([
  { when: 'a run has switched it off', replicas: 0, annotations: { 'cni-migrate.io/before': '1' }, asked: [] },
  { when: 'somebody else has', replicas: 0, annotations: {}, asked: ['metallb'] },
  { when: 'it is on again', replicas: 1, annotations: { 'cni-migrate.io/before': '1' }, asked: ['metallb'] },
])("whether MetalLB's webhook must answer: $when", async ({ replicas, annotations, asked }) => {
  const hook = (name: string, group: string) => ({
    clientConfig: { service: { namespace: 'infra', name } },
    rules: [{ apiGroups: [group] }],
  })
  const found: Record<string, object[]> = {
    ValidatingWebhookConfiguration: [{ webhooks: [hook('metallb', 'metallb.io'), hook('other', 'apps')] }],
    Deployment: [{ kind: 'Deployment', metadata: { annotations }, spec: { replicas } }],
  }
  const api = { list: async ({ kind }: { kind: string }) => found[kind] ?? [] } as unknown as KubeApi
  const names = [...asked, 'other'].map((name) => `webhook infra/${name}`)
  expect((await readExtensions(api)).map(({ what }) => what)).toEqual(names)
})
