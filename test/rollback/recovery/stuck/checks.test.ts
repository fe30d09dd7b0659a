import { expect, test } from 'vitest'
import { stuckLeftAlone } from '../../../../src/rollback/recovery/stuck/checks.ts'
import { someFacts } from '../../../support/some-facts.ts'
import { aNamespace, anObject, aPod, StuckApi, terminating } from '../../../support/stuck-api.ts'
import { stuckFacts } from '../../../support/stuck-world.ts'

const deletionTimestamp = '2026-11-21T09:00:00Z'
const found = async (api: StuckApi) => stuckLeftAlone(await stuckFacts(api))

test('only pods that no step frees are listed, such as one on a node that does not answer', async () => {
  const findings = await found(new StuckApi([aPod('going', terminating), aPod('there', terminating, {}, 'off')]))
  expect(findings).toHaveLength(1)
  expect(findings[0]).toMatchObject({
    level: 'warns',
    target: 'off',
    detail: expect.stringMatching(
      /^shop\/there .*migrate leaves this pod alone: its containers may still run, because off is not in the inventory$/,
    ),
  })
})

test('a namespace that waits for an APIService: which one, and what to do', async () => {
  const api = new StuckApi([
    aNamespace('old', { deletionTimestamp }, [
      { type: 'NamespaceDeletionDiscoveryFailure', status: 'True', reason: 'DiscoveryFailed', message: 'metrics' },
    ]),
  ])
  api.raw.set('/apis/shop.example/v1', { status: 503, body: '' })
  const facts = await stuckFacts(api)
  facts.stuck?.silentApis.push({ name: 'v1.shop.example', message: 'no endpoints' })
  expect(stuckLeftAlone(facts)).toMatchObject([
    {
      level: 'warns',
      title: 'everything that is stuck can be freed',
      detail:
        'the namespace old may not be empty: some kinds of objects cannot be listed: shop.example/v1 (HTTP 503). NamespaceDeletionDiscoveryFailure: metrics',
      fix: expect.stringMatching(
        /^these APIServices do not answer: v1.shop.example \(no endpoints\)\..*kubectl delete apiservice NAME/,
      ),
    },
  ])
})

test('an object with a finalizer of Kubernetes itself is not touched', async () => {
  const finalizers = ['kubernetes.io/pvc-protection']
  const findings = await found(
    new StuckApi([
      aNamespace('old', { deletionTimestamp }),
      anObject('Widget', 'old', 'disk', { deletionTimestamp, finalizers }),
      anObject('Widget', 'old', 'freed', { deletionTimestamp, finalizers: ['a.example/b'] }),
    ]),
  )
  expect(findings.map(({ detail }) => detail)).toEqual([
    'the namespace old has objects that migrate leaves alone: Widget old/disk (kubernetes.io/pvc-protection)',
  ])
})

test('fine only when it is known that nothing is stuck', async () => {
  expect(await found(new StuckApi([]))).toMatchObject([{ level: 'fine' }])
  expect(stuckLeftAlone(someFacts())).toMatchObject([{ level: 'unknown' }])
  const facts = await stuckFacts(new StuckApi([]))
  Object.assign(facts.stuck ?? {}, { error: 'no server' })
  expect(stuckLeftAlone(facts)).toMatchObject([{ level: 'blocks', detail: 'no server' }])
})
