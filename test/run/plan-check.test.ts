import { describe, expect, test } from 'vitest'
import { digestOf } from '../../src/engine/json.ts'
import type { Plan } from '../../src/engine/model.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { inventoryDigest, planAgain } from '../../src/run/plan-check.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const facts = someFacts()
const planOf = (of: Facts): Plan =>
  JSON.parse(
    JSON.stringify(
      makePlan(runbookOf('k3s-flannel-to-cilium', someInventory), {}, of, {
        id: 'plan',
        createdAt: '2026-12-17T22:00:00Z',
        toolVersion: '0.1.0',
        cluster: 'lab',
        inventoryDigest: inventoryDigest(someInventory),
      }),
    ),
  )
const plan = planOf(facts)

/** A file whose author made all digests again. */
function read(change: (file: { plan: Plan; facts: Facts }) => void) {
  const file = structuredClone({ plan, facts })
  change(file)
  file.plan.factsDigest = digestOf(file.facts)
  return planAgain('plan.json', file, someInventory, '0.1.0')
}
function step(of: Plan, id: string) {
  const found = of.steps.find(({ stepId }) => stepId === id)
  if (found === undefined) throw new Error(`the plan has no step ${id}`)
  return found
}

test('an unchanged file gives the same plan', () => {
  expect(read(() => {}).plan).toEqual(plan)
})

test('a plan that was stored without the ids of its findings passes, and keeps its digest', () => {
  const findings = plan.findings.map(({ id: _, ...finding }) => finding)
  expect(digestOf(read((file) => Object.assign(file.plan, { findings })).plan)).toBe(digestOf({ ...plan, findings }))
})

describe('a plan file that shows one thing and does another is refused', () => {
  test.each<[string, (file: { plan: Plan; facts: Facts }) => void]>([
    ['without the snapshot', ({ plan }) => void plan.steps.splice(plan.steps.indexOf(step(plan, 'etcd-snapshot')), 1)],
    ['with steps in another order', ({ plan }) => void plan.steps.reverse()],
    ['with another id of a finding', ({ plan }) => Object.assign(plan.findings[0], { id: 'clocks' })],
    ['without its findings', ({ plan }) => void plan.findings.splice(0)],
    ['with a target that is not compared', ({ plan }) => Object.assign(step(plan, 'flags'), { unread: ['s1'] })],
    [
      'with another rendering',
      ({ plan }) =>
        Object.assign(plan.steps.flatMap(({ tasks }) => tasks)[0] ?? {}, { rendering: { summary: 'nothing' } }),
    ],
    [
      'with other facts',
      ({ facts }) =>
        Object.assign(facts.nodes.s1?.k3s.flags ?? {}, { 'flannel-backend': { value: 'none', from: 'default' } }),
    ],
  ])('%s', (_what, change) => {
    expect(() => read(change)).toThrow(/^plan\.json does not show what it would do/)
  })
})

describe('a plan of another release', () => {
  test('runs if this release would do exactly what it shows, and keeps its digest, which approvals sign', () => {
    const earlier = { ...plan, toolVersion: '0.0.9' }
    expect(digestOf(read((file) => Object.assign(file, { plan: earlier })).plan)).toBe(digestOf(earlier))
  })

  test('is refused if not, with the command that plans the same again', () => {
    expect(() =>
      read(({ plan }) => Object.assign(plan, { toolVersion: '0.0.9', params: { order: 'flannel-first' } })),
    ).toThrow(
      expect.objectContaining({
        message: expect.stringContaining('plan.json was made by migrate 0.0.9, and this is migrate 0.1.0'),
        context: { next: 'Make a new plan: migrate plan --order flannel-first -o plan.json' },
      }),
    )
  })
})
