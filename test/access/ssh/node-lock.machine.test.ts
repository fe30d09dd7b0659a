import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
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

test('an owner file that migrate did not write is an error', async () => {
  mkdirSync(join(node.varLib, 'cni-migrate/lock'), { recursive: true })
  writeFileSync(join(node.varLib, 'cni-migrate/lock/owner'), '{"nonce":1}')
  await expect(nodeLock(node).acquire(owner('a'))).rejects.toThrow(/was not written by migrate/)
})
