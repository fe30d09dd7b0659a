import { expect, test } from 'vitest'
import { readTogether } from '../../../src/model/steps/shared-reads.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'

const world = { clock: new ToyClock() }
const inWave = () => ({ ...noting(new Map()), wave: { targets: ['a1', 'a2', 'a3'], isLast: false } })

test('tasks that ask together share a read, and none gets one that began before it asked', async () => {
  const task = inWave()
  const [began, held] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  let count = 0
  const ask = () =>
    readTogether(world, task, 'pods', async () => {
      const own = ++count
      began.resolve()
      await held.promise
      return own
    })
  const early = [ask(), ask()]
  await began.promise
  const late = [ask(), ask()]
  held.resolve()
  expect(await Promise.all([...early, ...late])).toEqual([1, 1, 2, 2])
})

test('a read that fails does so for those who asked, and the next one is tried', async () => {
  const task = inWave()
  await expect(readTogether(world, task, 'pods', () => Promise.reject(new Error('down')))).rejects.toThrow('down')
  expect(await readTogether(world, task, 'pods', async () => 'up')).toBe('up')
})
