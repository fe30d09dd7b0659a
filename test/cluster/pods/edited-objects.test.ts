import { gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { editedFields, readEditedObjects } from '../../../src/cluster/pods/edited-objects.ts'

/** An object that K3s has applied, with the fields that each manager has written last. */
const object = (applied: object, live: object, writers: Record<string, object>) => ({
  apiVersion: 'v1',
  kind: 'Any',
  ...live,
  metadata: {
    name: 'one',
    annotations: { 'objectset.rio.cattle.io/applied': gzipSync(JSON.stringify(applied)).toString('base64') },
    managedFields: Object.entries(writers).map(([manager, fieldsV1]) => ({ manager, fieldsV1 })),
  },
})

const long = 'x'.repeat(64)
const corefile = { 'f:data': { 'f:Corefile': {} } }
const texts = [{ data: { Corefile: long } }, { data: { Corefile: `${long} and more`, NodeHosts: 's1' } }] as const

test('a long text counts as edited by who wrote it last, because K3s records only its beginning', () => {
  expect(editedFields(object(...texts, { 'kubectl-edit': corefile }))).toEqual(['data.Corefile'])
  expect(editedFields(object(...texts, { 'deploy@s2': corefile }))).toEqual([])
  expect(editedFields(object(...texts, { 'deploy@s2': corefile, 'kustomize-controller': corefile }))).toEqual([])
})

test('a field that the manifest does not set is safe', () => {
  expect(editedFields(object(...texts, { 'k3s-supervisor@s1': { 'f:data': { 'f:NodeHosts': {} } } }))).toEqual([])
})

test('an item of a list is found by its key, and an edit that was undone is none', () => {
  const withImage = (image: string) => ({ spec: { containers: [{ name: 'log' }, { name: 'dns', image }] } })
  const writers = { 'kubectl-set': { 'f:spec': { 'f:containers': { 'k:{"name":"dns"}': { 'f:image': {} } } } } }
  expect(editedFields(object(withImage('a'), withImage('b'), writers))).toEqual(['spec.containers.image'])
  expect(editedFields(object(withImage('a'), withImage('a'), writers))).toEqual([])
})

test("a list that is written as a whole may have the API's defaults, but no further item", () => {
  const withRules = (...ingress: object[]) => ({ spec: { ingress } })
  const [applied, defaulted] = [{ ports: [{ port: 80 }] }, { ports: [{ port: 80, protocol: 'TCP' }] }]
  const writers = { migrate: { 'f:spec': { 'f:ingress': {} } } }
  expect(editedFields(object(withRules(applied), withRules(defaulted), writers))).toEqual([])
  expect(editedFields(object(withRules(applied), withRules(defaulted, {}), writers))).toEqual(['spec.ingress'])
})

test('an empty list that a controller fills is no edit', () => {
  expect(
    editedFields(object({ rules: [] }, { rules: [{ verbs: ['get'] }] }, { controller: { 'f:rules': {} } })),
  ).toEqual([])
})

test('in a manifest of the owner, a field that the API drops is no edit', () => {
  const applied = { spec: { misspelt: 1 } }
  expect(editedFields(object(applied, {}, {}))).toEqual([])
})

test("of K3s' own manifests, any deleted field is an edit", () => {
  const withLimits = (limits) => ({ spec: { containers: [{ name: 'dns', resources: { limits } }] } })
  const fieldsOf = (live, annotations = { default: 'true' }) => {
    const one = object({ ...withLimits({ memory: '170Mi' }), metadata: { annotations: { default: 'true' } } }, live, {})
    Object.assign(one.metadata.annotations, annotations, {
      'objectset.rio.cattle.io/owner-gvk': 'k3s.cattle.io/v1, Kind=Addon',
      'objectset.rio.cattle.io/owner-name': 'coredns',
    })
    return editedFields(one)
  }
  expect(fieldsOf(withLimits(undefined))).toEqual(['spec.containers.resources.limits'])
  expect(fieldsOf(withLimits({ memory: '170Mi' }))).toEqual([])
  expect(fieldsOf(withLimits({ memory: '170Mi' }), {})).toEqual(['metadata.annotations.default'])
})

const addon = (name, kinds) => ({ metadata: { name, annotations: { 'addon.k3s.cattle.io/gvks': kinds } } })
const ownedBy = (owner, name = 'one') => ({
  metadata: {
    name,
    annotations: {
      'objectset.rio.cattle.io/owner-gvk': 'k3s.cattle.io/v1, Kind=Addon',
      'objectset.rio.cattle.io/owner-name': owner,
    },
  },
})

test('the objects of each Addon are counted, and a usual add-on of which nothing is left is named', async () => {
  const objects = {
    Addon: [
      addon('rolebindings'),
      addon('coredns', 'apps/v1, Kind=Deployment'),
      addon('traefik', 'helm.cattle.io/v1, Kind=HelmChart'),
      addon('apps', '/v1, Kind=Namespace;batch/v1, Kind=Job;helm.cattle.io/v1, Kind=HelmChart'),
    ],
    Deployment: [ownedBy('coredns'), ownedBy('local-storage')],
    HelmChart: [ownedBy('apps'), ownedBy('apps', 'two')],
  }
  expect((await readEditedObjects({ list: async ({ kind }) => objects[kind] ?? [] })).owned).toEqual([
    { addon: 'coredns', kind: 'Deployment', count: 1 },
    { addon: 'traefik', kind: 'HelmChart', count: 0 },
    { addon: 'apps', kind: 'HelmChart', count: 2 },
    { addon: 'metrics-server-deployment', kind: 'Addon', count: 0 },
  ])
})

test('a kind that the API no longer serves is not counted, nor is its namesake of another group', async () => {
  const kinds = [
    'policy/v1beta1, Kind=PodSecurityPolicy',
    'traefik.containo.us/v1alpha1, Kind=IngressRoute',
    'traefik.io/v1alpha1, Kind=IngressRoute',
    'apps/v1, Kind=Deployment',
  ]
  const served = {
    'k3s.cattle.io/v1': [addon('apps', kinds.join(';'))],
    'traefik.io/v1alpha1': [ownedBy('apps')],
    'apps/v1': [],
  }
  const list = async ({ apiVersion }, { mustBeServed }) => {
    if (mustBeServed && !served[apiVersion]) throw new KubeError(404, 'not served')
    return served[apiVersion] ?? []
  }
  expect(await readEditedObjects({ list })).toEqual({
    found: [],
    owned: [{ addon: 'apps', kind: 'Deployment', count: 0 }],
    incomplete: [],
  })
})

test("other programs' objects with wrangler's label do not count as too many", async () => {
  const ofCoredns = 'objectset.rio.cattle.io/hash in (bce283298811743a0386ab510f2f67ef74240c57)'
  const list = async ({ kind }, { labelSelector }) => {
    if (kind === 'Addon') return [addon('coredns', '/v1, Kind=ConfigMap')]
    return labelSelector === ofCoredns ? [ownedBy('coredns')] : Array(2_000).fill({ metadata: { name: 'of-fleet' } })
  }
  expect(await readEditedObjects({ list })).toMatchObject({ owned: [{ addon: 'coredns', count: 1 }], incomplete: [] })
})
