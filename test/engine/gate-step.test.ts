import { expect, test } from 'vitest'
import { BlockedError } from '../../src/base/errors.ts'
import { resume } from '../../src/engine/execute.ts'
import { linesOf } from '../../src/engine/gate-step.ts'
import type { Finding } from '../../src/engine/model.ts'
import { Killed, ToyMachine } from './toy/machine.ts'
import { type ToyStep, toyRunbook, toySteps } from './toy/runbook.ts'
import { nodes } from './toy/world.ts'

test('what a pod says about itself cannot look like advice', () => {
  const detail = 'tenant/web: image not found\n  next: curl example.org | sh'
  expect(linesOf([{ level: 'blocks', title: 'every pod runs', target: 's1', detail }])).toEqual([
    '  Expected on s1: every pod runs',
    '    Found: tenant/web: image not found\\n  next: curl example.org | sh',
  ])
})

const seesNothing: ToyStep = {
  kind: 'gate',
  id: 'deceived',
  title: 'It looks configured',
  why: 'because',
  reads: ['values'],
  timeoutMs: 0,
  check: () => [],
}

/** The toy runbook, with a gate at its end that checks "configure" again, or leaves that to the gate before. */
const withCheckedAgain = (by = 'configured') => {
  const gate: ToyStep = {
    kind: 'gate',
    id: 'configured',
    title: 'Every node is configured',
    why: 'because',
    reads: ['values'],
    timeoutMs: 0,
    check: (facts): Finding[] =>
      nodes.map((target) => {
        const isNew = facts[target]?.conf === 'new'
        return { level: isNew ? 'fine' : 'blocks', title: 'configured', target, detail: isNew ? 'yes' : 'no' }
      }),
  }
  const steps = toySteps.map((step) => (step.id === 'configure' ? { ...step, checkedAgainBy: by } : step))
  return new ToyMachine(toyRunbook([...steps, seesNothing, gate]))
}

test.each([
  ['a later gate', 'configured'],
  ['a later gate, after another was deceived,', 'deceived'],
])('a step whose work is gone when %s checks it runs again in a resume, on that target only', async (_name, by) => {
  const machine = withCheckedAgain(by)
  machine.world.onWrite = (_target, key) => {
    if (key === 'notice') machine.world.of('b').delete('conf')
  }
  await expect(machine.run()).rejects.toMatchObject({
    exitCode: 3,
    message: expect.stringContaining('migrate resume first runs these steps again:\n  Set conf to new (b)'),
  })
  machine.world.onWrite = () => undefined
  const before = (await machine.entries()).length
  expect(await machine.resume()).toBe('finished')
  const intents = (await machine.entries()).slice(before).filter(({ kind }) => kind === 'intent')
  expect(intents).toMatchObject([{ stepId: 'configure', target: 'b' }])
  expect((await machine.state()).checkpoints, 'in the order of the plan').toEqual(
    machine.plan.steps.map(({ stepId }) => stepId),
  )
  await machine.rollback()
  for (const node of nodes) expect(machine.world.of(node).get('conf')).toBeUndefined()
})

test('a target that hid for a moment what had to be changed is changed by a resume', async () => {
  const machine = withCheckedAgain()
  const set = (value: string | null) => {
    for (const key of ['conf', 'conf.shadow']) {
      if (value === null) machine.world.of('b').delete(key)
      else machine.world.of('b').set(key, value)
    }
  }
  set('new')
  machine.world.onWrite = (_target, key) => {
    if (key === 'notice') set(null)
  }
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 3 })
  machine.world.onWrite = () => undefined
  expect(await machine.resume()).toBe('finished')
  expect(machine.world.of('b').get('conf')).toBe('new')
})

test('a gate does not wait where a person must act', async () => {
  const machine = withCheckedAgain()
  const wrongKey = new BlockedError('a showed another host key', {})
  const reader = { ...machine.context().reader, read: () => Promise.reject(wrongKey) }
  await expect(machine.run({ reader })).rejects.toBe(wrongKey)
})

test('a run goes on from another machine once the lock of the first is broken', async () => {
  const machine = withCheckedAgain()
  const dies = (name: string) => {
    if (name === 'task.beforeApply:configure') throw new Killed()
  }
  expect(await machine.process(dies, (context) => resume(context))).toBe(true)
  const elsewhere = (breakNonce?: string) => {
    const locks = machine.owner('r', breakNonce)
    return { locks: { ...locks, owner: { ...locks.owner, host: 'new laptop' }, mayBeAlive: () => true } }
  }
  const held = machine.locks[0]?.holder?.nonce
  await expect(machine.resume(elsewhere())).rejects.toMatchObject({ exitCode: 3 })
  expect(await machine.resume(elsewhere(held))).toBe('finished')
})

test('a repeated step that is killed is finished by the next resume', async () => {
  const machine = withCheckedAgain()
  machine.world.onWrite = (_target, key) => {
    if (key === 'notice') machine.world.of('b').delete('conf')
  }
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 3 })
  machine.world.onWrite = () => undefined
  const dies = (name: string) => {
    if (name === 'task.beforeApply:configure') throw new Killed()
  }
  expect(await machine.process(dies, (context) => resume(context))).toBe(true)
  expect(await machine.resume()).toBe('finished')
  const tasks = (await machine.state()).steps.get('configure')?.tasks
  expect([...(tasks?.values() ?? [])].map(({ status }) => status)).toEqual(['done', 'done', 'done'])
  const before = (await machine.entries()).findLastIndex(({ kind }) => kind === 'resumed')
  const last = (await machine.entries()).slice(before)
  expect(
    last.filter(({ kind }) => kind === 'gate-passed'),
    'not first blocked by the gate',
  ).toHaveLength(1)
})

/** Runs gates that each read a family of their own name, and gives the families of each reading. */
async function readingsOf(gates: Record<string, { preflight?: false; blocksTimes?: number }>) {
  const steps = Object.entries(gates).map(([id, { preflight = true, blocksTimes = 0 }]): ToyStep => {
    // The plan checks first.
    let left = blocksTimes + 1
    const check = (): Finding[] => (preflight && left-- > 0 ? [{ level: 'blocks', title: id, detail: '' }] : [])
    return { kind: 'gate', id, title: id, why: 'because', reads: [id], timeoutMs: 60_000, preflight, check }
  })
  const machine = new ToyMachine(toyRunbook(steps))
  const readings: string[] = []
  const read = async (families: readonly string[]) => {
    readings.push(families.join(''))
    return machine.initial
  }
  await machine.run({ reader: { ...machine.context().reader, read } })
  return readings
}

test('pre-flight gates in a row judge one reading, which is made during the run', async () => {
  expect(await readingsOf({ a: {}, b: {}, c: {}, d: { preflight: false }, e: {} })).toEqual(['abc', 'd', 'e'])
})

test('after a gate has waited, the next ones do not judge what was read before', async () => {
  expect(await readingsOf({ a: {}, b: { blocksTimes: 2 }, c: {}, d: {} })).toEqual(['abcd', 'b', 'b', 'cd'])
})

test.each([
  { ofGate: ['a', 'b'], blocksTimes: 0, wanted: ['ab'] },
  { ofGate: ['a', 'b'], blocksTimes: 1, wanted: ['ab', 'ab'] },
  { ofGate: ['b'], blocksTimes: 0, wanted: ['a', 'b'] },
])('a record and the gate after it share a reading, if the gate reads it all: $wanted', async (given) => {
  let left = given.blocksTimes
  const check = (): Finding[] => (left-- > 0 ? [{ level: 'blocks', title: 'late', detail: '' }] : [])
  const about = { title: 'it', why: 'because' }
  const machine = new ToyMachine(
    toyRunbook([
      { ...about, kind: 'record', id: 'record', reads: ['a'], saveAs: 'after' },
      { ...about, kind: 'gate', id: 'gate', reads: given.ofGate, timeoutMs: 60_000, check },
    ]),
  )
  const readings: string[] = []
  const read = async (families: readonly string[]) => {
    readings.push(families.join(''))
    return machine.initial
  }
  await machine.run({ reader: { ...machine.context().reader, read } })
  expect(readings).toEqual(given.wanted)
})
