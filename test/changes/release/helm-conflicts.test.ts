import { expect, test } from 'vitest'
import type { KindRef, KubeApi, KubeObject } from '../../../src/access/kube/api.ts'
import { retryAfterFailure, returnConfigToHelm } from '../../../src/changes/release/helm-conflicts.ts'

/** Notes what is changed. */
function cluster(managers: readonly string[], releases: readonly string[]) {
  const done: unknown[] = []
  const managedFields = managers.map((manager) => ({ manager, fieldsV1: {} }))
  const record = (status: string, index: number) =>
    ({ metadata: { name: `v${index + 1}`, labels: { status } } }) as unknown as KubeObject
  const kube = {
    get: async () => ({ metadata: { name: 'cilium-config', managedFields } }),
    list: async () => releases.map(record),
    patch: async (_kind: KindRef, name: string, _namespace: string, patch: object) => done.push([name, patch]),
    delete: async ({ kind }: KindRef, name: string) => done.push(`${kind} ${name}`),
  } as unknown as KubeApi
  return { kube, done }
}

test('fields that others changed in cilium-config belong to helm again', async () => {
  const { kube, done } = cluster(['helm', 'kubectl-patch'], [])
  await returnConfigToHelm(kube)
  expect(done).toEqual([['cilium-config', { metadata: { managedFields: [{ manager: 'helm', fieldsV1: {} }] } }]])
})

test.each([[['helm']], [['kubectl-create']], [[]]])('a ConfigMap of %j stays as it is', async (managers) => {
  const { kube, done } = cluster(managers, [])
  await returnConfigToHelm(kube)
  expect(done).toEqual([])
})

const keepsCilium = ['cilium', { spec: { failurePolicy: 'abort' } }]

test('after a failed upgrade, its record and its Job go, so that K3s tries again, under our failure policy', async () => {
  const { kube, done } = cluster([], ['superseded', 'deployed', 'failed'])
  await retryAfterFailure(kube)
  expect(done).toEqual([keepsCilium, 'Secret v3', 'Job helm-install-cilium'])
})

test.each([[['deployed']], [['pending-install']], [[]]])('releases %j are left alone', async (releases) => {
  const { kube, done } = cluster([], releases)
  await retryAfterFailure(kube)
  expect(done).toEqual([])
})

test('so it does after a failed first installation', async () => {
  const { kube, done } = cluster([], ['failed'])
  await retryAfterFailure(kube)
  expect(done).toEqual([keepsCilium, 'Secret v1', 'Job helm-install-cilium'])
})

test('no Job is started that would uninstall Cilium if it failed again', async () => {
  const { kube, done } = cluster([], ['deployed', 'failed'])
  kube.get = async () => ({ spec: { failurePolicy: 'reinstall' } })
  await expect(retryAfterFailure(kube)).rejects.toThrow('has failurePolicy: reinstall')
  expect(done).toEqual([])
})
