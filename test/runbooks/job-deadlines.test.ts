/** A CronJob with `startingDeadlineSeconds` loses the Jobs that are due while a run has suspended it. */

import { expect, test } from 'vitest'
import { isBlocking } from '../../src/engine/model.ts'
import { homePlan } from '../support/home-plan.ts'
import { keepInventory } from '../support/kept-facts.ts'
import { preflightOf } from '../support/rules.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const withStages = { kubeProxyReplacement: true }
const name = 'job-skipped:shop/dump'

async function planned(values?: object, cronJob = {}, more = {}) {
  const dump = { namespace: 'shop', name: 'dump', schedule: '@daily', suspended: false, ours: false, hasDeadline: true }
  const spoil = (facts) => void facts.kube.cronJobs.push({ ...dump, ...cronJob })
  const { findings, steps } = await homePlan(values, [], { ...more, spoil })
  return {
    blockers: findings.filter(isBlocking).flatMap(({ accept, detail }) => accept ?? detail),
    isSuspended: JSON.stringify(steps.find(({ stepId }) => stepId === 'quiet')).includes('dump'),
  }
}

test('the stages leave it running, and suspend the others', async () => {
  expect(await planned(withStages)).toEqual({ blockers: [], isSuspended: false })
  expect(await planned(withStages, { hasDeadline: undefined })).toEqual({ blockers: [], isSuspended: true })
})

test.each([
  ['k3s-flannel-to-cilium', false, [name]],
  ['cilium-to-flannel', false, [name]],
  ['k3s-flannel-to-cilium', true, []],
  ['k3s-flannel-to-cilium-in-place', false, []],
])('%s, where it is suspended already: %s', (runbook, suspended, names) => {
  const facts = structuredClone(someFacts())
  facts.kube.cronJobs = [{ namespace: 'shop', name: 'dump', suspended, hasDeadline: true }]
  const found = preflightOf(runbook, { inventory: runbook.endsWith('place') ? keepInventory : someInventory, facts })
  expect(found.flatMap(({ id, accept = [] }) => (id === 'jobs-paused' ? accept : []))).toEqual(names)
})
