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

/** @returns the sizes of the pieces in which a file of 6 MB comes, and what the person is told */
async function fetchedOver(bytesPerMs: number, commandMs: number) {
  const file = Buffer.alloc(6e6)
  const [pieces, told] = [[] as number[], [] as string[]]
  const run = async ({ argv: [, , , , from, size] }) => {
    const piece = file.subarray(from - 1, from - 1 + Number(size))
    if (size) pieces.push(piece.length)
    const stdout = size ? piece.toString('base64') : `${file.length}\n${sha256(file)}`
    return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: commandMs + piece.length / bytesPerMs }
  }
  await fetchFile({ name: 's1', run }, '/x', join(dir, 'x'), (amount) => told.push(amount))
  return { pieces, told }
}

test('on a thin line a file comes in pieces of a second, and tells how far it is', async () => {
  const { pieces, told } = await fetchedOver(125, 400)
  expect(Math.max(...pieces.slice(1))).toBeLessThanOrEqual(125_000)
  expect(told[0]).toBe('1.0 of 6.0 MB, about 50 s left')
})

test('a slow node on a fast line gets few commands', async () => {
  expect((await fetchedOver(100_000, 5_000)).pieces).toHaveLength(4)
})
