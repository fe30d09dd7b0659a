import { expect, test } from 'vitest'
import { KubeUnreachableError } from '../../../../src/access/kube/errors.ts'
import { stuckSchema } from '../../../../src/rollback/recovery/stuck/facts.ts'
import { readStuck } from '../../../../src/rollback/recovery/stuck/read.ts'
import { aNamespace, anObject, aPod, StuckApi, terminating } from '../../../support/stuck-api.ts'

const event = (name: string, uid: string, reason: string, lastTimestamp: string) =>
  anObject('Event', 'shop', name, {}, { involvedObject: { uid }, reason, message: `${reason}!`, lastTimestamp })
const namesOf = (found: readonly { name: string }[]) => found.map(({ name }) => name).sort()

test('reads pods that may be stuck, and leaves out others', async () => {
  const running = { containerStatuses: [{ state: { running: {} } }] }
  const creating = { phase: 'Pending', containerStatuses: [{ state: { waiting: { reason: 'ContainerCreating' } } }] }
  const api = new StuckApi([
    aPod('fine', {}, running),
    aPod('going', { ...terminating, finalizers: ['a.example/b'] }),
    aPod('evicted', {}, { phase: 'Failed', reason: 'Evicted', message: 'disk' }),
    aPod('of-a-job', { ownerReferences: [{ kind: 'Job', name: 'report' }] }, { phase: 'Failed' }),
    aPod('done', {}, { phase: 'Succeeded' }),
    aPod('creating', {}, { ...creating, startTime: '2026-11-21T09:30:00Z' }),
    aPod('begun', {}, { ...creating, initContainerStatuses: [{ lastState: { terminated: {} } }] }),
    aPod('unplaced', {}, { phase: 'Pending' }, ''),
    aPod('bare', { ownerReferences: [] }, { phase: 'Unknown' }),
    aPod(
      'lost',
      {},
      { phase: 'Failed', containerStatuses: [{ state: { terminated: { reason: 'ContainerStatusUnknown' } } }] },
    ),
    event('e1', 'u-creating', 'Scheduled', '2026-11-21T09:30:00Z'),
    event('e2', 'u-creating', 'FailedCreatePodSandBox', '2026-11-21T09:40:00Z'),
    // Anyone can write events about any uid, in their own namespace.
    aPod('theirs', { namespace: 'tenant' }, { phase: 'Unknown' }),
    { ...event('e3', 'u-creating', 'Forged', '2026-11-21T09:50:00Z'), metadata: { name: 'e3', namespace: 'tenant' } },
  ])
  const facts = await readStuck(api.kube)
  expect(stuckSchema.parse(facts)).toEqual(facts)
  expect(namesOf(facts.pods)).toEqual(['bare', 'creating', 'evicted', 'going', 'lost', 'theirs'])
  const pod = (name: string) => facts.pods.find((one) => one.name === name)
  expect(pod('going')).toMatchObject({
    dueMs: Date.parse('2026-11-21T09:00:00Z'),
    graceSeconds: 30,
    finalizers: ['a.example/b'],
    owner: 'ReplicaSet/web-5d9',
    isStatic: false,
  })
  expect(pod('creating')).toMatchObject({
    begun: false,
    waiting: 'ContainerCreating',
    sinceMs: Date.parse('2026-11-21T09:30:00Z'),
    lastEvent: { reason: 'FailedCreatePodSandBox' },
  })
  expect(pod('bare')?.owner).toBeNull()
  expect(pod('lost')?.reason).toBe('ContainerStatusUnknown')
  // Facts are part of plans, and a pod's settings may be secret.
  expect(JSON.stringify(facts)).not.toContain('s3cret')
})

test('reads what is left in a namespace that is being deleted, in every API group', async () => {
  const condition = (type: string, status: string) => ({ type, status, reason: 'r', message: 'm' })
  const api = new StuckApi([
    aNamespace('old', { deletionTimestamp: '2026-11-21T09:00:00Z' }, [
      condition('NamespaceContentRemaining', 'True'),
      condition('NamespaceDeletionDiscoveryFailure', 'False'),
    ]),
    aNamespace('shop'),
    anObject('Widget', 'old', 'held', { deletionTimestamp: '2026-11-21T09:00:00Z', finalizers: ['a.example/b'] }),
    anObject('Secret', 'old', 'token', {}, { data: { token: 's3cret' } }),
    anObject('Event', 'old', 'event', {}, { involvedObject: {} }),
    anObject('Widget', 'shop', 'elsewhere', {}),
  ])
  const facts = await readStuck(api.kube)
  expect(namesOf(facts.namespaces)).toEqual(['old'])
  const [old] = facts.namespaces
  expect(old?.specFinalizers).toEqual(['kubernetes'])
  expect(old?.conditions.map(({ type }) => type)).toEqual(['NamespaceContentRemaining'])
  expect(old?.unread).toEqual([])
  expect(namesOf(old?.remaining ?? [])).toEqual(['held', 'token'])
  expect(old?.remaining.find(({ name }) => name === 'held')).toEqual({
    apiVersion: 'shop.example/v1',
    kind: 'Widget',
    plural: 'widgets',
    namespace: 'old',
    name: 'held',
    uid: 'u-held',
    dueMs: Date.parse('2026-11-21T09:00:00Z'),
    finalizers: ['a.example/b'],
  })
  expect(JSON.stringify(facts)).not.toContain('s3cret')
})

test('a group that does not answer is named', async () => {
  const api = new StuckApi([aNamespace('old', { deletionTimestamp: '2026-11-21T09:00:00Z' })])
  api.raw.set('/apis/shop.example/v1', { status: 503, body: 'service unavailable' })
  const [old] = (await readStuck(api.kube)).namespaces
  expect(old).toMatchObject({ remaining: [], unread: [{ what: 'shop.example/v1', why: 'HTTP 503' }] })
})

test('objects with an unknown format, or with names that would change the path, are reported', async () => {
  const api = new StuckApi([
    aNamespace('old', { deletionTimestamp: '2026-11-21T09:00:00Z' }),
    anObject('Widget', 'old', '../../secrets', {}),
  ])
  const [old] = (await readStuck(api.kube)).namespaces
  expect(old).toMatchObject({
    remaining: [],
    unread: [{ what: 'widgets of shop.example/v1', why: 'the answer has an unknown format' }],
  })
  const strange = new StuckApi([anObject('Pod', 'shop', 'x', {}, { spec: 3, status: {} })])
  expect((await readStuck(strange.kube)).error).toMatch(/^Pod shop\/x: spec: /)
})

test('an API that does not answer is a fact, not an error', async () => {
  const api = new StuckApi([])
  api.kube.list = () => Promise.reject(new KubeUnreachableError('no server'))
  expect(await readStuck(api.kube)).toEqual({ error: 'no server', pods: [], namespaces: [], silentApis: [] })
})

test('when nothing is being deleted, only pods and namespaces are listed', async () => {
  const api = new StuckApi([aNamespace('shop'), aPod('fine', {}, { containerStatuses: [{ state: { running: {} } }] })])
  api.kube.raw = (path) => Promise.reject(new Error(`asked for ${path}`))
  expect(await readStuck(api.kube)).toEqual({ error: null, pods: [], namespaces: [], silentApis: [] })
})
