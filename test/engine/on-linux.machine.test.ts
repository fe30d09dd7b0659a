/** What the engine's unit tests can't show on every machine: it takes root, /proc or git. */
import { spawn } from 'node:child_process'
import { chownSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { mustRun } from '../../src/base/program.ts'
import { mayBeAlive, thisProcess } from '../../src/engine/local-lock.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { openRunStore } from '../../src/engine/run-store.ts'
import { loadInventory } from '../../src/inventory/load.ts'

let dir = ''
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'engine-'))
})
afterEach(() => {
  vi.unstubAllEnvs()
  rmSync(dir, { recursive: true })
})

test('as root, plans and inventories of other users are refused', async () => {
  vi.stubEnv('SUDO_UID', undefined)
  const file = join(dir, 'plan.json')
  writeFileSync(file, 'text', { mode: 0o600 })
  chownSync(file, 1001, 1001)
  const refusal = `${file} belongs to user 1001`
  await expect(readPlanFile(file)).rejects.toThrow(refusal)
  expect(() => loadInventory(file, { checkFiles: false })).toThrow(refusal)
})

test('git ignores what runs keep beside an inventory', async () => {
  await mustRun(['git', 'init', '-q', dir])
  await openRunStore(join(dir, '.migrate'), 'home')
  writeFileSync(join(dir, '.migrate/home/runs/token'), 'secret')
  expect(await mustRun(['git', '-C', dir, 'status', '--porcelain', '--untracked-files=all'])).toBe('')
})

test("a lock's owner is dead when its pid belongs to another process", async () => {
  const self = await thisProcess()
  const child = spawn('sleep', ['infinity'])
  onTestFinished(() => void child.kill())
  const startTicks = Number(readFileSync(`/proc/${child.pid}/stat`, 'utf8').split(' ')[21])
  expect(mayBeAlive({ ...self, pid: child.pid, startTicks }, self)).toBe(true)
  expect(mayBeAlive({ ...self, pid: child.pid, startTicks: startTicks - 1 }, self)).toBe(false)
})
