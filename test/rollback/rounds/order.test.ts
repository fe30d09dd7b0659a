import { expect, test } from 'vitest'
import { joinedPlan } from '../../../src/engine/joined-runs.ts'
import type { Plan } from '../../../src/engine/model.ts'
import { traitsOf } from '../../../src/library/builtin.ts'
import { isOwn, goalOf as placedGoal } from '../../../src/rollback/rounds/goal.ts'
import { partsOf } from '../../../src/rollback/rounds/rounds.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { planOf } from '../../report/course.ts'
import { homePlan } from '../../support/home-plan.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { someFacts } from '../../support/some-facts.ts'

const plan = planOf('k3s-flannel-to-cilium-in-place', {}, someFacts(), keepInventory)

const goalOf = (plan: Plan, to: string | null) => placedGoal(plan, to, traitsOf)

const order = (to: string | null) => [
  ...new Set(partsOf(goalOf(plan, to)).flatMap(({ steps }) => steps.map(({ stepId }) => stepId))),
]
const among = (ids: readonly string[], wanted: readonly string[]) => ids.filter((id) => wanted.includes(id))

test('the pods go back before anything is asked of helm, and no agent of Cilium restarts', () => {
  const wanted = [
    'commit-way-back',
    'keeper-gone',
    'commit-flags',
    'commit-servers-back',
    'commit-agents-back',
    'commit',
  ]
  const removal = ['switch', 'cilium-stop-way-back', 'adopt', 'canary', 'cilium-way-back', 'keeper', 'cilium-beside']
  expect(among(order(null), [...wanted, ...removal, 'cilium-alone'])).toEqual([...wanted, ...removal])
})

test('where Cilium stays, it gets the values of the trial once the pods are on flannel', () => {
  const wanted = ['switch', 'cilium-alone']
  expect(among(order('proved'), [...wanted, 'cilium-stop-way-back'])).toEqual(wanted)
})

test("every step that has an undo is in the order, but for the values that Cilium's removal takes away", () => {
  const lacking = (to: string | null) =>
    goalOf(plan, to).steps.flatMap(({ stepId }) => (order(to).includes(stepId) ? [] : stepId))
  expect([null, 'canary', 'cilium-beside', 'proved'].map(lacking)).toEqual([['cilium-alone'], ['cilium-alone'], [], []])
})

test("no step of the built-in move and its stages counts as a user's own, also not in a later run", async () => {
  const whole = await homePlan({ kubeProxyReplacement: true, bpf: { masquerade: true }, envoy: { enabled: false } })
  const isOfMove = ({ phaseId }) => plan.steps.some((step) => step.phaseId === phaseId)
  const steps = whole.steps.filter((step) => !isOfMove(step) || ['safety', 'validate'].includes(step.phaseId))
  const later = {
    runId: 'later',
    plan: { ...whole, steps: steps.filter(({ stepId }) => !/^(origin-gone|flows-unwatched)$/.test(stepId)) },
  }
  for (const goal of [goalOf(whole, null), goalOf(whole, 'proved'), goalOf(joinedPlan(plan, [later]), null)])
    expect(goal.steps.filter((step) => isOwn(step, goal)).map(({ stepId }) => stepId)).toEqual([])
})

test('a rollback into the commit, and one of a move that restarts pods, go in reverse order', () => {
  expect(goalOf(plan, 'trial')).toBeNull()
  expect(goalOf(planOf('k3s-flannel-to-cilium'), null)).toBeNull()
})

test('no trait stands in what a declaration returns, where it would not be found', () => {
  const runbook = runbookOf(plan.runbook, keepInventory, plan)
  const bodies = runbook.phases({}, someFacts()).flatMap(({ steps }) => steps)
  const keys = ['undoneIn', 'inLaterRun', 'undoNeeds', 'remains', 'trace', 'traceInRollback', 'inTakeOver']
  const lost = plan.steps.flatMap((step) => {
    const body = bodies.find(({ id }) => id === step.stepId)
    return keys.flatMap((key) => (key in body && body[key] !== traitsOf(step)[key] ? `${step.stepId} ${key}` : []))
  })
  expect(lost).toEqual([])
})
