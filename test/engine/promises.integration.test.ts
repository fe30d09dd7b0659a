import { expect, test } from 'vitest'
import { execute } from '../../src/engine/execute.ts'
import { JournalFailure } from '../../src/engine/journal.ts'
import { Killed, ToyMachine } from './toy/machine.ts'
import { parseRecords } from './toy/memory-store.ts'

test('P2: no node is changed before the intent is durable', async () => {
  const machine = new ToyMachine()
  const { journal, world } = machine
  const append = journal.append.bind(journal)
  let durable = new Uint8Array()
  // A record is durable only after its (slow) fsync.
  journal.append = async (line) => {
    await append(line)
    await new Promise((resolve) => setImmediate(resolve))
    durable = Uint8Array.from(journal.bytes)
  }
  let writes = 0
  world.onWrite = (target, key) => {
    const records = parseRecords(durable)
    const intents = records.filter((record) => record.kind === 'intent' || record.kind === 'undo-intent')
    const last = intents.findLast((record) => record.target === target)
    const outcome = records.find(
      (record) => 'intent' in record && record.kind !== 'undo-intent' && record.intent === last?.seq,
    )
    expect(last, `${key} on ${target}`).toBeDefined()
    if (last?.kind === 'intent') {
      expect(outcome, `${key} on ${target} after its outcome`).toBeUndefined()
      expect(JSON.stringify(last.change)).toContain(key === 'count' ? 'from' : key.replace('.shadow', ''))
    }
    writes += 1
  }
  await machine.run()
  await machine.rollback()
  expect(writes).toBeGreaterThan(40)
})

test('P2: when the journal cannot be written, no node is changed any further; the run can be resumed later', async () => {
  const whole = new ToyMachine()
  await whole.run()
  const appends = (await whole.entries()).length
  for (let n = 1; n <= appends; n += 1) {
    const machine = new ToyMachine()
    const { journal, world } = machine
    const append = journal.append.bind(journal)
    let left = n
    let writesAfter = 0
    journal.append = async (line) => {
      left -= 1
      if (left <= 0) throw new Error('no space left on device')
      await append(line)
    }
    world.onWrite = () => {
      if (left <= 0) writesAfter += 1
    }
    await expect(machine.run(), `append ${n}`).rejects.toBeInstanceOf(JournalFailure)
    // Each task of a parallel step may have had one call under way.
    expect(writesAfter, `append ${n}`).toBeLessThanOrEqual(3)
    expect(left, 'the write was repeated').toBe(0)
    journal.append = append
    expect(await machine.resume()).toBe('finished')
    expect(world.snapshot()).toEqual(whole.world.snapshot())
  }
})

test('when any call to a node fails, the run stops and can be resumed or rolled back', async () => {
  const whole = new ToyMachine()
  await whole.run()
  for (let n = 1; n <= whole.world.writes; n += 1) {
    for (const then of ['resume', 'rollback'] as const) {
      const machine = new ToyMachine()
      machine.world.onWrite = () => {
        if (machine.world.writes === n) throw new Error('connection refused')
      }
      await expect(machine.run(), `call ${n}`).rejects.toThrow(/connection refused/)
      expect(machine.locks[0]?.holder?.runId, 'an unfinished run must keep its locks').toBe('r')
      await machine[then]()
      expect(machine.world.snapshot(), `${then} after call ${n}`).toEqual(
        then === 'resume' ? whole.world.snapshot() : machine.initial,
      )
    }
  }
})

test('when any undo call fails, the rollback stops and can be resumed', async () => {
  const whole = new ToyMachine()
  await whole.run()
  const forward = whole.world.writes
  await whole.rollback()
  for (let n = forward + 1; n <= whole.world.writes; n += 1) {
    const machine = new ToyMachine()
    await machine.run()
    machine.world.onWrite = () => {
      if (machine.world.writes === n) throw new Error('connection refused')
    }
    await expect(machine.rollback(), `call ${n}`).rejects.toMatchObject({
      exitCode: 1,
      context: { next: 'migrate rollback' },
    })
    await machine.resume()
    expect(machine.world.snapshot(), `call ${n}`).toEqual(machine.initial)
  }
})

test('a run killed during any call to a node and resumed does nothing twice', async () => {
  const whole = new ToyMachine()
  await whole.run()
  for (let n = 1; n <= whole.world.writes; n += 1) {
    for (const reached of [false, true]) {
      const machine = new ToyMachine()
      let dead = false
      const killed = await machine.process(
        () => {
          if (dead) throw new Killed()
        },
        async (context) => {
          const { onWrite } = machine.world
          machine.world.onWrite = (target, key, value) => {
            if (machine.world.writes === n) {
              dead = true
              // The call may or may not have reached the node.
              if (reached) machine.world.of(target).set(key, value ?? '')
              throw new Killed()
            }
            return onWrite(target, key, value)
          }
          await execute(context)
        },
      )
      expect(killed, `call ${n}`).toBe(true)
      await machine.resume()
      expect(machine.world.snapshot(), `call ${n}`).toEqual(whole.world.snapshot())
      await machine.rollback()
      expect(machine.world.snapshot(), `rollback after call ${n}`).toEqual(machine.initial)
    }
  }
})

test('P11: when two operators start at once, one is refused, sees who the other is, and changes nothing', async () => {
  const machine = new ToyMachine()
  const other = new ToyMachine()
  const context = machine.context()
  const theirs = { ...machine.owner('other'), mayBeAlive: () => true }
  const bob = { ...theirs, owner: { ...theirs.owner, runId: 'other', user: 'bob', host: 'desk' } }
  const first = execute(context)
  const second = execute({ ...other.context(), runId: 'other', world: machine.world, locks: bob })
  const ends = await Promise.allSettled([first, second])
  expect(ends.map(({ status }) => status)).toEqual(['fulfilled', 'rejected'])
  expect(ends[1]).toMatchObject({ reason: { exitCode: 3, message: expect.stringContaining('alice@laptop') } })
  expect(other.journal.bytes.length, 'the second run must not begin').toBe(0)
})

test('P11: an unfinished run keeps its locks; only their nonce breaks them', async () => {
  const machine = new ToyMachine()
  machine.operator.answers.set('start', 'stop')
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4 })
  const nonce = machine.locks[0]?.holder?.nonce ?? ''
  const other = new ToyMachine()
  const attempt = (breakNonce?: string) =>
    execute({ ...other.context(), runId: 'other', locks: { ...machine.owner('other', breakNonce) } })
  await expect(attempt()).rejects.toThrow(/run r\. That process has ended$/m)
  await expect(attempt('n999')).rejects.toMatchObject({
    exitCode: 3,
    context: { next: expect.stringContaining(`--break-lock ${nonce}`) },
  })
  expect(machine.locks.map(({ holder }) => holder?.nonce)).toEqual([nonce, nonce])
  expect(await attempt(nonce)).toBe('finished')
  expect(parseRecords(other.journal.bytes)).toContainEqual(
    expect.objectContaining({ kind: 'lock-broken', nonce, runId: 'r' }),
  )
})

test('P11: the locks are released after a run, after a whole rollback, and when nothing was changed', async () => {
  const machine = new ToyMachine()
  machine.operator.answers.set('stop', 'stop')
  await expect(machine.run()).rejects.toMatchObject({ exitCode: 4 })
  expect(machine.locks.map(({ holder }) => holder)).toEqual([null, null])
  machine.operator.answers.clear()
  await machine.resume()
  expect(machine.locks.map(({ holder }) => holder)).toEqual([null, null])
  await machine.rollback('stop')
  expect(machine.locks[0]?.holder).not.toBeNull()
  await machine.rollback()
  expect(machine.locks.map(({ holder }) => holder)).toEqual([null, null])
})

/** A machine whose node fails to release its lock so many times. */
function withLostRelease(times: number): ToyMachine {
  const machine = new ToyMachine()
  const [, place] = machine.locks
  if (!place) throw new Error('no lock on a node')
  const release = place.release.bind(place)
  let left = times
  place.release = (nonce) => (left-- > 0 ? Promise.reject(new Error('a does not answer')) : release(nonce))
  return machine
}

test('P11: a connection that is lost while the locks are released does not fail a finished run', async () => {
  const machine = withLostRelease(1)
  expect(await machine.run()).toBe('finished')
  expect(machine.locks.map(({ holder }) => holder)).toEqual([null, null])
})

test('P11: if a lock stays, the error says that the run has finished, and the next run takes the lock over', async () => {
  const machine = withLostRelease(2)
  await expect(machine.run()).rejects.toMatchObject({
    exitCode: 1,
    code: 'lock-left',
    message: 'the run has finished, but a lock could not be released: a does not answer',
    context: { next: expect.stringContaining('--break-lock n1') },
  })
  const next = new ToyMachine()
  const locks = { ...machine.owner('next'), endedRuns: new Set(['r']) }
  expect(await next.run({ runId: 'next', locks })).toBe('finished')
  expect(machine.locks.map(({ holder }) => holder)).toEqual([null, null])
})
