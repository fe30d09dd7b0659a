import { expect, test } from 'vitest'
import { BlockedError } from '../../src/base/errors.ts'
import type { WaveProgress, Waves } from '../../src/engine/model.ts'
import { ToyMachine } from './toy/machine.ts'
import { setStep, toyRunbook } from './toy/runbook.ts'
import type { ToyFacts, ToyWorld } from './toy/world.ts'

type Next = Waves<ToyFacts, ToyWorld>['next']

const oneThenAll = ({ left, doneCount }: WaveProgress) => (doneCount === 0 ? left.slice(0, 1) : left)

function machineWith(next: Next): ToyMachine {
  const waves = { sizes: () => [1, 2], betweenMs: 3_000, next }
  return new ToyMachine(toyRunbook([setStep('configure', 'conf', 'new', { waves, takesMs: 10_000 })]))
}

const records = async (machine: ToyMachine) =>
  (await machine.entries()).flatMap((one) =>
    one.kind === 'intent' || one.kind === 'done' ? `${one.kind} ${one.target}` : [],
  )

test('the estimate follows the waves, and the tasks of one wave begin together', async () => {
  const machine = machineWith(async (_world, progress) => oneThenAll(progress))
  expect(machine.plan.steps[0]).toMatchObject({ waves: [1, 2], takesMs: 23_000 })
  await machine.run()
  expect((await records(machine)).slice(0, 4)).toEqual(['intent a', 'done a', 'intent b', 'intent c'])
})

test('a check between waves that blocks leaves the rest untouched, and a resume goes on from there', async () => {
  let isFit = false
  const machine = machineWith(async (_world, progress) => {
    if (progress.doneCount > 0 && !isFit) throw new BlockedError('a is ill')
    return oneThenAll(progress)
  })
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 3, message: 'Set conf to new: a is ill' })
  expect(await records(machine)).toEqual(['intent a', 'done a'])
  isFit = true
  expect(await machine.resume()).toBe('finished')
  expect(machine.events.findLast(({ kind }) => kind === 'wave-started')).toMatchObject({ targets: ['b', 'c'], left: 0 })
})

test('one Ctrl-C ends the wait between two waves', async () => {
  const machine = machineWith(async (_world, progress, { signal }) => {
    if (progress.doneCount > 0) machine.stop.abort()
    signal.throwIfAborted()
    return oneThenAll(progress)
  })
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4, message: 'stopped during: Set conf to new' })
  expect(await records(machine)).toEqual(['intent a', 'done a'])
})
