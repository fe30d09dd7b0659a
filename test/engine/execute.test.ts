import { expect, test } from 'vitest'
import { FailedError } from '../../src/base/errors.ts'
import { bind, type Finding } from '../../src/engine/model.ts'
import { ToyMachine } from './toy/machine.ts'
import { setKey, setStep, type ToyStep, toyRunbook, toySteps } from './toy/runbook.ts'
import { nodes } from './toy/world.ts'

const kinds = async (machine: ToyMachine) => (await machine.entries()).map(({ kind }) => kind)

function withStep(id: string, more: Partial<ToyStep>): ToyMachine {
  return new ToyMachine(toyRunbook(toySteps.map((step) => (step.id === id ? ({ ...step, ...more } as ToyStep) : step))))
}

test('a whole run asks about every step and makes every change; a second plan is empty', async () => {
  const machine = new ToyMachine()
  expect(await machine.run()).toBe('finished')
  expect(machine.operator.asked).toEqual(['stop', 'configure', 'count', 'announce', 'start'])
  expect(machine.operator.drifts).toEqual([])
  for (const node of nodes) expect(machine.world.of(node).get('conf')).toBe('new')
  expect(machine.planNow()).toMatchObject({ steps: [], findings: [] })
  expect((await machine.state()).checkpoints).toEqual(machine.plan.steps.map(({ stepId }) => stepId))
  expect(await machine.resume(), 'resume does nothing when the run has ended').toBe('finished')
})

test('drift: the error names what has changed since planning; the run stops unless the operator accepts it', async () => {
  const machine = new ToyMachine()
  machine.world.of('b').set('conf', 'somebody else was here')
  await expect(machine.run()).rejects.toMatchObject({
    exitCode: 3,
    message: expect.stringContaining('$.before: null → "somebody else was here"'),
    context: { host: 'b', step: 'configure' },
  })
  expect(machine.operator.drifts).toEqual([
    { target: 'b', moved: [{ path: '$.before', before: null, now: 'somebody else was here' }] },
  ])
  // Parallel: all targets are compared with the plan before the first one is changed.
  for (const node of ['a', 'c']) expect(machine.world.of(node).get('conf')).toBeUndefined()
  machine.operator.driftAnswer = 'accept'
  expect(await machine.resume()).toBe('finished')
  await machine.rollback()
  expect(machine.world.of('b').get('conf'), 'restored to the value before the run, not to the planned one').toBe(
    'somebody else was here',
  )
})

test('drift: a target that needed no change when the plan was made needs one now', async () => {
  const machine = withStep('stop', {})
  machine.world.of('c').set('service', 'stopped')
  machine.world.of('c').set('service.shadow', 'stopped')
  const planned = machine.planNow()
  expect(planned.steps.find(({ stepId }) => stepId === 'stop')?.tasks.map(({ target }) => target)).toEqual(['a', 'b'])
  machine.world.of('c').set('service', 'running')
  const initialFacts = { ...machine.initial, c: { service: 'stopped', 'service.shadow': 'stopped' } }
  await expect(machine.run({ plan: planned, initialFacts })).rejects.toMatchObject({
    exitCode: 3,
    context: { host: 'c', step: 'stop' },
  })
})

test('a target that needs no change any more is not changed', async () => {
  const machine = new ToyMachine()
  for (const key of ['conf', 'conf.shadow']) machine.world.of('a').set(key, 'new')
  await machine.run()
  const found = (await machine.entries()).filter(({ kind }) => kind === 'found-done')
  expect(found).toMatchObject([{ stepId: 'configure', target: 'a' }])
  await machine.rollback()
  expect(machine.world.of('a').get('conf'), 'the run did not make this change, so it must not undo it').toBe('new')
})

test('a target that needed no change before a rollback is checked again after it', async () => {
  const machine = new ToyMachine()
  for (const key of ['conf', 'conf.shadow']) machine.world.of('a').set(key, 'new')
  await machine.run()
  await machine.rollback('stop')
  machine.world.of('a').delete('conf')
  machine.operator.driftAnswer = 'accept'
  await machine.resume()
  expect(machine.world.of('a').get('conf')).toBe('new')
})

test('a task in doubt that needs no further change counts as done only after it was verified', async () => {
  let isHealthy = false
  const operation = bind(
    {
      ...setKey,
      verify: async () => {
        if (!isHealthy) throw new Error('set, and not healthy')
      },
    },
    () => ({ key: 'conf', value: 'new' }),
  )
  const machine = withStep('configure', { operation } as Partial<ToyStep>)
  await expect(machine.run()).rejects.toThrow(/not healthy/)
  await expect(machine.resume()).rejects.toThrow(/not healthy/)
  expect((await machine.state()).steps.get('configure')?.tasks.get('a')?.status).toBe('failed')
  const { writes } = machine.world
  isHealthy = true
  machine.operator.answers.set('count', 'stop')
  await expect(machine.resume()).rejects.toMatchObject({ exitCode: 4 })
  expect(machine.world.writes, 'no change was needed').toBe(writes)
  expect((await machine.state()).steps.get('configure')?.tasks.get('a')?.status).toBe('done')
})

test('only steps that say it is safe can be skipped', async () => {
  const machine = new ToyMachine()
  machine.operator.answers.set('announce', 'skip')
  await machine.run()
  expect(machine.world.of('cluster').size).toBe(0)
  expect((await machine.state()).steps.get('announce')).toMatchObject({ status: 'skipped' })
  const other = new ToyMachine()
  other.operator.answers.set('stop', 'skip')
  await expect(other.run()).rejects.toMatchObject({ exitCode: 2 })
  expect(other.world.writes).toBe(0)
})

test('the operator stops the run, and later rolls it back', async () => {
  const machine = new ToyMachine()
  machine.operator.answers.set('start', 'stop')
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4, context: { step: 'start' } })
  expect((await machine.state()).next).toEqual(['resume', 'rollback'])
  machine.operator.answers.set('start', 'rollback')
  expect(await machine.resume()).toBe('rolled-back')
  expect(machine.world.snapshot()).toEqual(machine.initial)
  expect(machine.locks[0]?.holder).toBeNull()
})

test('Ctrl-C once: the running task finishes, and the next one does not start', async () => {
  const machine = new ToyMachine()
  machine.world.onWrite = (target, key) => {
    if (target === 'b' && key === 'service') machine.stop.abort()
  }
  await expect(machine.run()).rejects.toMatchObject({
    exitCode: 4,
    context: { next: expect.stringContaining('migrate resume') },
  })
  expect(machine.world.of('b').get('service.shadow')).toBe('stopped')
  expect(machine.world.of('c').get('service')).toBe('running')
  expect((await kinds(machine)).slice(-3)).toEqual(['stop-requested', 'done', 'stopped'])
  machine.world.onWrite = () => undefined
  expect(await machine.resume()).toBe('finished')
})

test('Ctrl-C while facts are read: no task starts', async () => {
  for (const stepId of ['stop', 'configure']) {
    const machine = new ToyMachine()
    const { reader } = machine.context()
    const read = async (...args: Parameters<typeof reader.read>) => {
      if (args[1] !== 'all' && machine.operator.asked.at(-1) === stepId) machine.stop.abort()
      return await reader.read(...args)
    }
    await expect(machine.run({ reader: { ...reader, read } })).rejects.toMatchObject({
      exitCode: 4,
      context: { step: stepId },
    })
    expect((await machine.state()).steps.get(stepId)?.tasks.size).toBe(0)
    expect(await machine.resume()).toBe('finished')
  }
})

test('Ctrl-C twice: the running task is in doubt; resume checks it and keeps its id', async () => {
  const machine = new ToyMachine()
  machine.world.onWrite = (target, key) => {
    if (target !== 'b' || key !== 'service.shadow' || machine.abort.signal.aborted) return
    machine.stop.abort()
    machine.abort.abort()
    return new Promise(() => undefined)
  }
  await expect(machine.run()).rejects.toMatchObject({
    exitCode: 4,
    message: expect.stringContaining('the result is unknown'),
  })
  expect((await machine.state()).steps.get('stop')?.tasks.get('b')?.status).toBe('in-doubt')
  machine.world.onWrite = () => undefined
  expect(await machine.resume()).toBe('finished')
  const intents = (await machine.entries()).filter(({ kind }) => kind === 'intent')
  expect(
    intents.filter((entry) => entry.kind === 'intent' && `${entry.stepId} ${entry.target}` === 'stop b'),
  ).toHaveLength(2)
  expect(machine.operator.drifts, 'a change that the run left half done is not drift').toEqual([])
})

test('a task past its deadline is in doubt; each attempt has an id of its own', async () => {
  const machine = new ToyMachine()
  machine.world.onWrite = (target, key) =>
    target === 'b' && key === 'service' ? new Promise(() => undefined) : undefined
  await expect(machine.run()).rejects.toMatchObject({
    exitCode: 1,
    message: expect.stringContaining('not done within 60 s'),
  })
  expect(machine.clock.nowMs()).toBe(Date.parse('2026-01-01T00:01:00Z'))
  expect((await machine.state()).steps.get('stop')?.tasks.get('b')?.status).toBe('in-doubt')
  machine.world.onWrite = (target) => {
    if (target === 'b') throw new FailedError('no', { next: 'Fix it.', command: 'do it' })
  }
  await expect(machine.resume()).rejects.toMatchObject({
    exitCode: 1,
    context: {
      host: 'b',
      step: 'stop',
      command: 'do it',
      next: expect.stringMatching(/^Fix it; then: migrate resume/),
    },
  })
  machine.world.onWrite = () => undefined
  await machine.resume()
  const ids = (await machine.entries()).flatMap((entry) =>
    entry.kind === 'intent' && entry.stepId === 'stop' && entry.target === 'b' ? [entry.taskId] : [],
  )
  expect(new Set(ids).size).toBe(3)
})

test('an operation that does not know how it ended leaves its task in doubt', async () => {
  const machine = new ToyMachine()
  machine.world.onWrite = (target) => {
    if (target === 'b') throw Object.assign(new Error('connection lost'), { inDoubt: true })
  }
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 1 })
  expect((await machine.state()).steps.get('stop')?.tasks.get('b')?.status).toBe('in-doubt')
})

test('parallel: all tasks finish even when one fails, and the error names every failure', async () => {
  const machine = new ToyMachine()
  machine.world.onWrite = (target, key) => {
    if (key === 'conf' && target !== 'b') throw new Error(`no room on ${target}`)
  }
  await expect(machine.run()).rejects.toThrow(/no room on a[\s\S]*no room on c/)
  expect((await machine.state()).steps.get('configure')?.tasks.get('b')?.status).toBe('done')
})

test('a change that cannot be verified is a failure', async () => {
  const machine = withStep('configure', {
    operation: bind({ ...setKey, apply: async () => undefined }, () => ({ key: 'conf', value: 'new' })),
  } as Partial<ToyStep>)
  await expect(machine.run()).rejects.toThrow(/conf is not new/)
})

test('a gate waits until nothing blocks, and shows what it waits for and how much time is left', async () => {
  const machine: ToyMachine = withStep('as-before', { check: () => [ready(machine.clock.nowMs())] } as Partial<ToyStep>)
  const startMs = machine.clock.nowMs()
  const ready = (nowMs: number): Finding => ({
    level: nowMs - startMs > 5000 ? 'fine' : 'unknown',
    title: 'time',
    detail: '',
    inProgress: 'time passes',
  })
  expect(await machine.run()).toBe('finished')
  const waits = machine.events.filter((event) => event.kind === 'gate-waiting')
  const left = waits.map(({ remainingMs }) => remainingMs)
  // It looks often at first, and at least once a second.
  expect(left.slice(0, 3)).toEqual([30_000, 29_900, 29_800])
  expect(left.at(-1)).toBeGreaterThanOrEqual(25_000)
  expect(left.at(-1)).toBeLessThan(26_000)
})

test('a gate that still blocks at its deadline stops the run with its findings; Ctrl-C ends the wait at once', async () => {
  const shut: Finding = { level: 'blocks', title: 'disk', target: 'c', detail: '3 MiB left', fix: 'make room' }
  const machine = withStep('as-before', { check: () => [shut] } as Partial<ToyStep>)
  await expect(machine.run()).rejects.toMatchObject({
    exitCode: 3,
    message: expect.stringContaining('Expected on c: disk\n    Found: 3 MiB left\n    To do: make room'),
  })
  const again = machine.resume({
    emit: (event) => {
      if (event.kind === 'gate-waiting') machine.stop.abort()
    },
  })
  await expect(again).rejects.toMatchObject({ exitCode: 4 })
})

test('a gate waits when facts cannot be read, but not after a bug', async () => {
  const machine = new ToyMachine()
  machine.operator.answers.set('start', 'stop')
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4 })
  machine.operator.answers.clear()
  const { reader } = machine.context()
  let reads = 0
  const flaky = (error: Error) => ({
    ...reader,
    read: async (...args: Parameters<typeof reader.read>) => {
      if (args[1] === 'all' && ++reads < 3) throw error
      return await reader.read(...args)
    },
  })
  await expect(machine.resume({ reader: flaky(new TypeError('undefined is not a function')) })).rejects.toBeInstanceOf(
    TypeError,
  )
  reads = 0
  expect(await machine.resume({ reader: flaky(new FailedError('no answer', { host: 'b' })) })).toBe('finished')
  expect(machine.events).toContainEqual(
    expect.objectContaining({
      kind: 'gate-waiting',
      findings: [expect.objectContaining({ level: 'unknown', target: 'b' })],
    }),
  )
})

test('when facts cannot be read before a task, the run stops without starting it', async () => {
  const machine = new ToyMachine()
  const { reader } = machine.context()
  const lost = async (...args: Parameters<typeof reader.read>) => {
    if (args[1] !== 'all' && args[1].includes('b')) throw new FailedError('no answer', { host: 'b' })
    return await reader.read(...args)
  }
  await expect(machine.run({ reader: { ...reader, read: lost } })).rejects.toMatchObject({
    exitCode: 1,
    context: { host: 'b', step: 'stop' },
  })
  expect((await machine.state()).steps.get('stop')?.tasks.has('b')).toBe(false)
})

test('a plan of another runbook, another plan for this run, and a missing step are refused; nothing is changed', async () => {
  const machine = new ToyMachine()
  await expect(machine.run({ plan: { ...machine.plan, runbook: 'other' } })).rejects.toMatchObject({ exitCode: 2 })
  machine.operator.answers.set('start', 'stop')
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4 })
  const writes = machine.world.writes
  await expect(machine.resume({ plan: { ...machine.plan, id: 'q' } })).rejects.toThrow(
    /started with plan p, not with this plan \(q\)/,
  )
  await expect(machine.resume({ runId: 'q', locks: machine.owner('r') })).rejects.toThrow(/belongs to run r, not q/)
  const shorter = toyRunbook(toySteps.filter(({ id }) => id !== 'start'))
  await expect(machine.resume({ runbook: shorter })).rejects.toThrow(
    /step start \(change\) of the plan is not in runbook toy/,
  )
  expect(machine.world.writes).toBe(writes)
  machine.operator.answers.clear()
  expect(await machine.resume()).toBe('finished')
})

test('after a resume, later steps build on the changes of earlier ones', async () => {
  // `wanted` uses a key of another node. That node is not read again, so its value must come from the journal.
  const follow: ToyStep = setStep('follow', 'copy', '', {
    operation: bind(setKey, (facts) => ({ key: 'copy', value: facts.a?.conf ?? 'none' })),
    targets: () => ['c'],
  })
  const machine = new ToyMachine(toyRunbook([...toySteps, follow]))
  machine.operator.answers.set('follow', 'stop')
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4 })
  machine.operator.answers.clear()
  expect(await machine.resume()).toBe('finished')
  expect(machine.world.of('c').get('copy')).toBe('new')
})

test('a note with the same key is recorded once; a rollback can record notes too', async () => {
  const noting = (key: string): typeof setKey => ({
    ...setKey,
    async apply(world, target, change, task) {
      await task.note(key, `${target} did something by itself`)
      await setKey.apply(world, target, change, task)
    },
    async verify(world, target, change, task) {
      await task.note(key, `${target} did something by itself`)
      await setKey.verify(world, target, change, task)
    },
    undo: {
      how: 'back',
      async run(world, target, change, task) {
        await task.note('back', 'seen during the rollback')
        if ('run' in setKey.undo) await setKey.undo.run(world, target, change, task)
      },
    },
  })
  const machine = withStep('stop', { operation: bind(noting('a 1'), () => ({ key: 'service', value: 'stopped' })) })
  machine.operator.answers.set('start', 'stop')
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4 })
  const note = { stepId: 'stop', target: 'a', key: 'a 1', message: 'a did something by itself' }
  expect((await machine.state()).notes).toEqual([expect.objectContaining(note)])
  expect(machine.events.filter(({ kind }) => kind === 'task-noted')).toHaveLength(1)
  await machine.rollback()
  expect((await machine.state()).notes.map(({ message }) => message)).toEqual([
    note.message,
    'seen during the rollback',
  ])
})
