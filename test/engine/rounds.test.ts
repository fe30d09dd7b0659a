import { expect, test } from 'vitest'
import { BlockedError, FailedError } from '../../src/base/errors.ts'
import { CLUSTER } from '../../src/engine/model.ts'
import type { Decision, Rounds } from '../../src/engine/rounds-model.ts'
import { hasNoChanges } from '../../src/engine/state.ts'
import { ToyMachine } from './toy/machine.ts'
import { setStep, toyRunbook } from './toy/runbook.ts'
import { nodes } from './toy/world.ts'

/** The goal is that no node has `flags`. Nothing undoes `values`, which goes with them. */
async function finished({ cost = '', answer = true } = {}) {
  const steps = [setStep('values', 'values', 'on', { targets: () => [CLUSTER] }), setStep('flags', 'flags', 'on')]
  const machine = new ToyMachine(toyRunbook(steps))
  await machine.run()
  const has = (key: string) => [...nodes, CLUSTER].filter((target) => machine.world.of(target).has(key))
  const [asked, written] = [[], []]
  const operator = Object.assign(machine.operator, { goOnWithout: async (text) => asked.push(text) > 0 && answer })
  const refuse = (isRefused: (target: string) => boolean, Kind: new (message: string) => Error = FailedError) => {
    machine.world.onWrite = (target, key) => {
      if (key !== 'flags.shadow') return
      written.push(target)
      if (isRefused(target)) throw new Kind('it is refused')
    }
  }
  refuse(() => false)
  const [tries, agreed] = [[], []]
  const rounds: Rounds = {
    order: ['flags'],
    urgent: () => null,
    async next(): Promise<Decision> {
      const left = has('flags')
      const targets = left.filter((node) => tries.filter((one) => one === node).length < 2)
      const ending = { reason: `${left} have flags`, next: 'Repair', isFailure: false }
      if (targets.length === 0) return { kind: 'end', nodes: [], left: left.length > 0 ? ending : null }
      if (cost !== '' && !agreed.includes(cost)) return { kind: 'ask', text: cost }
      return { kind: 'act', title: 'flags', actions: [{ stepId: 'flags', targets, down: [], patienceMs: 1 }] }
    },
    tried: ({ targets }) => void tries.push(...targets),
    agreed: (question) => void agreed.push(question),
  }
  const back = () => {
    tries.length = 0
    return machine.rollback(null, { operator, rounds: () => rounds })
  }
  return { machine, has, asked, written, refuse, back }
}

test('when the goal is reached, the changes that no round has needed count as undone', async () => {
  const { machine, has, back } = await finished()
  await back()
  const state = await machine.state()
  expect([has('flags'), has('values'), state.finished, hasNoChanges(state)]).toEqual([
    [],
    [CLUSTER],
    'rolled-back',
    true,
  ])
})

test('one failure gives no node up', async () => {
  const { has, written, refuse, back } = await finished()
  refuse((target) => target === 'b' && written.filter((one) => one === 'b').length === 1)
  await back()
  expect(has('flags')).toEqual([])
})

test('a node that keeps failing is left, and the same command finishes later', async () => {
  const { machine, has, written, refuse, back } = await finished()
  refuse((target) => target === 'b')
  await expect(back()).rejects.toMatchObject({
    exitCode: 4,
    message: 'b have flags',
    context: { next: 'Repair: migrate rollback' },
  })
  expect([has('flags'), written.toSorted()]).toEqual([['b'], ['a', 'b', 'b', 'c']])
  refuse(() => false)
  await back()
  expect((await machine.state()).finished).toBe('rolled-back')
})

test('a node that the journal has as done is repaired if it has fallen back', async () => {
  const { machine, has, refuse, back } = await finished()
  refuse((target) => target === 'b')
  await expect(back()).rejects.toMatchObject({ exitCode: 4 })
  machine.world.of('a').set('flags', 'on')
  refuse(() => false)
  await back()
  expect(has('flags')).toEqual([])
})

test('the operator is asked once about each cost, and the journal has it', async () => {
  const { machine, asked, refuse, back } = await finished({ cost: 'it hurts' })
  refuse((target) => target === 'b')
  await expect(back()).rejects.toThrow('b have flags')
  expect([asked, (await machine.state()).notes.map(({ message }) => message)]).toEqual([['it hurts'], ['it hurts']])
})

test('a no stops before the action', async () => {
  const { has, back } = await finished({ cost: 'it hurts', answer: false })
  await expect(back()).rejects.toMatchObject({ exitCode: 4, message: expect.stringContaining('as asked') })
  expect(has('flags')).toEqual(nodes)
})

test.each([
  ['a bug', Error],
  ['a wrong host key', BlockedError],
])('%s ends it at once', async (_what, Kind) => {
  const { written, refuse, back } = await finished()
  refuse((target) => target === 'a', Kind)
  await expect(back()).rejects.toMatchObject({ exitCode: 1, message: expect.stringContaining('it is refused') })
  expect(written.filter((one) => one === 'a')).toHaveLength(1)
})
