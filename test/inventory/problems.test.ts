import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { editDistance, suggest } from '../../src/inventory/problems.ts'

test('similar words are suggested, others are not', () => {
  const keys = ['address', 'identityFile', 'knownHostsFile', 'role', 'name']
  expect(suggest('adress', keys)).toBe('address')
  expect(suggest('identity_file', keys)).toBe('identityFile')
  expect(suggest('nmae', keys)).toBe('name')
  expect(suggest('colour', keys)).toBeNull()
})

test.each([
  ['tunnelMode', ['tunnelPort']],
  ['ipv6Range', ['ipv4Range']],
  ['hostIp', ['hostId']],
  ['bpfNode', ['bpfMode', 'nodePort']],
  ['pool', ['poll', 'tool']],
])('%s is no misspelling of one of %j', (key, known) => {
  expect(suggest(key, known)).toBeNull()
})

test('the edit distance is symmetric, and zero only for equal words', async () => {
  const word = fc.string({ maxLength: 12 })
  await fc.assert(
    fc.property(word, word, (a, b) => {
      expect(editDistance(a, b)).toBe(editDistance(b, a))
      expect(editDistance(a, b) === 0).toBe(a === b)
      expect(editDistance(a, b)).toBeLessThanOrEqual(Math.max(a.length, b.length))
    }),
  )
})
