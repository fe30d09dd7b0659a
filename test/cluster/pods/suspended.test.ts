import { beforeEach, describe, expect, it, test, vi } from 'vitest'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { InputError } from '../../../src/base/errors.ts'
import {
  checkCronJobs,
  cronJobsAndFluxSuspended,
  harmlessToResume,
  resumeCronJobs,
  runningJobs,
  suspendCronJobs,
  suspendedByTests,
} from '../../../src/cluster/pods/suspended.ts'
import { CLUSTER, type TaskContext } from '../../../src/engine/model.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { aJob, CronJobsApi } from '../../support/cronjobs-api.ts'
import { someFacts } from '../../support/some-facts.ts'

it('a run suspends what is active, and resumes exactly that', () => {
  const facts = someFacts()
  const suspend = cronJobsAndFluxSuspended.diff(facts, CLUSTER, { suspend: true })
  expect(suspend?.items.map((item) => item.name)).toEqual(['report'])
  if (!suspend) throw new Error('no change')
  const suspended = cronJobsAndFluxSuspended.predict(facts, CLUSTER, suspend)
  expect(cronJobsAndFluxSuspended.diff(suspended, CLUSTER, { suspend: true })).toBeNull()
  const resume = cronJobsAndFluxSuspended.diff(suspended, CLUSTER, { suspend: false })
  expect(resume?.items.map((item) => item.name)).toEqual(['report'])
  if (!resume) throw new Error('no change')
  expect(cronJobsAndFluxSuspended.predict(suspended, CLUSTER, resume)).toEqual(facts)
})

it.each([
  ['between two stages', [], 'shop', ['report', 'shop']],
  ['in a stage', [{ stage: {} }], 'shop', ['report']],
  ['beside a HelmRelease of Cilium', [], 'cilium', ['report']],
  ['in a move', [{ stage: {} }, {}], 'shop', undefined],
])('a run that stops %s resumes only what is harmless', (_where, open, name, resumed) => {
  const facts = someFacts()
  const ours = { namespace: 'a', suspended: true, ours: true }
  const cronJobs = [{ ...ours, name: 'report' }]
  const flux = [{ ...ours, kind: 'HelmRelease', apiVersion: 'v2', name }]
  const change = harmlessToResume({ ...facts, kube: { ...facts.kube, cronJobs, flux } }, open)
  expect(change?.items.map((item) => item.name)).toEqual(resumed)
})

it('someone who resumes a CronJob again does not stop the run', async () => {
  const facts = someFacts()
  const change = cronJobsAndFluxSuspended.diff(facts, CLUSTER, { suspend: true })
  if (!change) throw new Error('no change')
  const note = vi.fn()
  const world = { look: async () => facts } as unknown as World
  await cronJobsAndFluxSuspended.verify(world, CLUSTER, change, { note } as unknown as TaskContext)
  expect(note).toHaveBeenCalledWith(expect.any(String), 'someone has resumed these again: CronJob shop/report')
})

it('a rollback in rounds does not suspend a CronJob that would lose its Jobs', async () => {
  const facts = someFacts()
  const change = { ...cronJobsAndFluxSuspended.diff(facts, CLUSTER, { suspend: true }), suspend: false }
  const patches = async (task: object) => {
    const patch = vi.fn()
    await Object(cronJobsAndFluxSuspended.undo).run({ kube: { patch }, look: async () => facts }, CLUSTER, change, task)
    return patch.mock.calls.length
  }
  expect(await patches({ patienceMs: 1 })).toBe(1)
  Object.assign(facts.kube.cronJobs.find(({ name }) => name === 'report') ?? {}, { hasDeadline: true })
  expect([await patches({ patienceMs: 1 }), await patches({})]).toEqual([0, 1])
})

it('a CronJob that was deleted meanwhile is skipped', async () => {
  const change = cronJobsAndFluxSuspended.diff(someFacts(), CLUSTER, { suspend: true })
  if (!change) throw new Error('no change')
  const patch = vi.fn().mockRejectedValueOnce(new KubeError(404, 'not found')).mockResolvedValue({})
  const world = { kube: { patch } } as unknown as World
  const two = { ...change, items: [...change.items, ...change.items] }
  await cronJobsAndFluxSuspended.apply(world, CLUSTER, two, {} as TaskContext)
  expect(patch).toHaveBeenCalledTimes(2)
})

let api: CronJobsApi
beforeEach(() => {
  api = new CronJobsApi()
})

test('a test resumes what it suspended, and changes nothing else', async () => {
  const before = structuredClone(api.jobs)
  await suspendCronJobs(api.kube, ['infra/often', 'infra/seldom'])
  expect(api.running()).toEqual([])
  expect(await suspendedByTests(api.kube)).toEqual(['infra/often', 'infra/seldom'])
  expect(await resumeCronJobs(api.kube)).toEqual(['infra/often', 'infra/seldom'])
  expect(api.jobs).toEqual(before)
})

test('a test that is killed halfway leaves marked CronJobs only, and they are resumed', async () => {
  const before = structuredClone(api.jobs)
  api.diesAfter = 1
  await expect(suspendCronJobs(api.kube, ['infra/often', 'infra/seldom'])).rejects.toThrow('connection refused')
  expect(api.running()).toEqual(['infra/seldom'])
  api.diesAfter = Number.POSITIVE_INFINITY
  expect(await resumeCronJobs(api.kube)).toEqual(['infra/often'])
  expect(api.jobs).toEqual(before)
  expect(await resumeCronJobs(api.kube)).toEqual([])
})

describe('before anything is changed', () => {
  test.each([
    ['infra/nobody', 'there is no CronJob infra/nobody'],
    ['infra/asleep', 'infra/asleep is suspended already'],
    ['often', '"often" is not namespace/name'],
    ['infra/$(reboot)', '"infra/$(reboot)" is not namespace/name'],
  ])('%s is refused', async (name, message) => {
    const refusal = checkCronJobs(api.kube, ['infra/often', name])
    await expect(refusal).rejects.toThrow(InputError)
    await expect(refusal).rejects.toThrow(message)
    expect(api.patches).toBe(0)
  })

  test('active CronJobs are accepted', async () => {
    await expect(checkCronJobs(api.kube, ['infra/often', 'infra/seldom'])).resolves.toBeUndefined()
  })
})

test('running Jobs are those of these CronJobs that have pods', async () => {
  api.runningJobs = [
    aJob('infra', 'often-1', 'often', 1),
    aJob('infra', 'often-0', 'often'),
    aJob('shop', 'often-1', 'often', 1),
    aJob('infra', 'seldom-1', 'seldom', 1),
    { apiVersion: 'batch/v1', kind: 'Job', metadata: { namespace: 'infra', name: 'by-hand' }, status: { active: 1 } },
  ]
  expect(await runningJobs(api.kube, ['infra/often'])).toEqual(['infra/often-1'])
})
