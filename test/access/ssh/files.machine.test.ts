import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { fetchFile, readFile, removeFile, writeFileAtomic } from '../../../src/access/ssh/files.ts'
import { sha256 } from '../../../src/engine/json.ts'
import { type LocalNode, localNode } from './local-node.ts'

let node: LocalNode
let folder: string
beforeEach(() => {
  node = localNode()
  folder = join(node.root, "odd 'folder'")
  mkdirSync(folder)
})
afterEach(() => node.remove())

const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 }
const options = (expectedSha256Before: string | null) => ({ mode: 0o600, ...owner, expectedSha256Before })
const hash = (text: string) => sha256(Buffer.from(text))

describe('reading', () => {
  test('gives any bytes unchanged, with mode and owner', async () => {
    const path = join(folder, '-f\n$(x)')
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 500 }), async (bytes) => {
        writeFileSync(path, bytes, { mode: 0o640 })
        const file = await readFile(node, path)
        expect(Buffer.from(file?.bytes ?? []).equals(bytes)).toBe(true)
        expect(file).toMatchObject({ mode: 0o640, ...owner, sha256: sha256(bytes) })
      }),
      { numRuns: 10 },
    )
  })

  test('gives null when there is no file, and an error for a folder', async () => {
    expect(await readFile(node, join(folder, 'none'))).toBeNull()
    await expect(readFile(node, folder)).rejects.toThrow(/is not a regular file/)
  })
})

describe('writing', () => {
  test('creates a file with its mode, and leaves nothing else in the folder', async () => {
    const bytes = Buffer.from([0, 255, 10, 13, 39])
    const path = join(folder, 'new')
    expect(await writeFileAtomic(node, path, bytes, options(null))).toEqual({ sha256: sha256(bytes) })
    expect(readFileSync(path).equals(bytes)).toBe(true)
    expect(statSync(path).mode & 0o7777).toBe(0o600)
    expect(readdirSync(folder)).toEqual(['new'])
  })

  test('twice is fine, and restores the mode', async () => {
    const path = join(folder, 'twice')
    await writeFileAtomic(node, path, Buffer.from('x'), options(null))
    await writeFileAtomic(node, path, Buffer.from('x'), { ...options(null), mode: 0o644 })
    expect(statSync(path).mode & 0o7777).toBe(0o644)
  })

  test('leaves a file alone that someone else changed', async () => {
    const path = join(folder, 'drifted')
    writeFileSync(path, 'theirs')
    await expect(writeFileAtomic(node, path, Buffer.from('ours'), options(hash('before')))).rejects.toThrow(
      /was changed by someone else/,
    )
    await expect(writeFileAtomic(node, path, Buffer.from('ours'), options(null))).rejects.toThrow(/changed/)
    expect(readFileSync(path, 'utf8')).toBe('theirs')
    expect(readdirSync(folder)).toEqual(['drifted'])
  })

  test('does not recreate a file that someone else removed', async () => {
    await expect(writeFileAtomic(node, join(folder, 'gone'), Buffer.from('x'), options(hash('y')))).rejects.toThrow()
    expect(readdirSync(folder)).toEqual([])
  })

  test('does not write a file whose bytes arrived incomplete', async () => {
    const path = join(folder, 'cut')
    writeFileSync(path, 'old')
    const cut = { ...node, run: (command: Parameters<typeof node.run>[0]) => node.run({ ...command, stdin: 'ne' }) }
    await expect(writeFileAtomic(cut, path, Buffer.from('new'), options(hash('old')))).rejects.toThrow(/incomplete/)
    expect(readFileSync(path, 'utf8')).toBe('old')
    expect(readdirSync(folder)).toEqual(['cut'])
  })

  test('keeps a link a link', async () => {
    writeFileSync(join(folder, 'real'), 'old')
    symlinkSync('real', join(folder, 'link'))
    await writeFileAtomic(node, join(folder, 'link'), Buffer.from('new'), options(hash('old')))
    expect(readFileSync(join(folder, 'real'), 'utf8')).toBe('new')
    expect(lstatSync(join(folder, 'link')).isSymbolicLink()).toBe(true)
  })

  test('without a parent folder is an error', async () => {
    await expect(writeFileAtomic(node, join(folder, 'a/b'), Buffer.from('x'), options(null))).rejects.toThrow(
      /no parent folder/,
    )
  })
})

test('a file is removed only if nobody changed it, and may be gone already', async () => {
  const path = join(folder, 'f')
  writeFileSync(path, 'theirs')
  await expect(removeFile(node, path, hash('ours'))).rejects.toThrow(/was changed by someone else/)
  expect(existsSync(path)).toBe(true)
  await removeFile(node, path, hash('theirs'))
  await removeFile(node, path, hash('theirs'))
  expect(existsSync(path)).toBe(false)
})

test('the folder of a removed file goes too, unless something else is in it', async () => {
  const [own, other] = [join(folder, 'd/own'), join(folder, 'd/other')]
  mkdirSync(join(folder, 'd'))
  for (const path of [own, other]) writeFileSync(path, 'ours')
  await removeFile(node, own, hash('ours'), true)
  expect(existsSync(other)).toBe(true)
  rmSync(other)
  await removeFile(node, own, '', true)
  expect(existsSync(join(folder, 'd'))).toBe(false)
  await removeFile(node, own, '', true)
})

test('a large file is copied in pieces and checked', async () => {
  const bytes = Buffer.alloc(9 * 1024 * 1024, 'abcdefg')
  writeFileSync(join(folder, 'big'), bytes)
  const local = join(folder, 'copy')
  expect(await fetchFile(node, join(folder, 'big'), local)).toEqual({ sha256: sha256(bytes), sizeBytes: bytes.length })
  expect(readFileSync(local).equals(bytes)).toBe(true)
  expect(statSync(local).mode & 0o777).toBe(0o600)
})
