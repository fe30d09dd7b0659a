import { expect, test } from 'vitest'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { readInstallation } from '../../../src/cluster/cilium/installation.ts'

const api = (objects) => ({
  get: async ({ kind }) => objects[kind] ?? null,
  list: async ({ kind }) => objects[kind] ?? [],
})
const ofHelm = { 'meta.helm.sh/release-name': 'cilium', 'meta.helm.sh/release-namespace': 'kube-system' }
const daemonSet = (labels, image = 'registry.example.org:5000/cilium:v1.20.1@sha256:0a1b') => ({
  DaemonSet: { metadata: { labels, annotations: ofHelm }, spec: { template: { spec: { containers: [{ image }] } } } },
})

test.each([
  [{}, null],
  [
    { 'helm.toolkit.fluxcd.io/name': 'cni', 'helm.toolkit.fluxcd.io/namespace': 'flux' },
    { kind: 'HelmRelease', namespace: 'flux', name: 'cni' },
  ],
  [{ 'app.kubernetes.io/instance': 'cni' }, { kind: 'Application', namespace: '', name: 'cni' }],
])("the agents' version, and who has adopted helm's release: %j", async (labels, manager) => {
  expect(await readInstallation(api(daemonSet(labels)))).toMatchObject({ agentVersion: '1.20.1', manager })
})

test('a tag that is no version is none', async () => {
  expect((await readInstallation(api(daemonSet({}, 'cilium:latest')))).agentVersion).toBeNull()
})

test('policies of both kinds are listed', async () => {
  const policies = {
    CiliumNetworkPolicy: [{ metadata: { namespace: 'shop', name: 'db' } }],
    CiliumClusterwideNetworkPolicy: [{ metadata: { name: 'hosts' } }],
  }
  expect((await readInstallation(api(policies))).policies).toEqual(['shop/db', 'hosts'])
})

test('what could not be read is not empty', async () => {
  const list = () => Promise.reject(new KubeError(403, 'forbidden'))
  expect((await readInstallation({ ...api({}), list })).error).toMatch('forbidden')
})
