import { expect, test } from 'vitest'
import { inOrder, wayBackOf } from '../../../src/cluster/way-back/legs.ts'
import { rollbackSteps } from '../../../src/engine/rollback.ts'
import { planOf, stateAfter } from '../../report/course.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

const plan = planOf('k3s-flannel-to-cilium-in-place', {}, someFacts(), keepInventory)

const undone = (to: string | null, through?: string) => rollbackSteps(plan, stateAfter(plan, { through }), to)
const order = (to: string | null, through?: string) =>
  inOrder(plan, undone(to, through), to).map(({ stepId }) => stepId)
const among = (ids: readonly string[], wanted: readonly string[]) => ids.filter((id) => wanted.includes(id))

test('after the end, the pods go back before anything is asked of helm, and no agent restarts', () => {
  const wanted = ['commit-way-back', 'keeper-gone', 'commit-servers-back', 'commit', 'switch']
  const removal = ['cilium-stop-way-back', 'adopt', 'cilium-way-back', 'keeper', 'cilium-beside']
  expect(among(order(null), [...wanted, ...removal, 'cilium-alone'])).toEqual([...wanted, ...removal])
})

test('with Cilium only on the canary, its agent stops before that node is cleaned', () => {
  const wanted = ['cilium-stop-way-back', 'canary', 'cilium-way-back', 'cilium-beside']
  expect(among(order(null, 'cilium-beside'), wanted)).toEqual(wanted)
})

test('where Cilium stays, it gets the values of the trial once flannel carries the pods', () => {
  const wanted = ['admission-ends', 'switch', 'cilium-alone']
  expect(among(order('proved'), [...wanted, 'cilium-stop-way-back'])).toEqual(wanted)
})

test('from the trial, the switch is the first that acts', () => {
  expect(order(null, 'trial').slice(0, 2)).toEqual(['switch-measured', 'switch'])
})

test('every step that is undone has a leg, from wherever to wherever', () => {
  const ids = plan.steps.map(({ stepId }) => stepId)
  for (const through of ids.filter((_id, at) => at % 3 === 0))
    for (const to of [null, ...among(ids.slice(0, ids.indexOf(through)), ['canary', 'cilium-beside', 'proved'])]) {
      const steps = undone(to, through)
      const legs = wayBackOf(plan, steps, to) ?? []
      expect(new Set(legs.map(({ stepId }) => stepId))).toEqual(new Set(steps.map(({ stepId }) => stepId)))
    }
})

test('a rollback that keeps the pods on Cilium, and one of a move that restarts pods, go backwards', () => {
  const staged = planOf('k3s-flannel-to-cilium')
  expect(wayBackOf(plan, undone('trial'), 'trial')).toBeNull()
  expect(wayBackOf(staged, rollbackSteps(staged, stateAfter(staged, {}), null), null)).toBeNull()
})
