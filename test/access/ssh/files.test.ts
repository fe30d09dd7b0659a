import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { fetchFile, readFile } from '../../../src/access/ssh/files.ts'
import type { Node } from '../../../src/access/ssh/node.ts'
import { sha256 } from '../../../src/engine/json.ts'

let dir = ''
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'files-'))
})
afterEach(() => rm(dir, { recursive: true }))

/** A node that states one file and sends another. */
function liar(statedBytes: number, sent: string): Node & { asked: number } {
  const stated = sha256(Buffer.from(sent))
  return {
    name: 's1',
    asked: 0,
    async run({ stdin }) {
      const isSum = String(stdin).startsWith('# sum-file')
      if (!isSum) this.asked += 1
      const base64 = Buffer.from(sent).toString('base64')
      const stdout = isSum
        ? `${statedBytes}\n${stated}  -\n`
        : String(stdin).startsWith('# read-file')
          ? `600 0 0 ${statedBytes}\n${base64}\n`
          : base64
      return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 }
    },
    connect: () => Promise.reject(new Error('not used')),
    reconnect: () => Promise.resolve(),
  }
}

test('a file that is larger or smaller than its node stated is refused, and nothing of it stays', async () => {
  for (const [stated, sent] of [
    [3, 'longer'],
    [9, 'short'],
  ] as const) {
    await expect(fetchFile(liar(stated, sent), '/x', join(dir, 'x'))).rejects.toThrow('changed while it was copied')
    await expect(readFile(liar(stated, sent), '/x')).rejects.toThrow('changed while it was read')
  }
  expect(await readdir(dir)).toEqual([])
  await fetchFile(liar(4, 'same'), '/x', join(dir, 'x'))
  expect(await readdir(dir)).toEqual(['x'])
})

test('a file that would fill this machine is not asked for', async () => {
  const node = liar(1e15, 'x')
  await expect(fetchFile(node, '/x', join(dir, 'x'))).rejects.toThrow('too large to be copied')
  expect(node.asked).toBe(0)
})
