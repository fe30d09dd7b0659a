import { expect, test } from 'vitest'
import { isOneSlip, suggest } from '../../src/inventory/problems.ts'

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

test.each([
  [true, ['prt', 'ort', 'por', 'pott', 'xort', 'oprt', 'potr', 'ports']],
  [false, ['port', 'pt', 'trop', 'optr', 'portal', '']],
])('one slip away from "port", in both directions: %s', (expected, words) => {
  for (const word of words)
    expect([isOneSlip(word, 'port'), isOneSlip('port', word)], word).toEqual([expected, expected])
})
