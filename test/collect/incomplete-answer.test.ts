import { gzipSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import type { Node } from '../../src/access/ssh/node.ts'
import { collect } from '../../src/collect/collect.ts'
import { framed } from './sections.ts'

const clock = { nowMs: Date.now, sleep: () => Promise.resolve() }
const options = { address: '10.99.0.11', clock }

const packed = (answer: string) => gzipSync(Buffer.from(answer, 'base64')).toString('base64')
const twice = framed(Array(2).fill(['a', '']))

describe('an incomplete answer is an error:', () => {
  const saying = (stdout: string): Node => ({
    name: 'n1',
    run: () => Promise.resolve({ kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 }),
    connect: () => Promise.reject(new Error('no')),
    reconnect: () => Promise.resolve(),
  })
  test.each([
    ['cut off', framed([['begin', '123']]).slice(0, -5), 'n1: facts: the answer is cut off'],
    ['noise', 'Welcome!\n', 'n1: facts: expected the facts, got "Welcome!"'],
    ['a section without an exit code', framed([['begin', '123', Number.NaN]]), 'n1: facts: expected a section'],
    ['a section twice', twice, 'n1: facts: expected each section once, got "a" again'],
    ['the same, packed', packed(twice), 'n1: facts: expected each section once, got "a" again'],
    ['packed and cut off', packed(framed([['begin', '123']])).slice(0, -24), 'n1: facts: the answer is cut off'],
    ['packed and damaged', `${packed(twice).slice(0, -12)}AAAAAAAAAAAA`, 'n1: facts: the answer is damaged'],
    ['too large when unpacked', packed(framed([['a', Buffer.alloc(25 * 1024 ** 2, 'x')]])), 'more than 25165824 bytes'],
  ])('%s', async (_, stdout, message) => {
    await expect(collect(saying(stdout), ['cni'], options)).rejects.toThrow(message)
  })

  test('a lost connection', async () => {
    const lost: Node = {
      ...saying(''),
      run: () => Promise.resolve({ kind: 'unknown', reason: 'connection lost', stdout: '', stderr: '', durationMs: 1 }),
    }
    await expect(collect(lost, ['cni'], options)).rejects.toThrow(
      'it is not known whether this command finished: [facts]: connection lost',
    )
  })
})
