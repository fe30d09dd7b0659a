import { EventEmitter } from 'node:events'
import { PassThrough } from 'node:stream'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Connection } from '../../../src/access/ssh/connection.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => {
  expect(vi.getTimerCount()).toBe(0)
  vi.useRealTimers()
})

function session() {
  const events = new EventEmitter()
  let ending = null
  return {
    stdin: new PassThrough(),
    stdout: new EventEmitter(),
    stderr: new EventEmitter(),
    close: vi.fn(() => events.emit('closed')),
    onError() {},
    onClose: (listener) => events.once('closed', listener),
    outcome: (output) => ending && { ...ending, ...output },
    exit(code: number) {
      ending = { kind: 'exited', code }
      events.emit('closed')
    },
  }
}

function connected() {
  const carrier = { watch: vi.fn(), start: vi.fn(), forward: vi.fn(), destroy: vi.fn() }
  const connection = new Connection('n1', carrier)
  const limits = { deadline: performance.now() + 1000, maxOutputBytes: 10 }
  /** Resolves when the carrier was asked. */
  async function begin() {
    const outcome = connection.exec('true', undefined, limits).catch((error) => error)
    await vi.advanceTimersByTimeAsync(0)
    return { outcome, answer: carrier.start.mock.lastCall?.[1] }
  }
  async function running() {
    const [{ outcome, answer }, channel] = [await begin(), session()]
    answer(channel)
    channel.stdout.emit('data', Buffer.from('so far'))
    return { outcome, channel }
  }
  return { carrier, connection, limits, begin, running, lose: carrier.watch.mock.lastCall[0] }
}
const soFar = { stdout: Buffer.from('so far') }

test('a command that has ended frees its place', async () => {
  const { running } = connected()
  for (let code = 0; code < 6; code++) {
    const { outcome, channel } = await running()
    channel.exit(code)
    expect(await outcome).toMatchObject({ kind: 'exited', code, ...soFar })
  }
})

test('a lost connection leaves a command in doubt, and nothing more is sent', async () => {
  const { running, begin, lose, carrier } = connected()
  const { outcome } = await running()
  lose('reset')
  expect(await outcome).toMatchObject({ kind: 'unknown', reason: 'reset', ...soFar })
  expect(await (await begin()).outcome).toMatchObject({ reason: 'reset (nothing was sent)' })
  expect(carrier.start).toHaveBeenCalledOnce()
})

test('a command is given up at its deadline, which may move', async () => {
  const { running, limits } = connected()
  const { outcome, channel } = await running()
  limits.deadline += 500
  await vi.advanceTimersByTimeAsync(1499)
  expect(channel.close).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(1)
  expect(await outcome).toMatchObject({ kind: 'unknown', reason: 'timed out', ...soFar })
  expect(channel.close).toHaveBeenCalledOnce()
})

test('too much output is an error', async () => {
  const { outcome, channel } = await connected().running()
  channel.stdout.emit('data', Buffer.from('and more'))
  expect((await outcome).message).toContain('more than 10 bytes to stdout')
  expect(channel.close).toHaveBeenCalledOnce()
})

test('a session that opens too late is closed', async () => {
  const { outcome, answer } = await connected().begin()
  await vi.advanceTimersByTimeAsync(1000)
  expect(await outcome).toMatchObject({ reason: 'timed out before the server opened a session' })
  const channel = session()
  answer(channel)
  expect(channel.close).toHaveBeenCalledOnce()
})

test('a refused session is asked for again, and one that may have begun is not', async () => {
  const { begin, carrier } = connected()
  const { outcome, answer } = await begin()
  answer({ refused: 'too many' })
  await vi.advanceTimersByTimeAsync(50)
  carrier.start.mock.lastCall[1]({ failed: 'no answer' })
  expect(await outcome).toMatchObject({ kind: 'unknown', reason: 'no answer' })
  expect(carrier.start).toHaveBeenCalledTimes(2)
})

test('a stream is given in time, or destroyed', async () => {
  const { connection, carrier, lose } = connected()
  const [early, late] = [new PassThrough(), new PassThrough()]
  const [first, second] = [1, 2].map((port) => connection.forward('api', port).catch((error) => error.message))
  carrier.forward.mock.calls[0][2](early)
  await vi.advanceTimersByTimeAsync(10_000)
  carrier.forward.mock.calls[1][2](late)
  expect([await first, early.destroyed, late.destroyed]).toEqual([early, false, true])
  expect(await second).toBe('cannot connect from n1 to api:2: no answer in 10 s')
  const third = connection.forward('api', 3)
  lose('reset')
  await expect(third).rejects.toThrow('api:3: reset')
})
