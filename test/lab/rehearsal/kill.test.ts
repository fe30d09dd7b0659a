import { expect, test } from 'vitest'
import type { Plan } from '../../../src/engine/model.ts'
import { plan } from '../../../src/engine/planner.ts'
import { stepToKill } from '../../../src/lab/rehearsal/kill.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const meta = { id: 'p', createdAt: '', toolVersion: '1', cluster: 'lab', inventoryDigest: 'i' }
const planOf = (runbook: string, params = {}) => plan(runbookOf(runbook, someInventory), params, someFacts(), meta)
const only = (made: Plan, ...ids: string[]) => ({
  ...made,
  steps: made.steps.filter(({ stepId }) => ids.includes(stepId)),
})

test.each([
  ['k3s-flannel-to-cilium', {}, 'pods'],
  ['k3s-flannel-to-cilium', { order: 'flannel-first' }, 'pods'],
  ['k3s-flannel-to-cilium-live', { policies: 'open' }, 'flannel-off-servers'],
])('%s %j is killed in its last step with an outage', (runbook, params, stepId) => {
  expect(stepToKill(planOf(runbook, params))?.stepId).toBe(stepId)
})

test('a plan without an outage is killed in a change, never where it only saves, measures or prepares a rollback', () => {
  const made = planOf('k3s-flannel-to-cilium')
  const looking = ['backup', 'etcd-snapshot', 'measure', 'pods-way-back', 'measured']
  expect(stepToKill(only(made, ...looking, 'flags'))?.stepId).toBe('flags')
  expect(stepToKill(only(made, ...looking))).toBeUndefined()
})
