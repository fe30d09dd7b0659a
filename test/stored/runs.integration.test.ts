/**
 * Stored runs go through today's engine and runbooks, on a cluster that does exactly what the operations predict. So this finds lost
 * steps, changes that an operation no longer understands, and drift that is none. test/lab/update.drill.test.ts does it on nodes.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { parseFacts } from '../../src/collect/schema.ts'
import type { EngineEvent } from '../../src/engine/events.ts'
import { resume } from '../../src/engine/execute.ts'
import { readJournal } from '../../src/engine/journal.ts'
import type { Step } from '../../src/engine/model.ts'
import { stepsById } from '../../src/engine/planner.ts'
import { rollback, rollbackSteps } from '../../src/engine/rollback.ts'
import { openRunStore } from '../../src/engine/run-store.ts'
import { factsSoFar, type RunContext } from '../../src/engine/session.ts'
import { foldState, hasNoChanges } from '../../src/engine/state.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import type { World } from '../../src/model/steps/world.ts'
import { rollbackEffects } from '../../src/report/rollback-effects.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { rollbackJob } from '../../src/run/jobs.ts'
import { inventoryOfRun } from '../../src/run/kept-files.ts'
import { continuedPlan, refuseOtherInventory } from '../../src/run/plan-check.ts'
import { ToyClock } from '../engine/toy/clock.ts'
import { ToyMachine } from '../engine/toy/machine.ts'
import { MemoryJournal, MemoryRecords } from '../engine/toy/memory-store.ts'
import { releases, unpack } from './samples.ts'

async function open(release: string, name: 'unfinished' | 'finished') {
  using sample = unpack(release)
  const store = await openRunStore(sample.path(name === 'finished' ? name : sample.unfinished), sample.cluster)
  const run = await store.openRun((await store.runs())[0]?.runId ?? '')
  const file = await run.plan()
  const inventory = inventoryOfRun(sample.opened(), run, file.plan)
  refuseOtherInventory(file.plan, inventory)
  const journal = new MemoryJournal()
  journal.bytes = await run.journal.read()
  const state = async () => foldState(await readJournal(journal))
  const records = new MemoryRecords()
  for (const record of (await state()).records.values())
    records.files.set(record.file, readFileSync(`${run.dir}/${record.file}`, 'utf8'))

  const initialFacts = parseFacts(file.facts, 'facts', '')
  const runbook = runbookOf(file.plan.runbook, inventory)
  const phases = runbook.phases(runbook.parseParams(file.plan.params), initialFacts)
  let facts = initialFacts
  const withoutEffects = (step: Step<Facts, World>): Step<Facts, World> => {
    if (step.kind === 'record') return step
    if (step.kind === 'gate') return { ...step, check: () => [] }
    const { predict, render, undo } = step.operation
    const operation: typeof step.operation = {
      ...step.operation,
      async apply(_world, target, change) {
        facts = predict(facts, target, change)
      },
      verify: async () => {},
      renewal: { of: 'nothing', run: async () => false },
      undo: 'run' in undo ? { ...undo, run: async (_world, _target, change) => void render(change) } : undo,
    }
    const waves = step.waves && { ...step.waves, next: async (_world, { left }) => left.slice(0, 1) }
    return { ...step, operation, ...(waves && { waves }) }
  }
  const { operator, interrupts, locks } = new ToyMachine().context()
  const events: EngineEvent[] = []
  const context: RunContext<Facts, World> = {
    runId: run.runId,
    plan: file.plan,
    initialFacts,
    journal,
    records,
    operator,
    interrupts,
    runbook: { ...runbook, phases: () => phases.map((one) => ({ ...one, steps: one.steps.map(withoutEffects) })) },
    reader: { read: async () => facts, problem: () => null },
    world: {} as World,
    clock: new ToyClock(),
    locks: { ...locks, places: [] },
    emit: (event) => events.push(event),
  }
  facts = factsSoFar(context, stepsById(phases), await state())
  const undone = () => [...new Set(events.flatMap((event) => (event.kind === 'undo-done' ? event.stepId : [])))]
  const preview = async () => rollbackSteps(continuedPlan(file, inventory), await state(), null).map((s) => s.stepId)
  const effects = async () => {
    const plan = continuedPlan(file, inventory)
    return rollbackEffects(plan, await state(), rollbackSteps(plan, await state(), null))
  }
  return { context, events, state, undone, preview, effects }
}

describe.each(releases)('a run of %s', (release) => {
  test('that is unfinished is resumed to its end, without drift, and then rolled back', async () => {
    const { context, events, state } = await open(release, 'unfinished')
    expect(await resume(context)).toBe('finished')
    expect(events.filter(({ kind }) => kind === 'drift')).toEqual([])
    const planned = context.plan.steps.map(({ stepId }) => stepId)
    expect((await state()).checkpoints.filter((id) => planned.includes(id))).toEqual(planned)
    await rollback(context, null)
    expect(hasNoChanges(await state())).toBe(true)
  })

  test.each(['unfinished', 'finished'] as const)(
    'that is %s is rolled back as the preview says, in reverse order',
    async (name) => {
      const { context, state, undone, preview } = await open(release, name)
      const made = rollbackSteps(context.plan, await state(), null).map(({ stepId }) => stepId)
      const shown = await preview()
      await rollback(context, null)
      expect(undone()).toEqual(shown)
      expect(undone().filter((id) => made.includes(id))).toEqual(made)
      expect(await state()).toMatchObject({ finished: 'rolled-back' })
    },
  )

  test('is not resumed after an edit of the inventory, and rolled back if it moves in place', async () => {
    using sample = unpack(release)
    const { version, move, install, tunnelPort } = sample.inventory().cilium
    const file = sample.path('inventory.yaml')
    writeFileSync(file, readFileSync(file, 'utf8').replace(/version: 1\.\d+\.\d+/, 'version: 1.17.7'))
    const stateDir = sample.path(sample.unfinished)
    const { code, stderr } = await sample.migrate('resume', '--yes', '--state-dir', stateDir)
    expect([code, stderr]).toEqual([2, expect.stringContaining('has changed since plan')])
    const isInPlace = move.kind === 'in-place'
    expect(stderr.includes('rollback')).toBe(isInPlace)
    const job = rollbackJob({ ...sample.opened(), stateDir }, { note() {} }, {})
    if (isInPlace) expect((await job).inventory.cilium).toMatchObject({ version, move, install, tunnelPort })
    else await expect(job).rejects.toThrow('has changed since plan')
  })
})

test.each(releases.filter((release) => release.startsWith('0.1.0')))(
  'a move all at once of %s says what its rollback interrupts and leaves unprotected',
  async (release) => {
    const { outages, open: span } = await (await open(release, 'finished')).effects()
    expect(outages.map(({ what }) => what).join()).toMatch(/Kubernetes API.*each pod/)
    expect(span).toMatchObject({ from: 'policies-on', to: 'policies-way-back' })
  },
)

test('the rollback of an old run has the steps that rollbacks have gained since', async () => {
  const { context, undone } = await open('0.1.0-35bf5ba', 'unfinished')
  await rollback(context, null)
  expect(undone()).toEqual(expect.arrayContaining(['services-way-back', 'reconnect-way-back']))
  // The run was killed before this one's place.
  expect(undone()).not.toContain('mixed-way-back')
})
