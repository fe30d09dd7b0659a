import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import { expect, onTestFinished, test } from 'vitest'
import { goVersion, unpack } from '../../src/access/program/toolchain.ts'

const zipOf = (text: string) =>
  zipSync({ 'golang.org/toolchain@v1/bin/go': Buffer.from(text), 'golang.org/toolchain@v1/VERSION': Buffer.from('1') })
/** By `sha256sum` of the two files, sorted, and of those lines. */
const checksum = 'h1:ToHDTsk5kRYLHni2MM/bZtdo7/95b3he68tt/RsY3i4='

test('a toolchain is unpacked only if it has its checksum', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'toolchain-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const into = join(folder, 'go')
  await expect(unpack(zipOf('another'), checksum, into)).rejects.toThrow('wrong checksum')
  expect(existsSync(into)).toBe(false)
  await unpack(zipOf('go'), checksum, into)
  expect([readdirSync(folder), statSync(join(into, 'bin/go')).mode & 0o100]).toEqual([['go'], 0o100])
})

test('go.mod names the release that builds', () => {
  expect(readFileSync('node-program/go.mod', 'utf8')).toContain(`\ngo ${goVersion.slice(2)}\n`)
})
