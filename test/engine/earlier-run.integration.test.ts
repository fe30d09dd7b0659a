import { describe, expect, test } from 'vitest'
import { resume } from '../../src/engine/execute.ts'
import { readJournal } from '../../src/engine/journal.ts'
import { bind } from '../../src/engine/model.ts'
import { rollback } from '../../src/engine/rollback.ts'
import { foldState, hasNoChanges } from '../../src/engine/state.ts'
import { dieAt, ToyMachine } from './toy/machine.ts'
import { chained, MemoryJournal } from './toy/memory-store.ts'
import { setKey, setStep, type ToyStep, toyRunbook, toySteps } from './toy/runbook.ts'

/** A run of an earlier release that stopped before the step `count`, and what today's release has for it. */
async function afterUpdate(steps: readonly ToyStep[], toolVersion = '0.0.1') {
  const machine = new ToyMachine()
  machine.plan.toolVersion = toolVersion
  machine.operator.answers.set('count', 'stop')
  await expect(machine.run()).rejects.toThrow('stopped before')
  machine.operator.answers.clear()
  machine.events.length = 0
  const ids = (kind: string) => [
    ...new Set(machine.events.flatMap((event) => (event.kind === kind && 'stepId' in event ? event.stepId : []))),
  ]
  return { machine, today: { runbook: toyRunbook(steps) }, ids }
}

const without = (id: string) => toySteps.filter((step) => step.id !== id)
const behind = (id: string, step: ToyStep) => toySteps.flatMap((one) => (one.id === id ? [one, step] : [one]))
const rest = ['count', 'announce', 'start', 'as-before']
const gate = (level: 'fine' | 'blocks'): ToyStep => ({
  kind: 'gate',
  id: 'new',
  title: 'New',
  why: '',
  reads: [],
  timeoutMs: 0,
  check: () => [{ level, title: 'new', detail: '' }],
})
const onRollback = (undone: string[]): ToyStep =>
  setStep('new', 'note', '', {
    operation: {
      ...bind(setKey, () => ({ key: 'note', value: '' })),
      actsOnlyOnRollback: true,
      apply: async () => {},
      verify: async () => {},
      undo: { how: 'tidy up', run: async (_world, target) => void undone.push(target) },
    },
  })

test('nobody is asked about a step that acts only on rollback, and a rollback runs it', async () => {
  const undone: string[] = []
  const machine = new ToyMachine(toyRunbook(behind('stop', onRollback(undone))))
  machine.operator.answers.set('new', 'stop')
  expect(await machine.run()).toBe('finished')
  await machine.rollback()
  expect(undone.toSorted()).toEqual(['a', 'b', 'c'])
})

describe('the runbook has gained', () => {
  test('a change: the run does without it, and says so', async () => {
    const { machine, today, ids } = await afterUpdate(behind('count', setStep('new', 'other', 'x')))
    expect(await machine.resume(today)).toBe('finished')
    expect(ids('checkpoint')).toEqual(rest)
    expect(machine.events).toContainEqual(expect.objectContaining({ kind: 'release-changed', leftOut: ['new'] }))
  })

  test('a last gate: the run is not finished until it passes', async () => {
    const { machine, today } = await afterUpdate([...toySteps, gate('blocks')])
    await expect(machine.resume(today)).rejects.toThrow('the check "New" failed')
    expect(await machine.resume({ runbook: toyRunbook([...toySteps, gate('fine')]) })).toBe('finished')
  })

  test('an early gate: it does not hold up a run that is half done', async () => {
    const { machine, today } = await afterUpdate(behind('remember', gate('blocks')))
    expect(await machine.resume(today)).toBe('finished')
  })

  test.each([
    ['stop', null, ['configure', 'new', 'stop']],
    ['stop', 'configure', []],
    ['count', null, ['configure', 'stop']],
  ])('a step for the rollback after %s: back to %s undoes %j', async (place, to, undone) => {
    const { machine, today, ids } = await afterUpdate(behind(place, onRollback([])))
    await machine.rollback(to, today)
    expect(ids('undo-done')).toEqual(undone)
  })

  test('a step for the rollback, which a round undoes while an earlier step needs no undo: the journal stays readable', async () => {
    const { machine, today } = await afterUpdate(behind('stop', onRollback([])))
    const decisions = [
      { kind: 'act', title: 'tidy', actions: [{ stepId: 'new', targets: ['a', 'b', 'c'], down: [] }] },
      { kind: 'end', nodes: [], left: null },
    ]
    const rounds = { order: ['new'], urgent: () => null, next: async () => decisions.shift(), tried() {}, agreed() {} }
    await machine.rollback(null, { ...today, rounds: () => rounds })
    expect((await machine.state()).finished).toBe('rolled-back')
  })

  test('a step for the rollback: it acts on every node, wherever the rollback is killed', async () => {
    for (let point = 1, wasKilled = true; wasKilled; point += 1) {
      const undone: string[] = []
      const { machine, today } = await afterUpdate(behind('stop', onRollback(undone)))
      wasKilled = await machine.process(dieAt(point).hook, (context) => rollback({ ...context, ...today }, null))
      await machine.rollback(null, today)
      expect(new Set(undone)).toEqual(new Set(machine.plan.steps[2]?.targets))
      expect(machine.world.snapshot()).toEqual(machine.initial)
    }
  })
})

describe('the runbook has lost', () => {
  test('a step that was still to come: it is passed over', async () => {
    const { machine, today, ids } = await afterUpdate(without('announce'))
    expect(await machine.resume(today)).toBe('finished')
    expect(ids('step-skipped')).toEqual(['announce'])
  })

  test('a step that is done: another step with its operation undoes it', async () => {
    const { machine, today } = await afterUpdate(without('configure'))
    await machine.resume(today)
    await machine.rollback(null, today)
    expect(machine.world.snapshot()).toEqual(machine.initial)
  })

  test('an operation: the rollback names the release that can do it, before it undoes anything', async () => {
    const { machine, today, ids } = await afterUpdate(without('count'))
    await machine.resume()
    await expect(machine.rollback(null, today)).rejects.toMatchObject({
      context: { next: 'Use migrate 0.0.1, which started this run' },
    })
    expect(ids('undo-started')).toEqual([])
  })
})

test('steps that were reordered keep the order of the plan, there and back', async () => {
  const { machine, today, ids } = await afterUpdate(toySteps.toReversed())
  await machine.resume(today)
  await machine.rollback(null, today)
  expect(ids('checkpoint')).toEqual(rest)
  expect(ids('undo-done')).toEqual(['start', 'announce', 'count', 'configure', 'stop'])
})

describe('an operation has a new fingerprint', () => {
  const steps = toySteps.map((step): ToyStep => {
    if (step.kind !== 'change') return step
    return { ...step, operation: { ...step.operation, fingerprint: (change) => [step.operation.fingerprint(change)] } }
  })

  test('that alone is no drift', async () => {
    const { machine, today } = await afterUpdate(steps)
    expect(await machine.resume(today)).toBe('finished')
  })

  test('a cluster that has changed still is', async () => {
    const { machine, today } = await afterUpdate(steps)
    await machine.world.write('a', 'count', '1')
    await expect(machine.resume(today)).rejects.toThrow('a has changed since the plan was made: $[0].from: 0 → 1')
  })
})

test('an operation finds a change where the plan has none: that is drift', async () => {
  const finding = setStep('late', 'other', 'x')
  const blind = { ...finding, operation: { ...finding.operation, diff: () => null } }
  const machine = new ToyMachine(toyRunbook(behind('count', blind)))
  machine.plan.toolVersion = '0.0.1'
  machine.operator.answers.set('count', 'stop')
  await expect(machine.run()).rejects.toThrow('stopped before')
  machine.operator.answers.clear()
  const today = { runbook: toyRunbook(behind('count', finding)) }
  await expect(machine.resume(today)).rejects.toThrow('has changed since the plan was made')
})

test('a run of a later release is left alone', async () => {
  const machine = new ToyMachine()
  machine.plan.toolVersion = '99.0.0'
  await expect(resume(machine.context())).rejects.toThrow('run r was written by migrate 99.0.0')
  expect(await machine.entries()).toEqual([])
})

test('a journal opens in which 0.25.1 has undone the intent -1', async () => {
  const machine = new ToyMachine()
  await machine.run()
  await machine.rollback()
  const records = (await machine.entries()).map(({ seq: _, prev: __, ...record }) => record)
  const about = {
    time: records.at(-1).time,
    taskId: 'cordon-left-behind_cluster_3_undo-1',
    stepId: 'cordon-left-behind',
    target: 'cluster',
    intent: -1,
  }
  records.splice(-1, 0, { kind: 'undo-intent', ...about }, { kind: 'undone', ...about })
  const journal = new MemoryJournal()
  journal.bytes = Buffer.from(`${chained(records).join('\n')}\n`)
  const state = foldState(await readJournal(journal))
  expect([state.finished, hasNoChanges(state)]).toEqual(['rolled-back', true])
})
