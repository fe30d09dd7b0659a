import {
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { FailedError } from '../../src/base/errors.ts'
import { makeFolder, writeDurably } from '../../src/engine/durable-file.ts'

const folder = mkdtempSync(join(tmpdir(), 'durable-'))
afterAll(() => rmSync(folder, { recursive: true }))

test('a file is replaced as a whole, and only its owner can read it', async () => {
  const path = join(folder, 'kept')
  await writeDurably(path, 'one')
  await writeDurably(path, 'two')
  expect(readFileSync(path, 'utf8')).toBe('two')
  expect(statSync(path).mode & 0o777).toBe(0o600)
})

test('in a folder of somebody else, a file or link that was prepared there is not used', async () => {
  const path = join(folder, 'values.yaml')
  writeFileSync(join(folder, 'victim'), 'precious')
  for (const name of [`${path}.tmp`, `${path}.${process.pid}.tmp`]) symlinkSync('victim', name)
  await writeDurably(path, 'secret')
  expect(readFileSync(join(folder, 'victim'), 'utf8')).toBe('precious')
  expect(lstatSync(path).isSymbolicLink()).toBe(false)
})

test.each([
  ['a file', (path: string) => writeDurably(path, 'text')],
  ['a folder', makeFolder],
])('the error for %s that cannot be written names it and says what to do', async (_what, write) => {
  await writeDurably(join(folder, 'in-the-way'), '')
  const error: unknown = await write(join(folder, 'in-the-way', 'below')).catch((caught: unknown) => caught)
  expect(error).toBeInstanceOf(FailedError)
  await expect(writeDurably(folder, '')).rejects.toThrow('could not be written')
  expect(readdirSync(dirname(folder)).filter((name) => name.startsWith(`${basename(folder)}.`))).toEqual([])
  expect(error).toMatchObject({
    message: expect.stringMatching(/in-the-way\/below could not be written: ENOTDIR/),
    context: { next: expect.stringContaining('migrate resume') },
  })
})
