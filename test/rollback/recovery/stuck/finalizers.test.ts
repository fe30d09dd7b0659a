import { expect, test } from 'vitest'
import { CLUSTER } from '../../../../src/engine/model.ts'
import { stuckFinalizersRemoved, stuckNamespacesFinalized } from '../../../../src/rollback/recovery/stuck/finalizers.ts'
import { aNamespace, anObject, aPod, StuckApi, terminating } from '../../../support/stuck-api.ts'
import { stuckFacts, stuckWorld } from '../../../support/stuck-world.ts'

const deletionTimestamp = '2026-11-21T09:00:00Z'
const someHeld = () =>
  new StuckApi([
    aNamespace('old', { deletionTimestamp }),
    anObject('Widget', 'old', 'held', { deletionTimestamp, finalizers: ['a.example/b', 'kubernetes.io/c'] }),
    anObject(
      'Secret',
      'old',
      'token',
      { deletionTimestamp, finalizers: ['a.example/b'] },
      { data: { token: 's3cret' } },
    ),
    anObject('Secret', 'old', 'served', { deletionTimestamp, finalizers: ['kubernetes.io/c'] }),
    anObject('Widget', 'old', 'not-deleted', { finalizers: ['a.example/b'] }),
    aPod('going', { ...terminating, deletionGracePeriodSeconds: 0, finalizers: ['a.example/b'] }),
  ])

test('removes only finalizers whose controller is gone, and only from objects that are being deleted', async () => {
  const change = stuckFinalizersRemoved.diff(await stuckFacts(someHeld()), CLUSTER, () => true)
  expect(change && stuckFinalizersRemoved.render(change)).toEqual({
    summary: 'remove the finalizers of 3 objects, so that Kubernetes can delete them',
    notes: [
      'Pod shop/going (v1): a.example/b',
      'Secret old/token (v1): a.example/b',
      'Widget old/held (shop.example/v1): a.example/b',
    ],
  })
  expect(JSON.stringify(change)).not.toContain('s3cret')
})

test('the objects are deleted as predicted, after a backup', async () => {
  const api = someHeld()
  const facts = await stuckFacts(api)
  const change = stuckFinalizersRemoved.diff(facts, CLUSTER, () => true)
  if (!change) throw new Error('no change')
  const { world, task, kept } = stuckWorld(api)
  await stuckFinalizersRemoved.apply(world, CLUSTER, change, task)
  await stuckFinalizersRemoved.verify(world, CLUSTER, change, task)
  expect(api.changes.toSorted()).toEqual([
    'patch Pod going []',
    'patch Secret token []',
    'patch Widget held ["kubernetes.io/c"]',
  ])
  expect([...kept.keys()].sort()).toEqual([
    'cluster/objects/pods/shop/going.json',
    'cluster/objects/secrets/old/token.json',
    'cluster/objects/widgets/old/held.json',
  ])
  const now = await stuckFacts(api)
  expect(stuckFinalizersRemoved.diff(now, CLUSTER, () => true)).toBeNull()
  expect(stuckFinalizersRemoved.predict(facts, CLUSTER, change).stuck).toEqual(now.stuck)
})

test('a pod that runs by then keeps its finalizers', async () => {
  const api = someHeld()
  const change = stuckFinalizersRemoved.diff(await stuckFacts(api), CLUSTER, () => true)
  if (!change) throw new Error('no change')
  const { world, task } = stuckWorld(api, async () => {
    const facts = await stuckFacts(api)
    facts.nodes.s1?.containers?.push({ podUid: 'u-going', name: 'main' })
    return facts
  })
  await stuckFinalizersRemoved.apply(world, CLUSTER, change, task)
  expect(api.changes.filter((one) => one.includes('going'))).toEqual([])
})

test('a finalizer that was added meanwhile stays', async () => {
  const api = someHeld()
  const change = stuckFinalizersRemoved.diff(await stuckFacts(api), CLUSTER, () => true)
  if (!change) throw new Error('no change')
  const added = api.objects.find(({ metadata }) => metadata.name === 'token')
  added?.metadata.finalizers?.push('late.example/d')
  const { world, task } = stuckWorld(api)
  await stuckFinalizersRemoved.apply(world, CLUSTER, change, task)
  expect(api.objects.find(({ metadata }) => metadata.name === 'token')?.metadata.finalizers).toEqual(['late.example/d'])
})

const namespacesOf = async (api: StuckApi) => stuckNamespacesFinalized.diff(await stuckFacts(api), CLUSTER, () => true)

test('an empty namespace is finalized after its controller had a chance to do it', async () => {
  const finalizers = ['controller.cattle.io/namespace-auth']
  const api = new StuckApi([aNamespace('old', { deletionTimestamp, finalizers }), aNamespace('shop')])
  const change = await namespacesOf(api)
  if (!change) throw new Error('no change')
  expect(stuckNamespacesFinalized.render(change)).toEqual({
    summary: 'finalize 1 empty namespace, unless the namespace controller does it first',
    notes: ['old: kubernetes, controller.cattle.io/namespace-auth'],
  })
  const { world, task, kept, nowMs } = stuckWorld(api)
  await stuckNamespacesFinalized.apply(world, CLUSTER, change, task)
  expect(api.changes).toEqual(['patch Namespace old []', 'finalize old'])
  expect(nowMs()).toBeGreaterThan(60_000)
  expect([...kept.keys()]).toEqual(['cluster/objects/namespaces/old.json'])
  await stuckNamespacesFinalized.verify(world, CLUSTER, change, task)
  expect(await namespacesOf(api)).toBeNull()
})

test('a namespace that its controller deletes is not touched', async () => {
  const api = new StuckApi([aNamespace('old', { deletionTimestamp })])
  const change = await namespacesOf(api)
  if (!change) throw new Error('no change')
  const { world, task } = stuckWorld(api)
  const sleep = world.clock.sleep
  world.clock.sleep = async (ms) => {
    api.objects = []
    await sleep(ms)
  }
  await stuckNamespacesFinalized.apply(world, CLUSTER, change, task)
  expect(api.changes).toEqual([])
})

test('a namespace that is not empty, or may not be, is never finalized', async () => {
  const full = new StuckApi([aNamespace('old', { deletionTimestamp }), anObject('Widget', 'old', 'held', {})])
  expect(await namespacesOf(full)).toBeNull()
  const silent = new StuckApi([aNamespace('old', { deletionTimestamp })])
  silent.raw.set('/apis/shop.example/v1', { status: 503, body: '' })
  expect(await namespacesOf(silent)).toBeNull()
})

test('a namespace that got an object after the plan is not finalized', async () => {
  const api = new StuckApi([aNamespace('old', { deletionTimestamp })])
  const change = await namespacesOf(api)
  if (!change) throw new Error('no change')
  api.objects.push(anObject('Widget', 'old', 'late', {}))
  const { world, task } = stuckWorld(api)
  await stuckNamespacesFinalized.apply(world, CLUSTER, change, task)
  expect(api.changes).toEqual([])
})
