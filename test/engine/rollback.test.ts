import { expect, test } from 'vitest'
import { z } from 'zod'
import { bind } from '../../src/engine/model.ts'
import type { JournalEntry } from '../../src/engine/records.ts'
import { rollbackSteps } from '../../src/engine/rollback.ts'
import { pathSchema } from '../../src/model/facts/names.ts'
import { ToyMachine } from './toy/machine.ts'
import { chained, MemoryJournal } from './toy/memory-store.ts'
import { setKey, setStep, toyRunbook, toySteps } from './toy/runbook.ts'

const undone = async (machine: ToyMachine) =>
  (await machine.entries()).flatMap((entry) => (entry.kind === 'undone' ? [`${entry.stepId} ${entry.target}`] : []))

test('P8: a rollback from any checkpoint restores everything; a new plan equals the first', async () => {
  for (const { stepId } of new ToyMachine().plan.steps) {
    const machine = new ToyMachine()
    const stop = machine.context().emit
    await machine
      .run({
        emit: (event) => {
          stop(event)
          if (event.kind === 'checkpoint' && event.stepId === stepId) machine.stop.abort()
        },
      })
      .catch((error: unknown) => expect(error).toMatchObject({ exitCode: 4 }))
    expect((await machine.state()).checkpoints.at(-1)).toBe(stepId)
    await machine.rollback()
    expect(machine.world.snapshot(), stepId).toEqual(machine.initial)
    expect(machine.planNow().changesDigest).toBe(machine.plan.changesDigest)
  }
})

test('--to keeps a checkpoint; a resume continues from there with new task ids', async () => {
  const end = new ToyMachine()
  await end.run()
  const checkpoints = end.plan.steps.map(({ stepId }) => stepId)
  for (const to of checkpoints) {
    const machine = new ToyMachine()
    await machine.run()
    await machine.rollback(to)
    const state = await machine.state()
    expect(state.checkpoints).toEqual(checkpoints.slice(0, checkpoints.indexOf(to) + 1))
    expect(state).toMatchObject({ direction: 'forward', finished: null, next: ['resume', 'rollback'] })
    expect(await machine.resume(), to).toBe('finished')
    expect(machine.world.snapshot(), to).toEqual(end.world.snapshot())
    const ids = (await machine.entries()).flatMap((entry) => (entry.kind === 'intent' ? [entry.taskId] : []))
    expect(new Set(ids).size, 'every attempt has its own id in the journal').toBe(ids.length)
    await machine.rollback()
    expect(machine.world.snapshot(), to).toEqual(machine.initial)
  }
})

test('steps are undone in reverse order, without skipped ones', async () => {
  const machine = new ToyMachine()
  machine.operator.answers.set('announce', 'skip')
  await machine.run()
  const shown = rollbackSteps(machine.plan, await machine.state(), 'configure').map(({ stepId }) => stepId)
  expect(shown).toEqual(['start', 'count'])
  await machine.rollback('configure')
  expect(await undone(machine)).toEqual(['start c', 'start b', 'start a', 'count c', 'count b', 'count a'])
})

test('a checkpoint that does not exist, or was undone, is refused', async () => {
  const machine = new ToyMachine()
  await machine.run()
  await expect(machine.rollback('nowhere')).rejects.toMatchObject({
    exitCode: 2,
    context: { next: expect.stringContaining('stop, configure') },
  })
  machine.world.onWrite = (target, key) => {
    if (key.startsWith('service') && target === 'b' && machine.world.of('b').get('conf') === undefined)
      throw new Error('no')
  }
  await expect(machine.rollback()).rejects.toThrow(/undo of "Set service to stopped" failed on b: no/)
  await expect(machine.rollback('configure')).rejects.toMatchObject({ exitCode: 2 })
  await expect(machine.run(), 'a run that is being rolled back can only be rolled back').rejects.toMatchObject({
    exitCode: 3,
  })
  machine.world.onWrite = () => undefined
  await machine.rollback()
  expect(machine.world.snapshot()).toEqual(machine.initial)
})

test('when a step has no rollback, the rollback is refused before it begins, with the last possible checkpoint', async () => {
  const oneWay = setStep('one-way', 'burnt', 'yes', {
    operation: bind({ ...setKey, undo: { impossible: 'the bridge is burnt' } }, () => ({ key: 'burnt', value: 'yes' })),
  })
  const machine = new ToyMachine(toyRunbook([...toySteps.slice(0, 4), oneWay, ...toySteps.slice(4)]))
  await machine.run()
  const before = machine.world.snapshot()
  await expect(machine.rollback()).rejects.toMatchObject({
    exitCode: 3,
    message: expect.stringContaining('the bridge is burnt'),
    context: { step: 'one-way', next: 'migrate rollback --to one-way' },
  })
  expect(machine.world.snapshot()).toEqual(before)
  await machine.rollback('one-way')
  expect(machine.world.of('a').get('count')).toBeUndefined()
  // A step that has not begun does not prevent a rollback.
  const other = new ToyMachine(toyRunbook([...toySteps.slice(0, 4), oneWay]))
  other.operator.answers.set('one-way', 'stop')
  await expect(other.run()).rejects.toMatchObject({ exitCode: 4 })
  await other.rollback()
  expect(other.world.snapshot()).toEqual(other.initial)
})

test('a journal that names other files than an operation would is refused before anything is undone', async () => {
  const undoUses = z.object({ key: pathSchema })
  const operation = bind({ ...setKey, undoUses }, () => ({ key: '/etc/k3s', value: 'new' }))
  const machine = new ToyMachine(toyRunbook([setStep('file', '/etc/k3s', 'new', { operation })]))
  await machine.run()
  const forge = async (change: (entry: JournalEntry) => object) => {
    const lines = chained((await machine.entries()).map(change))
    const journal = new MemoryJournal()
    journal.bytes = Buffer.from(lines.map((line) => `${line}\n`).join(''))
    return journal
  }
  const before = machine.world.snapshot()
  const journal = await forge((entry) =>
    entry.kind === 'intent' ? { ...entry, change: { ...Object(entry.change), key: '/etc/../root/x' } } : entry,
  )
  for (const act of [() => machine.rollback(null, { journal }), () => machine.resume({ journal })])
    await expect(act()).rejects.toMatchObject({
      exitCode: 2,
      message: expect.stringMatching(/^journal in memory:\d+: change\.key: expected an absolute path without "\.\."/),
    })
  expect(machine.world.snapshot()).toEqual(before)
  await machine.rollback(null, { journal: await forge((entry) => entry) })
  expect(machine.world.snapshot()).toEqual(machine.initial)
})

test('every undo has its own task id, and a new one after it failed', async () => {
  const machine = new ToyMachine()
  machine.world.onWrite = (target, key) => {
    if (target !== 'b' || key !== 'count' || machine.world.of('b').get('count') !== '1') return
    machine.abort.abort()
    return new Promise(() => undefined)
  }
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4 })
  machine.world.onWrite = () => undefined
  await machine.resume()
  machine.world.onWrite = (target, key) => {
    if (target === 'b' && key === 'count') throw new Error('no')
  }
  await expect(machine.rollback()).rejects.toThrow(/no/)
  machine.world.onWrite = () => undefined
  await machine.resume()
  expect(machine.world.snapshot()).toEqual(machine.initial)
  const undos = (await machine.entries()).filter((entry) => entry.kind === 'undo-intent')
  expect(undos.filter(({ stepId, target }) => `${stepId} ${target}` === 'count b')).toHaveLength(3)
  expect(new Set(undos.map(({ taskId }) => taskId)).size).toBe(undos.length)
})

test('Ctrl-C during a rollback, once and twice', async () => {
  for (const twice of [false, true]) {
    const machine = new ToyMachine()
    await machine.run()
    machine.world.onWrite = (target, key) => {
      if (target !== 'b' || key !== 'service' || machine.stop.signal.aborted) return
      machine.stop.abort()
      if (!twice) return
      machine.abort.abort()
      return new Promise(() => undefined)
    }
    await expect(machine.rollback()).rejects.toMatchObject({ exitCode: 4, context: { next: 'migrate rollback' } })
    const status = (await machine.state()).steps.get('start')?.tasks.get('b')?.status
    expect(status).toBe(twice ? 'undo-in-doubt' : 'undone')
    machine.world.onWrite = () => undefined
    expect(await machine.resume()).toBe('rolled-back')
    expect(machine.world.snapshot()).toEqual(machine.initial)
  }
})

test('a rollback undoes the changes of the journal, not those of the plan', async () => {
  const machine = new ToyMachine()
  machine.operator.driftAnswer = 'accept'
  machine.world.of('b').set('conf', 'other')
  const before = machine.world.snapshot()
  await machine.run()
  await machine.rollback()
  expect(machine.world.snapshot()).toEqual(before)
})
