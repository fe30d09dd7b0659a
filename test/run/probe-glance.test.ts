import { expect, test } from 'vitest'
import { FailedError } from '../../src/base/errors.ts'
import { probeGlance } from '../../src/run/probe-glance.ts'

/** @param answers what each node prints; null: it is down */
function glanceAt(answers: Record<string, string | null>) {
  const state = { nowMs: 0, commands: 0 }
  const get = (name: string) => ({
    name,
    async run() {
      state.commands++
      if (answers[name] === null) throw new FailedError('no route to host')
      return { kind: 'exited', code: 0, stdout: answers[name], stderr: '' }
    },
  })
  return { state, glance: probeGlance({ names: Object.keys(answers), get }, 'r1', () => state.nowMs) }
}

test('adds the nodes up, names one that is down, and asks only every few seconds', async () => {
  const { state, glance } = glanceAt({ s1: '10 10\n', a1: '8 7\n', a2: null })
  expect(glance.text()).toBeNull()
  state.nowMs = 3_000
  await expect.poll(glance.text).toBe('Probes: 17 of 18 paths connect, without results from a2')
  expect(state.commands).toBe(3)
})

test('an answer from before a long question is not shown', async () => {
  const { state, glance } = glanceAt({ s1: '10 10\n' })
  state.nowMs = 3_000
  await expect.poll(glance.text).not.toBeNull()
  state.nowMs = 3_600_000
  expect(glance.text()).toBeNull()
})

test.each(['', '\u001b[2J 1\n'])('a node that prints %j probes nothing', async (said) => {
  const { state, glance } = glanceAt({ s1: said })
  state.nowMs = 3_000
  glance.text()
  await glance[Symbol.asyncDispose]()
  expect([glance.text(), state.commands]).toEqual([null, 1])
})
