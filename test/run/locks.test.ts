import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { storeOf } from '../../src/run/jobs.ts'
import { heldLock, lockOptions, useLocks } from '../../src/run/locks.ts'
import { someInventory } from '../support/some-facts.ts'

test.each([
  ['this process', {}],
  ['another process that lives on', { pid: process.ppid, startTicks: undefined }],
])('a lock of %s is in use exactly while a call works on its run', async (_whose, other) => {
  const stateDir = mkdtempSync(join(tmpdir(), 'locks-'))
  onTestFinished(() => rmSync(stateDir, { recursive: true }))
  const inventory = { ...someInventory, stateDir }
  const store = await storeOf(inventory)
  const { local, owner } = await lockOptions(inventory, 'run')
  await local.acquire({ ...owner, ...other })
  const used = useLocks(store, owner.nonce)
  expect((await heldLock(store)).mayBeAlive).toBe(true)
  await used[Symbol.asyncDispose]()
  expect((await heldLock(store)).mayBeAlive).toBe(false)
})
