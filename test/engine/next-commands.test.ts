import { expect, test } from 'vitest'
import { bind } from '../../src/engine/model.ts'
import { lastInForce, nextCommands, reachableCheckpoints, rollbackTowards } from '../../src/engine/next-commands.ts'
import type { Operator } from '../../src/engine/operator.ts'
import { ToyMachine } from './toy/machine.ts'
import { setKey, setStep, toyRunbook, toySteps } from './toy/runbook.ts'

const oneWay = setStep('one-way', 'burnt', 'yes', {
  operation: bind({ ...setKey, undo: { impossible: 'the bridge is burnt' } }, () => ({ key: 'burnt', value: 'yes' })),
})
const withOneWay = () => new ToyMachine(toyRunbook([...toySteps.slice(0, 4), oneWay, ...toySteps.slice(4)]))

test.each([
  ['a step before', 'conf', 'migrate resume (or: migrate rollback)', true],
  ['the step itself', 'burnt', 'migrate resume', false],
  ['a step after', 'count', 'migrate resume (or: migrate rollback --to one-way)', true],
])('an error in %s that cannot be undone names only what is possible', async (_where, key, next, canGoBack) => {
  const machine = withOneWay()
  machine.world.onWrite = (_target, written) => {
    if (written === key) throw new Error('no')
  }
  await expect(machine.run()).rejects.toMatchObject({ context: { next } })
  const state = await machine.state()
  expect(nextCommands(state).length > 1).toBe(canGoBack)
  const to = /--to (.*)\)/.exec(next)?.[1] ?? null
  if (!canGoBack) return await expect(machine.rollback()).rejects.toMatchObject({ exitCode: 3 })
  machine.world.onWrite = () => undefined
  await machine.rollback(to)
})

test('advice names the switch back as people type it', () => {
  expect(rollbackTowards('proved')).toBe('migrate rollback --to before-switch')
})

test('checkpoints before a step that cannot be undone are out of reach', async () => {
  const machine = withOneWay()
  await machine.run()
  const state = await machine.state()
  expect(state.checkpoints.length).toBeGreaterThan(reachableCheckpoints(state).length)
  expect(reachableCheckpoints(state)[0]).toBe('one-way')
  await expect(machine.rollback(state.checkpoints[0])).rejects.toMatchObject({ exitCode: 3 })
})

test('an ended run with nothing to undo does not bar the way to the one before', async () => {
  const [older, newest] = [new ToyMachine(), new ToyMachine(toyRunbook([oneWay]))]
  await older.run()
  await newest.run()
  const runs = [{ state: await newest.state() }, { state: await older.state() }]
  expect(lastInForce(runs)).toBe(runs[1])
  await older.rollback()
  // Killed after the last undo: it still has to end.
  const state = {
    ...(await older.state()),
    finished: null,
    direction: 'rollback' as const,
    next: ['rollback' as const],
  }
  expect(lastInForce([{ state }])).toBeDefined()
  expect(lastInForce([{ state: await newest.state() }, { state: await older.state() }])).toBeUndefined()
})

test('the question before a step offers a rollback only while it is possible', async () => {
  const machine = withOneWay()
  const offered: [string, boolean][] = []
  const operator: Operator = {
    async confirm({ stepId }, { canRollBack }) {
      offered.push([stepId, canRollBack])
      return 'go'
    },
    drift: async () => 'stop',
  }
  await machine.run({ operator })
  const at = offered.findIndex(([stepId]) => stepId === 'one-way')
  expect(offered.map(([, canRollBack]) => canRollBack)).toEqual(offered.map((_one, index) => index <= at))
})
