import { expect, test } from 'vitest'
import { yamlText } from '../../../src/base/yaml-text.ts'
import { readManifests } from '../../../src/cluster/chart/manifests.ts'
import { titleOf } from '../../../src/cluster/values/chart-objects.ts'

const object = (kind: string, name: string, more = {}, namespace = 'kube-system') => ({
  apiVersion: 'v1',
  kind,
  metadata: { name, namespace },
  ...more,
})
const agents = (pod: object) => object('DaemonSet', 'cilium', { spec: { template: { spec: pod } } })
const read = (...objects: object[]) => readManifests(objects.map((one) => yamlText(one)).join('---\n'))
const named = (...objects: object[]) =>
  read(...objects).references.map(({ object, entries, isDispensable }) =>
    [titleOf(object), ...entries, ...(isDispensable ? ['(dispensable)'] : [])].join(' '),
  )
const mounting = (secretName: string) => agents({ volumes: [{ name: 'v', secret: { secretName } }] })

test.each([
  [mounting('keys'), 'Secret kube-system/keys'],
  [agents({ volumes: [{ configMap: { name: 'c', items: [{ key: 'a' }] } }] }), 'ConfigMap kube-system/c a'],
  [agents({ volumes: [{ projected: { sources: [{ secret: { name: 's' } }] } }] }), 'Secret kube-system/s'],
  [agents({ volumes: [{ persistentVolumeClaim: { claimName: 'p' } }] }), 'PersistentVolumeClaim kube-system/p'],
  [
    agents({ initContainers: [{ env: [{ valueFrom: { secretKeyRef: { name: 's', key: 'k' } } }] }] }),
    'Secret kube-system/s k',
  ],
  [agents({ containers: [{ envFrom: [{ configMapRef: { name: 'c' } }] }] }), 'ConfigMap kube-system/c'],
  [agents({ serviceAccountName: 'a' }), 'ServiceAccount kube-system/a'],
  [agents({ priorityClassName: 'high' }), 'PriorityClass high'],
  [agents({ runtimeClassName: 'crun' }), 'RuntimeClass crun'],
  [agents({ imagePullSecrets: [{ name: 'login' }] }), 'Secret kube-system/login (dispensable)'],
  [
    object('StatefulSet', 's', { spec: { volumeClaimTemplates: [{ spec: { storageClassName: 'ssd' } }] } }),
    'StorageClass ssd',
  ],
  [object('Ingress', 'ui', { spec: { ingressClassName: 'nginx' } }), 'IngressClass nginx (dispensable)'],
  [object('Certificate', 'c', { spec: { issuerRef: { name: 'ca' } } }), 'Issuer kube-system/ca'],
  [object('Certificate', 'c', { spec: { issuerRef: { name: 'ca', kind: 'ClusterIssuer' } } }), 'ClusterIssuer ca'],
  [object('ConfigMap', 'dashboard', { data: { json: 'x'.repeat(200_000) } }, 'monitoring'), 'Namespace monitoring'],
])('manifest %# refers to an object', (manifest, title) => {
  expect(named(manifest)).toEqual([title])
})

test.each([
  ['is optional', [agents({ volumes: [{ secret: { secretName: 'keys', optional: true } }] })]],
  ['the chart creates', [mounting('keys'), object('Secret', 'keys')]],
  ['cert-manager creates', [mounting('keys'), object('Certificate', 'c', { spec: { secretName: 'keys' } })]],
  ['a Job creates', [mounting('keys'), object('Job', 'j', { spec: { env: [{ value: 'certs:\n- name: keys\n' }] } })]],
  ['every cluster has', [agents({ priorityClassName: 'system-node-critical', serviceAccountName: 'default' })]],
  ['is only a label', [agents({ nodeSelector: { secret: 'yes' } })]],
  ['is no name', [mounting('../../pods')]],
])('nothing is looked up that %s', (_what, manifests) => {
  expect(named(...manifests)).toEqual([])
})

test('an object of that name in another namespace, or a longer name in a Job, is not the one', () => {
  const others = [object('Secret', 'keys', {}, 'other'), object('Job', 'j', { spec: { args: ['--name=keys-2'] } })]
  expect(named(mounting('keys'), ...others)).toEqual(['Secret kube-system/keys', 'Namespace other'])
})

test('an object is named once, with all its keys, and is needed if any pod needs it', () => {
  const env = ['a', 'b'].map((key) => ({ valueFrom: { secretKeyRef: { name: 's', key } } }))
  expect(named(agents({ imagePullSecrets: [{ name: 's' }], containers: [{ env }] }))).toEqual([
    'Secret kube-system/s a b',
  ])
})

test('the TCP ports on the nodes are listed', () => {
  const ports = [{ containerPort: 80 }, { hostPort: 9962 }, { hostPort: 53, protocol: 'UDP' }]
  const service = object('Service', 'mesh', { spec: { ports: [{ port: 2379, nodePort: 32_379 }, { nodePort: null }] } })
  expect(read(agents({ containers: [{ ports }] }), service).ports).toEqual([
    { kind: 'host port', port: 9962, by: 'DaemonSet cilium' },
    { kind: 'NodePort', port: 32_379, by: 'Service mesh' },
  ])
})

test('an edit of cilium-config is kept if the chart writes the same value, or none', () => {
  const config = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'cilium-config' }, data: { a: '1', b: '1' } }
  expect(readManifests(yamlText(config), { a: '1', b: '2', c: '3' }).keptEdits).toEqual(['a', 'c'])
})
