import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { nodeLock } from '../../../src/access/ssh/node-lock.ts'
import { type LocalNode, localNode } from './local-node.ts'

let node: LocalNode
beforeEach(() => {
  node = localNode()
})
afterEach(() => node.remove())

const owner = (nonce: string) => ({
  nonce,
  runId: 'r1',
  cluster: 'c',
  user: 'alice',
  host: 'laptop',
  pid: 1,
  bootId: 'b',
  since: '2026-01-01T00:00:00Z',
})

test('of several operators at once, one gets the lock and the others see who has it', async () => {
  const lock = nodeLock(node)
  const results = await Promise.all(['a', 'b', 'c', 'd', 'e'].map((nonce) => lock.acquire(owner(nonce))))
  const winners = results.filter((result) => result === 'taken')
  const refused = results.filter((result) => result !== 'taken')
  expect(winners).toHaveLength(1)
  expect(new Set(refused.map((result) => result.nonce)).size).toBe(1)
  expect(await lock.inspect()).toEqual(refused[0])
})

test('the owner cannot take the lock twice, and a free lock has no owner', async () => {
  const lock = nodeLock(node)
  expect(await lock.inspect()).toBeNull()
  expect(await lock.acquire(owner('a'))).toBe('taken')
  expect(await lock.acquire(owner('a'))).toEqual(owner('a'))
})

test('only its owner can release the lock, and no file is left behind', async () => {
  const lock = nodeLock(node)
  await lock.acquire(owner('a'))
  await lock.release('b')
  expect(await lock.inspect()).toEqual(owner('a'))
  await lock.release('a')
  await lock.release('a')
  expect(await lock.inspect()).toBeNull()
  expect(readdirSync(node.varLib)).toEqual([])
})

test('a swap replaces only the lock that it names, and leaves no other file', async () => {
  const lock = nodeLock(node)
  expect(await lock.swap('a', owner('b'))).toBe(false)
  await lock.acquire(owner('a'))
  expect([await lock.swap('c', owner('b')), await lock.inspect()]).toEqual([false, owner('a')])
  expect([await lock.swap('a', owner('b')), await lock.inspect()]).toEqual([true, owner('b')])
  await lock.release('b')
  expect(readdirSync(node.varLib)).toEqual([])
})

test('an owner file that migrate did not write is an error', async () => {
  mkdirSync(join(node.varLib, 'cni-migrate/lock'), { recursive: true })
  writeFileSync(join(node.varLib, 'cni-migrate/lock/owner'), '{"nonce":1}')
  await expect(nodeLock(node).acquire(owner('a'))).rejects.toThrow(/was not written by migrate/)
})

describe('on a full disk', () => {
  const run = () => join(node.root, 'run')
  const withOwnRun = ['sh', '-c', 'mount --bind "$0" /run && exec "$@"'] as const
  const lock = () =>
    nodeLock({ ...node, run: (command) => node.run({ ...command, argv: [...withOwnRun, run(), ...command.argv] }) })
  const fill = () => expect(() => writeFileSync(join(node.varLib, 'filling'), Buffer.alloc(65_537))).toThrow(/ENOSPC/)
  beforeEach(() => {
    mkdirSync(run())
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'none', node.varLib])
  })
  afterEach(() => void execFileSync('umount', [node.varLib]))

  test('one of several operators gets the lock, and its release leaves nothing', async () => {
    fill()
    const nonces = ['a', 'b', 'c']
    const results = await Promise.all(nonces.map((nonce) => lock().acquire(owner(nonce))))
    const winner = owner(nonces[results.indexOf('taken')])
    expect(results.filter((result) => result !== 'taken')).toEqual([winner, winner])
    await lock().release(winner.nonce)
    expect([readdirSync(node.varLib), readdirSync(run())]).toEqual([['filling'], []])
  })

  test('a lock holds whether it was taken before the disk filled, or before it had room again', async () => {
    await lock().acquire(owner('a'))
    fill()
    expect(await lock().acquire(owner('b'))).toEqual(owner('a'))
    await lock().release('a')
    fill()
    expect(await lock().acquire(owner('b'))).toBe('taken')
    rmSync(join(node.varLib, 'filling'))
    expect(await lock().acquire(owner('c'))).toEqual(owner('b'))
  })

  test('a swap without room keeps the old lock, and a lock in /run is swapped there', async () => {
    await lock().acquire(owner('a'))
    fill()
    expect([await lock().swap('a', owner('b')), await lock().inspect()]).toEqual([false, owner('a')])
    await lock().release('a')
    fill()
    await lock().acquire(owner('b'))
    expect([await lock().swap('b', owner('c')), await lock().inspect()]).toEqual([true, owner('c')])
    await lock().release('c')
    expect([readdirSync(node.varLib), readdirSync(run())]).toEqual([['filling'], []])
  })

  test('a node that has no room even for the folder keeps no rollback out', async () => {
    execFileSync('mount', ['-o', 'remount,nr_inodes=1', node.varLib])
    expect(await lock().acquire(owner('a'))).toBe('taken')
    await lock().release('a')
    expect(readdirSync(node.varLib)).toEqual([])
  })

  test('a boot frees the lock', async () => {
    fill()
    await lock().acquire(owner('a'))
    for (const name of readdirSync(run())) rmSync(join(run(), name), { recursive: true })
    expect(await lock().inspect()).toBeNull()
    expect(await lock().acquire(owner('b'))).toBe('taken')
  })
})
