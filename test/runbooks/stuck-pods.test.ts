import { expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { wholeText } from '../report/plan-fixture.ts'
import { someInventory } from '../support/some-facts.ts'
import { aNamespace, anObject, aPod, StuckApi, terminating } from '../support/stuck-api.ts'
import { stuckFacts } from '../support/stuck-world.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const planned = (facts: Facts, accept = ['finalizer-removed:a.example/b']) =>
  plan(runbookOf('stuck-pods', { ...someInventory, accept }), {}, facts, meta)
const deletionTimestamp = '2026-11-21T09:00:00Z'

const incident = () =>
  new StuckApi([
    aPod('going', { ...terminating, finalizers: ['a.example/b'] }, {}, 's2'),
    aPod('evicted', {}, { phase: 'Failed', reason: 'Evicted' }),
    aPod('bare', { ownerReferences: [] }, { phase: 'Unknown' }),
    aPod('there', terminating, {}, 'off'),
    aNamespace('old', { deletionTimestamp }),
    anObject('Widget', 'old', 'held', { deletionTimestamp, finalizers: ['a.example/b'] }),
  ])

test('each step frees what the ones before it cannot, may be skipped, and says whether there is a way back', async () => {
  const { steps, findings } = planned(await stuckFacts(incident()))
  expect(findings.filter(isBlocking)).toEqual([])
  const changes = steps.filter(({ kind }) => kind === 'change')
  expect(changes.map(({ stepId, tasks }) => [stepId, tasks.map(({ target }) => target).join(' ')])).toEqual([
    ['stuck-sandboxes', ''],
    ['stuck-pods', 's1 s2'],
    ['stuck-bare-pods', 's1'],
    ['stuck-finalizers', 'cluster'],
    ['stuck-namespaces', 'cluster'],
  ])
  for (const { skippable } of changes) expect(skippable).toBeDefined()
  const wayBack = changes.map(({ undo }) => Object.keys(undo ?? {})[0])
  expect(wayBack).toEqual(['notNeeded', 'impossible', 'impossible', 'impossible', 'impossible'])
  // The finalizer of the pod that is deleted two steps before, and of what remains in the namespace.
  const finalizers = changes.find(({ stepId }) => stepId === 'stuck-finalizers')
  expect(finalizers?.tasks[0]?.rendering.notes).toEqual([
    'Pod shop/going (v1): a.example/b',
    'Widget old/held (shop.example/v1): a.example/b',
  ])
})

const held = { deletionTimestamp, finalizers: ['a.example/b'] }
const removed = ({ steps }: ReturnType<typeof planned>) =>
  steps
    .filter(({ stepId }) => ['stuck-finalizers', 'stuck-namespaces'].includes(stepId))
    .flatMap(({ tasks }) => tasks.flatMap(({ rendering }) => rendering.notes))

test.each([
  ['a pod', [aPod('going', { ...terminating, ...held, deletionGracePeriodSeconds: 0 })]],
  ['a pod that the run deletes first', [aPod('going', { ...terminating, ...held })]],
  ['an object', [aNamespace('old', { deletionTimestamp }), anObject('Widget', 'old', 'held', held)]],
  ['a namespace', [aNamespace('old', held)]],
  ["a namespace's spec", [{ ...aNamespace('old', { deletionTimestamp }), spec: { finalizers: held.finalizers } }]],
])('the finalizer of %s is removed only if its name is accepted', async (_what, objects) => {
  const facts = await stuckFacts(new StuckApi(objects))
  const refused = planned(facts, ['finalizer-removed:other.example/c'])
  expect(refused.findings.filter(isBlocking)).toMatchObject([{ accept: ['finalizer-removed:a.example/b'] }])
  expect(removed(refused)).toEqual([])
  expect(planned(facts).findings.filter(isBlocking)).toEqual([])
  expect(removed(planned(facts))[0]).toContain('a.example/b')
})

test('a finalizer that is not accepted stays, and holds up no other repair', async () => {
  const pods = planned(await stuckFacts(incident()), [])
  expect(pods.findings.filter(isBlocking)).toEqual([])
  expect(pods.findings.find(({ id }) => id === 'finalizers-kept')?.fix).toContain('"finalizer-removed:a.example/b"')
  expect(pods.steps.find(({ stepId }) => stepId === 'stuck-bare-pods')?.tasks).toHaveLength(1)
  expect(removed(pods)).toEqual([])

  const other = aNamespace('old', { deletionTimestamp, finalizers: ['other.example/c'] })
  const some = planned(await stuckFacts(new StuckApi([other, anObject('Widget', 'old', 'held', held)])))
  expect(some.findings.filter(isBlocking)).toEqual([])
  expect(removed(some)).toEqual(['Widget old/held (shop.example/v1): a.example/b'])
})

test('a node that is not in the inventory stands in nobody’s way: its pods are told, and left', async () => {
  const facts = await stuckFacts(incident())
  const [node] = facts.kube.nodes
  if (!node) throw new Error('fixture')
  facts.kube.nodes.push({ ...node, name: 'off', internalIp: '192.168.77.99', ready: false })
  const { findings } = planned(facts)
  expect(findings.filter(isBlocking)).toEqual([])
  const warnings = findings
    .filter(({ level, kind }) => level === 'warns' && kind !== 'note')
    .map(({ detail }) => detail)
  expect(warnings).toEqual([
    expect.stringMatching(/off .* is a node of the cluster, but not in/),
    expect.stringMatching(/^shop\/there .* migrate leaves this pod alone: /),
  ])
})

test('what the API says does not drive the terminal', async () => {
  const api = incident()
  api.objects.push(
    anObject(
      'Event',
      'shop',
      'e',
      {},
      { involvedObject: { uid: 'u-evicted' }, reason: 'x', message: 'a\u001b[2Jb\nc' },
    ),
  )
  const text = wholeText(planned(await stuckFacts(api)))
  expect(text).toContain('a\\x1b[2Jb\\nc')
  expect(text).not.toContain('\u001b')
})

test('nothing hangs: nothing to do. The API is away: that is not nothing', async () => {
  const fine = await stuckFacts(new StuckApi([]))
  expect(planned(fine).steps).toEqual([])
  fine.kube.reachable = false
  expect(planned(fine).findings.filter(isBlocking)).not.toEqual([])
})

test('only what cannot be freed hangs: it is told all the same', async () => {
  const { steps, findings } = planned(await stuckFacts(new StuckApi([aPod('there', terminating, {}, 'off')])))
  expect(steps.flatMap(({ tasks }) => tasks)).toEqual([])
  expect(
    findings.some(({ detail }) => detail.startsWith('shop/there') && detail.includes('migrate leaves this pod alone')),
  ).toBe(true)
})
