import { expect, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import {
  applicationOfCilium,
  exportedRelease,
  mayHaveSecrets,
  readInstalled,
} from '../../../src/changes/release/exported.ts'
import { releaseRecord } from '../../simulator/cluster/cilium.ts'

const values = '# why\nkubeProxyReplacement: false\ntls: {ca: {key: c2VjcmV0LXNlY3JldC1zZWNyZXQ=}}\n'
const release = { version: '1.18.6', values }
const files = new Map(exportedRelease(release, 'https://helm.cilium.io').map(({ name, text }) => [name, text]))

test('every form has the same version and the same values', () => {
  expect(files.get('values.yaml')).toBe(`# For Cilium's chart 1.18.6\n${values}`)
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

test('helmchart.yaml takes a packed chart out of the object only if helm has installed another', () => {
  const specOf = (one) => parse(exportedRelease(one, 'https://helm.cilium.io').at(-1).text).spec
  expect(specOf(release)).not.toHaveProperty('chartContent')
  expect(specOf({ ...release, isPastChartObject: true }).chartContent).toBe('')
})

test('secrets are noticed', () => {
  expect(mayHaveSecrets(release)).toBe(true)
  expect(mayHaveSecrets({ ...release, values: 'kubeProxyReplacement: false\n' })).toBe(false)
})

const cluster = (spec, ...records) => ({
  get: async () => spec && { metadata: { name: 'cilium' }, spec },
  list: async () => records,
})

test("version and values are those of helm's record, with the comments of the HelmChart object", async () => {
  const object = { version: '1.19.4', valuesContent: '# why\na: 1\ngone: true\n' }
  expect(await readInstalled(cluster(object, releaseRecord('1.20.0', 'a: 2\nb: 3')))).toEqual({
    version: '1.20.0',
    values: '# why\na: 2\nb: 3\n',
    chartObject: { isAsInstalled: false },
    isPastChartObject: true,
  })
})

test('a chart from a file or from an OCI repository has its version, and a failed installation is no release', async () => {
  const object = { chartContent: 'AAAA', valuesContent: values }
  expect(await readInstalled(cluster(object, releaseRecord('1.18.6', values)))).toEqual({
    ...release,
    chartObject: { isAsInstalled: true },
  })
  expect(await readInstalled(cluster(null, releaseRecord('1.20.0+0a1b2c', '')))).toMatchObject({ version: '1.20.0' })
  expect(await readInstalled(cluster(object))).toBeNull()
})

const applicationFor = (values, repo = 'https://helm.cilium.io') =>
  parse(exportedRelease({ version: '1.19.4', values }, repo).find(({ name }) => name === 'argocd.yaml').text)

test('the Application has the installed release, and deleting it leaves Cilium', () => {
  const { metadata, spec } = applicationFor('a: 1\nhubble: {enabled: false}', 'oci://quay.io/cilium/charts')
  expect(metadata).not.toHaveProperty('finalizers')
  expect(spec.destination.namespace).toBe('kube-system')
  expect(spec.source).toEqual({
    repoURL: 'quay.io/cilium/charts',
    chart: 'cilium',
    targetRevision: '1.19.4',
    helm: { releaseName: 'cilium', valuesObject: { a: 1, hubble: { enabled: false } } },
  })
})

test.each([
  ['a: 1', { hubble: { tls: { auto: { method: 'cronJob' } } } }],
  ['hubble: {tls: {auto: {method: certmanager}}}', { hubble: { tls: { auto: { method: 'certmanager' } } } }],
  ['clustermesh: {useAPIServer: true}', { clustermesh: { apiserver: { tls: { auto: { method: 'cronJob' } } } } }],
])('under Argo CD, helm makes no certificate for %j', (values, wanted) => {
  expect(applicationFor(values).spec.source.helm.valuesObject).toMatchObject(wanted)
})

test("Cilium is Argo CD's only while the Application that has marked it exists", async () => {
  const annotations = { 'argocd.argoproj.io/tracking-id': 'net:apps/DaemonSet:kube-system/cilium' }
  const having = (name, spec = {}) => ({
    get: async () => ({ metadata: { name: 'cilium', annotations } }),
    list: async () => [{ metadata: { namespace: 'argocd', name }, spec }],
  })
  expect(await applicationOfCilium(having('net'))).toEqual({ namespace: 'argocd', name: 'net', syncs: false })
  expect(await applicationOfCilium(having('net', { syncPolicy: { automated: {} } }))).toMatchObject({ syncs: true })
  expect(await applicationOfCilium(having('shop'))).toBeUndefined()
})
