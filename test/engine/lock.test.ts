import { spawn, spawnSync } from 'node:child_process'
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { localLock, mayBeAlive, thisProcess } from '../../src/engine/local-lock.ts'
import { type LockOwner, takeLocks } from '../../src/engine/lock.ts'
import { MemoryLock } from './toy/machine.ts'

let dir = ''
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'lock-'))
})
afterEach(() => rm(dir, { recursive: true }))

const owner = (more: Partial<LockOwner> = {}): LockOwner => ({
  nonce: 'mine',
  runId: 'r1',
  cluster: 'c',
  user: 'alice',
  host: 'laptop',
  pid: 1,
  bootId: 'boot',
  since: '2026-01-01T00:00:00Z',
  ...more,
})
const alive = { endedRuns: new Set<string>(), mayBeAlive: () => true }
const gone = { endedRuns: new Set<string>(), mayBeAlive: () => false }

test('all places are locked or none, in order', async () => {
  const places = ['local', 'a', 'b'].map((name) => new MemoryLock(name))
  const [, , last] = places
  if (last) last.holder = owner({ nonce: 'theirs', runId: 'r2', user: 'bob' })
  const refused = takeLocks({ places, owner: owner(), ...alive })
  await expect(refused).rejects.toMatchObject({
    exitCode: 3,
    code: 'locked',
    message: 'b: locked by bob@laptop (process 1) since 2026-01-01T00:00:00Z for run r2',
    context: { next: expect.stringContaining('run the same command with --break-lock theirs') },
  })
  expect(places.map(({ holder }) => holder?.nonce)).toEqual([undefined, undefined, 'theirs'])
  const held = await takeLocks({ places, owner: owner(), breakNonce: 'theirs', ...alive })
  expect(held).toMatchObject({ places: ['local', 'a', 'b'], broke: { runId: 'r2' } })
  await held.release()
  expect(places.map(({ holder }) => holder)).toEqual([null, null, null])
})

test.each([
  ['the same run', 'r2', true],
  ['another', 'r3', false],
])('after a lock is broken, a lock of %s (%s) at the next place is broken too: %s', async (_whose, runId, isBroken) => {
  const places = ['local', 'a'].map((name) => new MemoryLock(name))
  for (const [index, place] of places.entries())
    place.holder = owner({ nonce: `theirs ${index}`, runId: index === 0 ? 'r2' : runId })
  const breaking = takeLocks({ places, owner: owner(), breakNonce: 'theirs 0', ...alive })
  if (isBroken) expect(await breaking).toMatchObject({ places: ['local', 'a'], broke: { runId: 'r2' } })
  else await expect(breaking).rejects.toThrow(/a: locked by .* for run r3.*/)
})

test.each([
  ['an ended run whose process is gone is broken', gone, 'r2', true],
  ['an ended run whose process may be alive is respected', alive, 'r2', false],
  ['an unfinished run is respected', gone, 'r3', false],
])('a lock of %s', async (_whose, { mayBeAlive }, runId, isTaken) => {
  const place = new MemoryLock('local')
  place.holder = owner({ nonce: 'theirs', runId })
  const taking = takeLocks({ places: [place], owner: owner(), endedRuns: new Set(['r2']), mayBeAlive })
  if (isTaken) expect(await taking).toMatchObject({ places: ['local'], tookOver: null, broke: { nonce: 'theirs' } })
  else await expect(taking).rejects.toThrow(/locked by/)
})

test('the lock of a process that has ended: the error says how to go on', async () => {
  const place = new MemoryLock('local')
  place.holder = owner({ nonce: 'theirs', runId: 'r2' })
  await expect(takeLocks({ places: [place], owner: owner(), ...gone })).rejects.toMatchObject({
    code: 'locked',
    message: expect.stringContaining('for run r2. That process has ended'),
    context: {
      next: expect.stringMatching(
        /^To continue that run, use migrate resume or migrate rollback.*--break-lock theirs$/,
      ),
    },
  })
})

test('a run takes over the lock of its own dead process, but not of a living one', async () => {
  const places = [new MemoryLock('local')]
  await takeLocks({ places, owner: owner({ nonce: 'old' }), ...gone })
  await expect(takeLocks({ places, owner: owner(), ...alive })).rejects.toThrow(
    /for run r1, which may still be running/,
  )
  const held = await takeLocks({ places, owner: owner(), ...gone })
  expect(held.tookOver?.nonce).toBe('old')
})

test('a lock that was taken over stays when a later place fails: the run is unfinished, and others must stay out', async () => {
  const [local, node, other] = [new MemoryLock('local'), new MemoryLock('a'), new MemoryLock('b')]
  await takeLocks({ places: [local, node], owner: owner({ nonce: 'old' }), ...gone })
  const cut = Object.assign(other, { acquire: () => Promise.reject(new Error('connection lost')) })
  await expect(takeLocks({ places: [local, node, cut], owner: owner(), ...gone })).rejects.toThrow(/connection lost/)
  expect([local, node].map(({ holder }) => holder?.nonce)).toEqual(['mine', 'mine'])
  const elsewhere = owner({ nonce: 'theirs', runId: 'r2', user: 'bob', host: 'another' })
  await expect(takeLocks({ places: [node], owner: elsewhere, ...alive })).rejects.toThrow(/a: locked by alice/)
})

test('a broken lock of the same run stays when a later place fails', async () => {
  const places = ['local', 'a', 'b', 'c'].map((name) => new MemoryLock(name))
  const [local, first, second, last] = places as [MemoryLock, MemoryLock, MemoryLock, MemoryLock]
  first.holder = owner({ nonce: 'old', host: 'before it was renamed' })
  second.holder = owner({ nonce: 'older', host: 'before it was renamed' })
  const cut = Object.assign(last, { acquire: () => Promise.reject(new Error('connection lost')) })
  const taking = { owner: owner(), breakNonce: 'old', ...alive }
  await expect(takeLocks({ places: [local, first, second, cut], ...taking })).rejects.toThrow(/connection lost/)
  expect(places.map(({ holder }) => holder?.nonce)).toEqual([undefined, 'mine', 'mine', undefined])
  first.holder = owner({ nonce: 'old' })
  const held = await takeLocks({ places: [first], ...taking })
  expect(held).toMatchObject({ tookOver: { nonce: 'old' }, broke: { nonce: 'old' } })
})

test('a place that does not answer is an error, unless it may be unreachable', async () => {
  const local = new MemoryLock('local')
  const away = Object.assign(new MemoryLock('lease'), { acquire: () => Promise.reject(new Error('no API')) })
  await expect(takeLocks({ places: [local, away], owner: owner(), ...gone })).rejects.toThrow(
    /lease could not be locked: no API/,
  )
  expect(local.holder).toBeNull()
  const held = await takeLocks({
    places: [local, Object.assign(away, { mayBeUnreachable: true })],
    owner: owner(),
    ...gone,
  })
  expect(held).toMatchObject({ places: ['local'], unasked: ['lease'] })
})

test('a run goes on when the API refuses to delete the Lease of its earlier process', async () => {
  const refusing = { mayBeUnreachable: true, release: () => Promise.reject(new Error('denied by a webhook')) }
  const lease = Object.assign(new MemoryLock('lease'), refusing)
  lease.holder = owner({ nonce: 'old' })
  const held = await takeLocks({ places: [new MemoryLock('local'), lease], owner: owner(), ...gone })
  expect(held).toMatchObject({ places: ['local'], unasked: ['lease'] })
})

test('a lock that an earlier process of the run left at an unreachable place is released at the end', async () => {
  const left = (runId: string) => {
    const lease = Object.assign(new MemoryLock('lease'), { mayBeUnreachable: true })
    lease.holder = owner({ nonce: 'old', runId })
    return Object.assign(lease, { acquire: () => Promise.reject(new Error('no API')) })
  }
  const [own, others] = [left('r1'), left('r2')]
  for (const lease of [own, others]) await (await takeLocks({ places: [lease], owner: owner(), ...gone })).release()
  expect(own.holder).toBeNull()
  expect(others.holder?.nonce).toBe('old')
})

test('the local lock: one of many gets it, and only its nonce releases it', async () => {
  const path = join(dir, 'lock')
  const owners = Array.from({ length: 20 }, (_, n) => owner({ nonce: `n${n}`, runId: `r${n}` }))
  const answers = await Promise.all(owners.map((each) => localLock(path).acquire(each)))
  expect(answers.filter((answer) => answer === 'taken')).toHaveLength(1)
  const holder = await localLock(path).inspect()
  expect(answers.filter((answer) => answer !== 'taken')).toEqual(Array.from({ length: 19 }, () => holder))
  expect((await stat(path)).mode & 0o777).toBe(0o600)
  expect(await readdir(dir)).toEqual(['lock'])
  await localLock(path).release('another')
  expect(await localLock(path).inspect()).toEqual(holder)
  await localLock(path).release(holder?.nonce ?? '')
  expect(await localLock(path).inspect()).toBeNull()
})

test('a damaged lock file is an error that says how to fix it', async () => {
  const path = join(dir, 'lock')
  await writeFile(path, 'hello')
  await expect(localLock(path).acquire(owner())).rejects.toMatchObject({
    exitCode: 2,
    context: { next: expect.stringContaining(`rm ${path}`) },
  })
  expect(await readFile(path, 'utf8')).toBe('hello')
  expect(await readdir(dir)).toEqual(['lock'])
})

test('whether the owner may be alive follows from host, boot and process, whatever the clock says', async () => {
  const self = await thisProcess()
  const dead = spawnSync('true').pid
  const child = spawn('sleep', ['60'])
  try {
    const other = { host: self.host, bootId: self.bootId, pid: child.pid ?? 0 }
    expect(mayBeAlive({ ...other, pid: dead }, self)).toBe(false)
    expect(mayBeAlive(other, self)).toBe(true)
    expect(mayBeAlive({ ...other, bootId: 'earlier' }, self)).toBe(false)
    expect(mayBeAlive({ ...other, pid: dead, host: 'elsewhere' }, self)).toBe(true)
  } finally {
    child.kill()
  }
})

test('a node that did not answer is locked before it is changed; a lock of a broken run is broken there too', async () => {
  const local = new MemoryLock('local')
  const late = Object.assign(new MemoryLock('node a'), { target: 'a', mayBeUnreachable: true })
  const acquire = late.acquire.bind(late)
  let isSilent = true
  late.acquire = (one) => (isSilent ? Promise.reject(new Error('silent')) : acquire(one))
  const held = await takeLocks({ places: [local, late], owner: owner(), ...gone })
  await held.lockMissing(['b'], [])
  expect(held.unlocked).toEqual(['a'])
  await expect(held.lockMissing(['a'], [])).rejects.toThrow(/node a could not be locked: silent/)
  isSilent = false
  late.holder = owner({ nonce: 'theirs', runId: 'r2', user: 'bob' })
  await expect(held.lockMissing(['a'], [])).rejects.toThrow(/node a: locked by bob/)
  await held.lockMissing(['a'], ['r2'])
  expect([held.places, held.unlocked]).toEqual([[local.name, 'node a'], []])
  expect(late.holder?.nonce).toBe('mine')
  await held.release()
  expect([local.holder, late.holder]).toEqual([null, null])
})

/** Locks of nodes that answer after a moment, and say who was asked meanwhile. */
function slowNodes(names: readonly string[]) {
  const calls: string[] = []
  const places = names.map((name) => {
    const place = Object.assign(new MemoryLock(name), { target: name })
    const acquire = place.acquire.bind(place)
    place.acquire = async (who) => {
      calls.push(`ask ${name}`)
      await new Promise(setImmediate)
      calls.push(`answer ${name}`)
      return await acquire(who)
    }
    return place
  })
  return { calls, places }
}

test('after the first node, all others are locked at once', async () => {
  const { calls, places } = slowNodes(['a', 'b', 'c'])
  const held = await takeLocks({ places, owner: owner(), ...alive })
  expect(calls).toEqual(['ask a', 'answer a', 'ask b', 'ask c', 'answer b', 'answer c'])
  await held.release()
  expect(places.map(({ holder }) => holder)).toEqual([null, null, null])
})

test('of two operators who start at once, one gets every node', async () => {
  const { places } = slowNodes(['a', 'b', 'c'])
  const both = ['r1', 'r2'].map((runId) => takeLocks({ places, owner: owner({ nonce: runId, runId }), ...alive }))
  expect((await Promise.allSettled(both)).map(({ status }) => status)).toEqual(['fulfilled', 'rejected'])
  expect(places.map(({ holder }) => holder?.nonce)).toEqual(['r1', 'r1', 'r1'])
})

test('a node that refuses leaves none of those locked that were asked with it', async () => {
  const { places } = slowNodes(['a', 'b', 'c'])
  await places[1]?.acquire(owner({ nonce: 'theirs', runId: 'r2' }))
  await expect(takeLocks({ places, owner: owner(), ...alive })).rejects.toThrow(/^b: locked by/)
  expect(places.map(({ holder }) => holder?.nonce)).toEqual([undefined, 'theirs', undefined])
})
