import { expect, test } from 'vitest'
import { HostKeyError, UnreachableError } from '../../../src/access/ssh/errors.ts'
import { waitFor } from '../../../src/model/steps/wait-for.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'

const world = { clock: new ToyClock() }
const task = noting(new Map())

test('a node that does not answer is waited for, a wrong host key is not', async () => {
  const answers = [new UnreachableError('s1: no answer'), 'K3s starts', new UnreachableError('s1: no answer'), null]
  await waitFor(world, task, 's1', async () => {
    const answer = answers.shift() ?? null
    if (answer instanceof Error) throw answer
    return answer
  })
  expect(answers).toEqual([])

  let asked = 0
  const wrongKey = new HostKeyError('s1 showed another host key', { next: 'compare the keys' })
  const waiting = waitFor(world, task, 's1', async () => {
    asked++
    throw wrongKey
  })
  await expect(waiting).rejects.toBe(wrongKey)
  expect(asked).toBe(1)
})
