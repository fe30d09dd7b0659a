import { expect, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { exportedRelease, hasSecrets } from '../../../src/cluster/release/exported.ts'

const values = '# why\nkubeProxyReplacement: false\ntls: {ca: {key: c2VjcmV0LXNlY3JldC1zZWNyZXQ=}}\n'
const release = { version: '1.18.6', values }
const files = new Map(exportedRelease(release, 'https://helm.cilium.io').map(({ name, text }) => [name, text]))

test('every form has the same version and the same values', () => {
  expect(files.get('values.yaml')).toBe(values)
  const [repository, flux] = parseAllDocuments(files.get('flux.yaml') ?? '').map((one) => one.toJS())
  expect(repository).toMatchObject({ kind: 'HelmRepository', spec: { url: 'https://helm.cilium.io' } })
  expect(flux.spec.chart.spec).toEqual({
    chart: 'cilium',
    version: '1.18.6',
    sourceRef: { kind: repository.kind, name: repository.metadata.name },
  })
  expect(flux.spec.values).toEqual(parse(values))
  // Flux looks for a release of this name in the namespace of the object.
  expect([flux.spec.releaseName, flux.metadata.namespace]).toEqual(['cilium', 'kube-system'])
  expect(parse(files.get('helmchart.yaml') ?? '')).toMatchObject({
    spec: { version: '1.18.6', valuesContent: values, failurePolicy: 'abort' },
  })
})

test('secrets are noticed', () => {
  expect(hasSecrets(release)).toBe(true)
  expect(hasSecrets({ ...release, values: 'kubeProxyReplacement: false\n' })).toBe(false)
})
