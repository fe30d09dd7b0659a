import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { largeFiles } from './support/large-files.ts'

const main = fileURLToPath(new URL('../../src/cli/main.js', import.meta.url))

test.each(largeFiles)('$name: refused with a heap of 512 MB', ({ files, call, said }) => {
  const cwd = mkdtempSync(join(tmpdir(), 'large-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  for (const [name, text] of Object.entries(files())) {
    mkdirSync(dirname(join(cwd, name)), { recursive: true, mode: 0o700 })
    writeFileSync(join(cwd, name), text, { mode: 0o600 })
  }
  const { status, stderr } = spawnSync(process.execPath, ['--max-old-space-size=512', main, ...call], {
    cwd,
    encoding: 'utf8',
  })
  expect(stderr).toMatch(said)
  expect(stderr).not.toContain('a bug in migrate')
  expect(status).toBe(2)
})
