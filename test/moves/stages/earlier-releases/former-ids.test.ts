import { expect, test } from 'vitest'
import { runbooks } from '../../../../runbooks/runbooks.ts'
import { continued } from '../../../../src/engine/earlier-releases/steps.ts'
import { plan } from '../../../../src/engine/planner.ts'
import { check } from '../../../../src/library/authoring.ts'
import { fromAnyState } from '../../../../src/library/for-engine.ts'
import { stepNamed } from '../../../../src/moves/checkpoints.ts'
import { routingAsFormerly, servicesAsFormerly } from '../../../support/former-presets.ts'
import { onCilium, wanting } from '../../../support/hosts.ts'

const meta = { id: 'p', createdAt: '2026-12-22T10:00:00Z', toolVersion: '0.29.3', cluster: 'lab', inventoryDigest: 'd' }
const { inventory, facts } = wanting(null, onCilium({}))
const planOf = (runbook, options = {}) => plan(fromAnyState(runbook, inventory), options, facts, meta)
const presets = [
  ['kube-proxy-replacement', {}, servicesAsFormerly],
  ['routing-mode-change', { to: 'native' }, routingAsFormerly],
] as const

test.each(presets)('each former id of %s names a step that does the same', (name, options, former) => {
  const { steps } = planOf(runbooks[name], options)
  const changes = planOf(former).steps.filter(({ preflight }) => !preflight)
  for (const { stepId, kind } of changes)
    expect(steps.find((one) => one.stepId === stepNamed(steps, stepId))?.kind, stepId).toBe(kind)
})

test.each(presets)('a run of %s that has begun without a stage keeps its steps', (name, options, former) => {
  const stored = planOf(former)
  const phases = fromAnyState(runbooks[name], inventory, stored).phases(options, facts)
  expect(continued(stored, phases, facts).lost).toEqual([])
  const today = phases.flatMap(({ steps }) => steps)
  for (const { stepId, operation } of stored.steps)
    expect(today.find(({ id }) => id === stepId)?.operation?.name, stepId).toBe(operation)
})

test('a runbook file inserts its step at a former id', () => {
  const mine = check({ id: 'mine', title: 'Mine', passes: async () => true })
  const runbook = fromAnyState(runbooks['routing-mode-change'].insertAfter('agents', mine), inventory)
  const ids = runbook.phases({ to: 'native' }, facts).flatMap(({ steps }) => steps.map(({ id }) => id))
  expect(ids[ids.indexOf('mine') - 1]).toBe('routing-agents-1')
})

test('with several stages, a former id names no step', () => {
  const steps = ['services-strategy', 'hubble-strategy'].map((stepId) => ({ stepId }))
  expect(stepNamed(steps, 'strategy')).toBe('strategy')
})
