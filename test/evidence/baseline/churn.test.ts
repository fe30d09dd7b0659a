import { expect, test } from 'vitest'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { watchChurn } from '../../../src/evidence/baseline/churn.ts'

const kinds: Record<string, { group: string; kind: string }> = {
  pods: { group: '/api/v1', kind: 'Pod' },
  namespaces: { group: '/api/v1', kind: 'Namespace' },
  endpointslices: { group: '/apis/discovery.k8s.io/v1', kind: 'EndpointSlice' },
  networkpolicies: { group: '/apis/networking.k8s.io/v1', kind: 'NetworkPolicy' },
}
const object = (name: string, rest: object = {}, metadata: object = {}): object => ({
  metadata: { name, namespace: 'shop', resourceVersion: '7', ...metadata },
  ...rest,
})
const ownedBy = (kind: string, name: string) => ({ ownerReferences: [{ kind, name }] })

/** An API with these objects and events. After the events of `pods` the watch ends. */
function scene(at: Record<string, object[]>, events: Record<string, [string, object][]>) {
  const stop = new AbortController()
  const api = {
    list: async () => [{ apiVersion: 'batch/v1', kind: 'CronJob', metadata: { name: 'report', namespace: 'shop' } }],

    raw: async (path: string) => {
      const items = at[path.split('/').at(-1) ?? '']
      const resources = Object.entries(kinds)
        .filter(([, { group }]) => group === path)
        .map(([name, { kind }]) => ({ name, kind }))
      const body = path.endsWith('v1') ? { resources } : { metadata: { resourceVersion: '9' }, items: items ?? [] }
      return { status: 200, body: JSON.stringify(body) }
    },
    async *follow(path: string, { signal }: { signal: AbortSignal }) {
      const name = path.split('?')[0]?.split('/').at(-1) ?? ''
      for (const [type, one] of events[name] ?? []) yield { type, object: one }
      if (name === 'pods') setImmediate(() => stop.abort())
      await new Promise((_, reject) => {
        signal.addEventListener('abort', () => reject(signal.reason), { once: true })
      })
    },
  } as unknown as KubeApi
  const clock = {
    nowMs: () => 1_000,
    sleep: (_: number, signal?: AbortSignal) =>
      new Promise<void>((_, reject) => signal?.addEventListener('abort', () => reject(signal.reason), { once: true })),
  }
  return { api, options: { clock, durationMs: 60_000, signal: stop.signal } }
}

test('only changes that kube-router reacts to are reported', async () => {
  const running = { status: { phase: 'Running', podIP: '10.42.0.9', conditions: [] } }
  const { api, options } = scene(
    { pods: [object('web-0', running)] },
    {
      pods: [
        ['MODIFIED', object('web-0', { status: { ...running.status, conditions: [{ type: 'Ready' }] } })],
        ['MODIFIED', object('web-0', { status: { ...running.status, phase: 'Succeeded' } })],
        ['DELETED', object('web-0', running)],
      ],
      endpointslices: [['ADDED', object('web-x1', { endpoints: [] }, ownedBy('Service', 'web'))]],
      networkpolicies: [['ADDED', object('allow', { spec: {} })]],
      namespaces: [['ADDED', { metadata: { name: 'new', resourceVersion: '7' } }]],
    },
  )
  const reported: string[] = []
  const { churn, problem } = await watchChurn(api, {
    ...options,
    onChurn: ({ kind, verb, namespace, name, owner }) => reported.push(`${kind} ${verb} ${namespace}/${name} ${owner}`),
  })
  expect(reported.toSorted()).toEqual([
    'EndpointSlice added shop/web-x1 Service/web',
    'Namespace added /new null',
    'NetworkPolicy added shop/allow null',
    'Pod deleted shop/web-0 null',
    'Pod modified shop/web-0 null',
  ])
  expect(churn).toHaveLength(5)
  expect(churn.every(({ atMs }) => atMs === 1_000)).toBe(true)
  expect(problem).toBeNull()
})

test("the owner of a Job's pod is the CronJob, even if the Job is already deleted", async () => {
  const { api, options } = scene(
    {},
    {
      pods: [
        ['ADDED', object('b', {}, ownedBy('Job', 'report-29000001'))],
        ['ADDED', object('c', {}, ownedBy('Job', 'by-hand'))],
        ['ADDED', object('d', {}, ownedBy('ReplicaSet', 'web-5d'))],
      ],
    },
  )
  const { churn } = await watchChurn(api, options)
  expect(churn.map(({ owner }) => owner)).toEqual(['CronJob/report', 'Job/by-hand', 'ReplicaSet/web-5d'])
})

test('if the API refuses one kind, the others are still watched and the reason is reported', async () => {
  const { api, options } = scene({}, { pods: [['ADDED', object('a')]] })
  const follow = api.follow
  api.follow = (path, rest) => {
    if (path.includes('networkpolicies')) throw new KubeError(403, 'networkpolicies is forbidden')
    return follow(path, rest)
  }
  const { churn, problem } = await watchChurn(api, options)
  expect(churn).toHaveLength(1)
  expect(problem).toBe('networkpolicies is forbidden')
})
