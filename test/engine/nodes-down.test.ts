import { describe, expect, test } from 'vitest'
import { BlockedError, FailedError } from '../../src/base/errors.ts'
import type { LockOwner } from '../../src/engine/lock.ts'
import { CLUSTER } from '../../src/engine/model.ts'
import { rollback } from '../../src/engine/rollback.ts'
import { MemoryLock, ToyMachine } from './toy/machine.ts'
import { setStep, type ToyStep, toyRunbook } from './toy/runbook.ts'
import { nodes } from './toy/world.ts'

const failsAfterMs = 10_000

class NodeLock extends MemoryLock {
  readonly target: string
  beforeAnswer = async (): Promise<void> => {}
  constructor(target: string) {
    super(`node ${target}`)
    this.target = target
  }
  override async acquire(owner: LockOwner) {
    await this.beforeAnswer()
    return await super.acquire(owner)
  }
}

/** Undoes the switch before any look, and then calls the goal reached. */
const urgently = {
  rounds: () => ({
    order: ['switch'],
    urgent: (down) => ({ kind: 'act', title: 'switch', actions: [{ stepId: 'switch', targets: [CLUSTER], down }] }),
    next: async () => ({ kind: 'end', nodes: [], left: null }),
    tried() {},
  }),
}

const onCluster = { targets: () => [CLUSTER] }
const goesOn = { undoWhileDown: 'goes-on' } as const
const move = [
  setStep('shared', 'shared', 'on', onCluster),
  setStep('prepare', 'prepared', 'yes', goesOn),
  setStep('release', 'release', 'on', { ...onCluster, undoWhileDown: 'waits' }),
  setStep('adopt', 'adopted', 'yes', { ...goesOn, order: 'parallel' }),
  setStep('switch', 'network', 'new', { ...onCluster, ...goesOn }),
]

/** A run that has stopped after its last step. */
async function after(steps: readonly ToyStep[]) {
  const machine = new ToyMachine(toyRunbook([...steps, setStep('last', 'last', 'yes')]))
  const locks = Object.fromEntries(nodes.map((node) => [node, new NodeLock(node)])) as Record<string, NodeLock>
  machine.locks.splice(1, 1, ...Object.values(locks))
  const origin = machine.world.snapshot()
  machine.operator.answers.set('last', 'stop')
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4 })
  const answers = (node: string, how: () => Promise<void>) => Object.assign(locks[node] ?? {}, { beforeAnswer: how })
  const switchOff = (node: string) =>
    answers(node, async () => {
      await machine.clock.sleep(failsAfterMs)
      throw new FailedError('no answer in 10 s')
    })
  const switchOn = (node: string) => answers(node, async () => {})
  const has = (key: string) => [...nodes, CLUSTER].filter((target) => machine.world.of(target).has(key))
  return { machine, locks, origin, answers, switchOff, switchOn, has }
}

test.each(nodes)('with %s down, the others go back, and a second rollback finishes', async (down) => {
  const { machine, locks, origin, switchOff, switchOn, has } = await after(move)
  switchOff(down)
  const reason = `the rest of the rollback waits for ${down}. These steps are not undone everywhere: adopt, release, prepare, shared`
  await expect(machine.rollback()).rejects.toMatchObject({
    exitCode: 4,
    message: reason,
    context: { next: expect.stringContaining(`When ${down} answers again: migrate rollback.`) },
  })
  expect(['network', 'adopted', 'release', 'prepared', 'shared'].map(has)).toEqual([
    [],
    [down],
    [CLUSTER],
    [down],
    [CLUSTER],
  ])
  expect(await machine.state()).toMatchObject({ direction: 'rollback', finished: null, stopped: reason })
  expect(machine.locks.filter(({ holder }) => holder === null)).toEqual([])

  await expect(machine.resume()).rejects.toMatchObject({ exitCode: 4, message: reason })
  switchOn(down)
  await machine.rollback()
  expect(machine.world.snapshot()).toEqual(origin)
  expect(Object.values(locks).map(({ holder }) => holder)).toEqual([null, null, null])
})

test.each(nodes)('what is urgent does not wait until the connection to %s has failed', async (down) => {
  const { machine, switchOff } = await after(move)
  switchOff(down)
  const beganMs = machine.clock.nowMs()
  let switchedMs = Number.NaN
  machine.world.onWrite = (_target, key) => {
    if (key === 'network') switchedMs = machine.clock.nowMs()
  }
  await machine.rollback('adopt', urgently)
  expect(switchedMs - beganMs).toBeLessThan(failsAfterMs / 3)
})

test('a check that refuses at once comes before everything', async () => {
  const { machine, has } = await after(move)
  const before = has('network')
  const checkRollback = () => Promise.reject(new BlockedError('a node has joined'))
  await expect(rollback({ ...machine.context(), checkRollback }, null)).rejects.toThrow('a node has joined')
  expect([has('network'), (await machine.state()).direction]).toEqual([before, 'forward'])
})

test('one that must first know which nodes are down comes after what is urgent, and before everything else', async () => {
  const checkRollback = async (_state, _undone, down) =>
    down ? Promise.reject(new BlockedError('a node has joined')) : []
  for (const [steps, how, direction] of [
    [move, urgently, 'rollback'],
    [move.slice(0, -1), {}, 'forward'],
  ] as const) {
    const { machine, has } = await after(steps)
    await expect(rollback({ ...machine.context(), checkRollback, ...how }, null)).rejects.toThrow('a node has joined')
    expect([has('network'), has('adopted'), (await machine.state()).direction]).toEqual([[], nodes, direction])
  }
})

test('a node that is only slow is not left behind', async () => {
  const { machine, origin, answers } = await after(move)
  answers('b', () => machine.clock.sleep(4_000))
  await machine.rollback()
  expect(machine.world.snapshot()).toEqual(origin)
  expect(machine.events).toContainEqual({ kind: 'lock-taken', places: ['node b'], unasked: [], tookOver: false })
  expect(machine.locks.filter(({ holder }) => holder !== null)).toEqual([])
})

test('while all nodes wait for a password, none counts as down', async () => {
  const { machine, answers } = await after(move)
  const typed = machine.clock.sleep(60_000)
  for (const node of nodes) answers(node, () => typed)
  machine.events.length = 0
  await machine.rollback()
  expect(machine.events.filter(({ kind }) => kind === 'lock-taken')).toMatchObject([{ unasked: [] }])
})

describe('nothing is rolled back, and the run can still go on,', () => {
  const refuses = async (steps: readonly ToyStep[], spoil: (run: Awaited<ReturnType<typeof after>>) => void) => {
    const run = await after(steps)
    const before = run.machine.world.snapshot()
    spoil(run)
    const error = await run.machine.rollback().catch((thrown: unknown) => thrown)
    expect(run.machine.world.snapshot()).toEqual(before)
    expect(await run.machine.state()).toMatchObject({ direction: 'forward' })
    return error
  }

  test('when the last step does not say that it is safe', async () => {
    expect(await refuses([...move, setStep('commit', 'committed', 'yes')], (run) => run.switchOff('b'))).toMatchObject({
      exitCode: 1,
      message: expect.stringMatching(/^b does not answer: no answer in 10 s\nNothing was rolled back/),
    })
  })

  test('when no node answers', async () => {
    const error = await refuses(move, (run) => nodes.forEach(run.switchOff))
    expect(error).toMatchObject({ exitCode: 1, message: 'node a could not be locked: no answer in 10 s' })
  })

  test('when a node shows a wrong host key', async () => {
    const wrongKey = () => Promise.reject(new BlockedError('the host key has changed'))
    const error = await refuses(move, (run) => run.answers('b', wrongKey))
    expect(error).toMatchObject({ message: 'node b could not be locked: the host key has changed' })
  })

  test('when somebody else holds a node that answers', async () => {
    const error = await refuses(move, ({ machine, locks, switchOff }) => {
      switchOff('a')
      Object.assign(locks.c ?? {}, { holder: { ...machine.owner('other').owner, host: 'elsewhere' } })
    })
    expect(error).toMatchObject({ exitCode: 3 })
  })
})

test('a step for all or none is undone only if the node that is down is not among its targets', async () => {
  const flags = setStep('flags', 'flags', 'new', { targets: () => ['a', 'b'], undoWhileDown: 'all-or-none' })
  for (const [down, left] of [
    ['b', ['a', 'b']],
    ['c', []],
  ] as const) {
    const { machine, switchOff, has } = await after([setStep('stop', 'stopped', 'yes', goesOn), flags])
    switchOff(down)
    await expect(machine.rollback()).rejects.toThrow(down)
    expect([has('flags'), has('stopped')]).toEqual([left, down === 'b' ? [...nodes] : ['c']])
  }
})

describe("another release's program on the nodes", () => {
  async function withOldProgram() {
    const keeper = setStep('keeper', 'keeper', 'yes', goesOn)
    const old = new Set<string>(nodes)
    const done: string[] = []
    const broken = new Set<string>()
    const run = async (_world: unknown, target: string) => {
      if (broken.has(target)) throw new FailedError('the disk is full')
      if (old.has(target)) done.push(`renewed ${target}`)
      return old.delete(target)
    }
    const operation = { ...keeper.operation, renewal: { of: 'the keeper', run } }
    const stopped = await after([{ ...keeper, operation }, ...move])
    stopped.machine.world.onWrite = (_target, key) => void (key === 'network' && done.push('switched'))
    const notes = async () =>
      (await stopped.machine.state()).notes.map(({ message }) => message.replace(/ [\d.]+$/, ''))
    return { ...stopped, done, broken, notes }
  }

  test('is replaced before a rollback relies on it, and on a slow node when that answers', async () => {
    const { machine, answers, done } = await withOldProgram()
    answers('b', () => machine.clock.sleep(4_000))
    await machine.rollback('adopt', urgently)
    expect(done).toEqual(['renewed a', 'renewed c', 'switched', 'renewed b'])
  })

  test('is replaced by a resume that has nothing else to do, also if a node is down', async () => {
    const { machine, switchOff, switchOn, notes } = await withOldProgram()
    switchOff('a')
    await expect(machine.resume()).rejects.toThrow('node a could not be locked')
    expect(await notes()).toEqual(
      ['b', 'c'].map((node) => `${node}: replaced the keeper with the version from migrate`),
    )
    switchOn('a')
    await expect(machine.resume()).rejects.toMatchObject({ exitCode: 4 })
    expect((await notes()).slice(2)).toEqual(['a: replaced the keeper with the version from migrate'])
  })

  test("that can't be replaced stops a resume, but no rollback", async () => {
    const { machine, origin, broken, notes } = await withOldProgram()
    broken.add('b')
    await expect(machine.resume()).rejects.toThrow('renewing the keeper failed on b: the disk is full')
    await machine.rollback()
    expect(machine.world.snapshot()).toEqual(origin)
    expect(await notes()).toContain('b: renewing the keeper failed: the disk is full')
  })
})
