import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { backupName, fileBackups } from '../../../src/model/steps/backups.ts'

let dir = ''
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'backups-'))
})
afterEach(() => rm(dir, { recursive: true }))

test("a node's files stay in its own folder, whatever they are named", async () => {
  const backups = fileBackups(dir)
  const unit = backupName('/etc/systemd/system/k3s.service')
  await backups.put('s1', unit, Buffer.from('of s1'))
  for (const [target, name] of [
    ['s2', backupName('/../../s1/files/etc/systemd/system/k3s.service')],
    ['s2', '../s1/ipsets.save'],
    ['s2', '/etc/passwd'],
    ['s2', '.'],
    ['s2/../s1', unit],
    ['..', 'x'],
    ['.', 's1/x'],
    ['', 's1/x'],
  ] as const) {
    await expect(backups.put(target, name, Buffer.from('of s2')), name).rejects.toThrow(/its path is outside/)
    await expect(backups.get(target, name), name).rejects.toThrow(/its path is outside/)
  }
  expect(await readFile(join(dir, 's1', unit), 'utf8')).toBe('of s1')
})
