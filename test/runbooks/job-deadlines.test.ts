/** A CronJob with `startingDeadlineSeconds` loses the Jobs that are due while a run has suspended it. */
import { expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { homePlan } from '../support/home-plan.ts'

const withStages = { kubeProxyReplacement: true }
const name = 'job-skipped:shop/dump'

async function blockers(values?: object, cronJob = {}, more = {}) {
  const dump = { namespace: 'shop', name: 'dump', schedule: '@daily', suspended: false, ours: false, hasDeadline: true }
  const spoil = (facts) => void facts.kube.cronJobs.push({ ...dump, ...cronJob })
  const { findings } = await homePlan(values, [], { ...more, spoil })
  return findings.filter(isBlocking).flatMap(({ accept, detail }) => accept ?? detail)
}

test('a run with stages blocks until the owner accepts that, or removes the deadline', async () => {
  expect(await blockers(withStages)).toEqual([name])
  expect(await blockers(withStages, {}, { inventory: `accept: ["${name}"]\n` })).toEqual([])
  expect(await blockers(withStages, { hasDeadline: undefined })).toEqual([])
})

test('a CronJob that the run does not suspend does not block', async () => {
  expect(await blockers(withStages, { suspended: true })).toEqual([])
  expect(await blockers()).toEqual([])
})
