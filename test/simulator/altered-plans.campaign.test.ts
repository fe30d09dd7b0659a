import { expect, test } from 'vitest'
import { InputError } from '../../src/base/errors.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { digestOf } from '../../src/engine/json.ts'
import type { Plan, Rendering } from '../../src/engine/model.ts'
import { planSchema } from '../../src/engine/plan.ts'
import { plan as makePlan, stepsById } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { planAgain } from '../../src/run/plan-check.ts'
import { sampleOrAll } from '../support/all-cases.ts'
import { type Altered, alterPlan } from './altered-plan.ts'
import { type Base, planNow, type Scenario, simulatedVersion } from './base.ts'
import { afterMove } from './campaign.ts'
import { emptyDisk, journalBytes } from './operator/disk.ts'
import { play, unaltered } from './play.ts'
import type { RandomState } from './random.ts'
import type { Simulation } from './simulation.ts'

const cases = Number(process.env.ALTERED_PLANS ?? sampleOrAll(24, 200))

interface Done {
  stepId: string
  target: string
  change: unknown
  rendering: Rendering
}

/** What a run did, by its journal. */
async function doneBy(simulation: Simulation, { run }: Base, plan: Plan, facts: Facts): Promise<Done[]> {
  const bytes = journalBytes(simulation.disk)
  const never = () => Promise.reject(new Error('only read'))
  const records = await readJournal({ name: 'journal', read: async () => bytes, append: never, cut: never })
  const runbook = runbookOf(plan.runbook, run.inventory)
  const steps = stepsById(runbook.phases(runbook.parseParams(plan.params), facts))
  return records.flatMap((record) => {
    if (record.kind !== 'intent') return []
    const { stepId, target, change } = record
    const step = steps.get(stepId)
    if (step?.kind !== 'change') throw new Error(stepId)
    return [{ stepId, target, change, rendering: step.operation.render(change) }]
  })
}

const equal = (a: unknown, b: unknown) => digestOf(a ?? null) === digestOf(b ?? null)

/** What helm would read otherwise than `migrate` does: it ends lines at these characters too. */
const readOtherwise = ({ state }: Simulation): string[] =>
  Object.entries(state.objects).flatMap(([key, object]) =>
    /[\u0085\u2028\u2029]/.test(JSON.stringify(object)) ? [`${key} has other line breaks`] : [],
  )

const shownIn = (plan: Plan, { stepId, target }: Done) =>
  plan.steps.find((step) => step.stepId === stepId)?.tasks.find((task) => task.target === target)?.rendering

/**
 * Changes that a plan does not show. The cluster is the same each time, so a run may always do what the honest run did: lists
 * of pods and of their files are shown as they were when the plan was made, and pods come and go.
 */
function hidden(done: readonly Done[], plan: Plan, honest: ReadonlyMap<string, Done>): string[] {
  return done.flatMap((one) => {
    const { stepId, target, change, rendering } = one
    const name = `${stepId} on ${target}`
    const truth = honest.get(name)
    if (equal(change, truth?.change)) return []
    if (plan.steps.find((step) => step.stepId === stepId)?.unread?.includes(target)) return []
    if (equal(rendering, truth?.rendering)) return [`${name} does more than it shows`]
    return equal(shownIn(plan, one), rendering) ? [] : [`${name} is not what the plan shows`]
  })
}

const small: Scenario = { servers: 1, agents: 1, hostPort: true, flags: 'mixed', order: 'staged', tunnelPort: 8473 }

const migration = async () => (await afterMove(small)).base

/** The chart's values come from the cluster here, not from the inventory. */
async function routingModeChange(): Promise<Base> {
  const { base, simulation } = await afterMove(small)
  simulation.disk = emptyDisk()
  const { inventory } = base.run
  const planned = await planNow(simulation, inventory, 'routing-mode-change', { to: 'native' })
  return { ...base, simulation, run: { inventory, runId: 'second', ...planned } }
}

test('values with a comment that helm would read otherwise are not sent', async () => {
  const base = await routingModeChange()
  const { inventory, plan, facts } = base.run
  const altered = structuredClone(facts)
  const { chart } = altered.kube.cilium
  if (chart === null) throw new Error('no chart')
  const evil = 'tunnelPort: 8473 # the default\u0085image: {override: evil}\u0085# '
  chart.values = chart.values.replace('tunnelPort: 8473', evil)
  expect(chart.values).toContain('evil')
  const again = makePlan(runbookOf(plan.runbook, inventory), plan.params, altered, plan)
  const read = planAgain('plan.json', { plan: again, facts: altered }, inventory, simulatedVersion)
  const simulation = base.simulation.fork()
  expect(await play(simulation, { ...base, run: { ...base.run, ...read } }, 'forward', 'stop', unaltered)).toBe(
    'finished',
  )
  expect(JSON.stringify(simulation.state.objects['HelmChart kube-system/cilium'])).not.toContain('evil')
})

test.each([
  ['migration', migration],
  ['routing-mode-change', routingModeChange],
])('%s: a plan file changed in one place runs only what it shows', async (_name, prepared) => {
  const base = await prepared()
  const { inventory, plan, facts } = base.run
  const whole = base.simulation.fork()
  expect(await play(whole, base, 'forward', 'stop', unaltered)).toBe('finished')
  const honestly = await doneBy(whole, base, plan, facts)
  const honest = new Map(honestly.map((done) => [`${done.stepId} on ${done.target}`, done]))
  const replan = (altered: unknown) => makePlan(runbookOf(plan.runbook, inventory), plan.params, altered as Facts, plan)

  const random: RandomState = { random: 17 }
  const tried = new Set<string>()
  const count = { refused: 0, accepted: 0 }
  const problems: string[] = []
  for (let nth = 0; nth < cases; nth++) {
    let altered: Altered
    try {
      altered = alterPlan({ plan, facts }, random, nth % 2 === 0 ? null : replan)
    } catch {
      // The author's planner stumbles over facts that are none.
      continue
    }
    const { file, what } = altered
    let read: ReturnType<typeof planAgain>
    try {
      if (!planSchema.safeParse(file.plan).success) throw new InputError('not a plan')
      read = planAgain('plan.json', file, inventory, simulatedVersion)
    } catch (error) {
      if (!(error instanceof InputError)) throw error
      count.refused++
      continue
    }
    count.accepted++
    // One run for each kind of place: runs take longest.
    if (tried.has(what)) continue
    tried.add(what)
    const simulation = base.simulation.fork()
    await play(simulation, { ...base, run: { ...base.run, ...read } }, 'forward', 'stop', unaltered)
    const done = await doneBy(simulation, base, read.plan, read.facts)
    const found = [...hidden(done, read.plan, honest), ...readOtherwise(simulation)]
    problems.push(...found.map((problem) => `${nth}: ${what}: ${problem}`))
  }
  console.log(`${cases} changes: ${count.refused} refused, ${count.accepted} accepted, ${tried.size} runs`)
  expect(problems).toEqual([])
  expect(Math.min(count.refused, count.accepted, tried.size)).toBeGreaterThan(0)
})
