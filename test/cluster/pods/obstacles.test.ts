import { expect, test } from 'vitest'
import type { KindRef, KubeApi, KubeObject } from '../../../src/access/kube/api.ts'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { readObstacles } from '../../../src/cluster/pods/obstacles.ts'

/** An API that serves these kinds; an error is what it answers. */
const api = (kinds: Record<string, object[] | Error>) =>
  ({
    async list({ kind, apiVersion }: KindRef): Promise<KubeObject[]> {
      const found = kinds[kind] ?? new KubeError(404, `no ${kind}`)
      if (found instanceof Error) throw found
      return found.map((object) => ({ apiVersion, kind, metadata: { name: 'x' }, ...object }))
    },
  }) as unknown as KubeApi

const metadata = (name: string) => ({ name, namespace: 'shop' })

test('reads budgets, webhooks with failurePolicy Fail, Argo CD with automatic sync, and volumes', async () => {
  const hook = (name: string, failurePolicy?: string, service?: object) => ({
    name,
    ...(failurePolicy === undefined ? {} : { failurePolicy }),
    clientConfig: service === undefined ? { url: 'https://x' } : { service },
    rules: [{ resources: ['pods', 'deployments'] }],
  })
  const facts = await readObstacles(
    api({
      PodDisruptionBudget: [
        {
          metadata: metadata('web'),
          status: { disruptionsAllowed: 0, currentHealthy: 1, desiredHealthy: 1, expectedPods: 1 },
        },
        { metadata: metadata('selects-nothing'), status: { expectedPods: 0 } },
      ],
      ValidatingWebhookConfiguration: [
        {
          metadata: { name: 'cert-manager' },
          webhooks: [hook('a', 'Fail', { namespace: 'cm', name: 'wh' }), hook('b', 'Ignore'), hook('c')],
        },
      ],
      MutatingWebhookConfiguration: [],
      Application: [
        { metadata: metadata('auto'), spec: { syncPolicy: { automated: {} } } },
        { metadata: metadata('by-hand'), spec: {} },
        { metadata: metadata('paused'), spec: { syncPolicy: { automated: { enabled: false, prune: true } } } },
        { metadata: metadata('on'), spec: { syncPolicy: { automated: { enabled: true } } } },
      ],
      PersistentVolume: [
        {
          metadata: { name: 'pv1' },
          spec: { accessModes: ['ReadWriteMany'], csi: { driver: 'driver.longhorn.io' }, claimRef: metadata('data') },
        },
        { metadata: { name: 'pv2' }, spec: { nfs: { server: 'x' } } },
        ...[
          { nfs: { server: 'fd00::9' } },
          { iscsi: { targetPortal: '10.43.0.9:3260' } },
          { csi: { driver: 'smb.csi.k8s.io', volumeAttributes: { source: '//me:hunter2@Files.shop.svc/a b' } } },
          { csi: { driver: 'mine', volumeAttributes: { source: 'hunter2' } } },
        ].map((spec) => ({ metadata: { name: 'pv' }, spec })),
      ],
    }),
  )
  expect(facts).toEqual({
    unread: {},
    rangeHolders: { found: [], incomplete: [] },
    editedObjects: { found: [], incomplete: [] },
    disruptionBudgets: [{ namespace: 'shop', name: 'web', allowed: 0, healthy: 1, wanted: 1 }],
    webhooks: [
      {
        kind: 'ValidatingWebhookConfiguration',
        configuration: 'cert-manager',
        name: 'a',
        service: { namespace: 'cm', name: 'wh' },
        resources: ['deployments', 'pods'],
        newPods: null,
      },
      expect.objectContaining({ name: 'c', service: null }),
    ],
    argo: ['auto', 'on'].map(metadata),
    volumes: [
      { name: 'pv1', claim: 'shop/data', kind: 'driver.longhorn.io', accessModes: ['ReadWriteMany'] },
      { name: 'pv2', claim: null, kind: 'nfs', accessModes: [], server: 'x' },
      ...['fd00::9', '10.43.0.9', 'files.shop.svc'].map((server) => expect.objectContaining({ server })),
      { name: 'pv', claim: null, kind: 'mine', accessModes: [] },
    ],
  })
})

test('a kind that the cluster does not have is empty; one that cannot be read is named', async () => {
  const facts = await readObstacles(
    api({ PodDisruptionBudget: new KubeError(403, 'forbidden'), PersistentVolume: [{ spec: { csi: 'what' } }] }),
  )
  expect(facts.unread).toEqual({
    PodDisruptionBudget: 'forbidden',
    PersistentVolume: expect.stringMatching(/^PersistentVolume x: spec/),
  })
  expect(facts.argo).toEqual([])
})
