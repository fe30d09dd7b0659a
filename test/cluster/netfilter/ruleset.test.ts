import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { commentOf, isEmpty, parse, print, targetOf } from '../../../src/cluster/netfilter/ruleset.ts'
import { asInFacts, fixture, rulesFixtures } from './fixtures.ts'

const rule = (text: string) => {
  const found = parse(`*filter\n:INPUT ACCEPT [0:0]\n${text}\nCOMMIT\n`).flatMap(({ rules }) => rules)
  expect(found).toHaveLength(1)
  return found[0] ?? expect.fail()
}

/** A text as iptables-save prints it, with quotes and escapes if it needs them. */
const saved = (text: string) =>
  /^[A-Za-z0-9_-]+$/.test(text) ? text : `"${text.replace(/["'\\]/g, (char) => `\\${char}`)}"`

test.each(rulesFixtures)('%s loses only counters and comments', (name) => {
  expect(print(parse(fixture(name)))).toBe(asInFacts(fixture(name)))
})

test('target and comment are found, whatever the comment says', async () => {
  await fc.assert(
    fc.property(
      fc.oneof(fc.string(), fc.constantFrom('-j', '-g', '-j KUBE-ROUTER-INPUT', '" -j X', "\\' \\", 'a\nCOMMIT\n')),
      fc.constantFrom('ACCEPT', 'KUBE-ROUTER-INPUT', 'x'),
      (comment, target) => {
        const one = rule(`[3:4] -A INPUT -s 10.0.0.1/32 -m comment --comment ${saved(comment)} -j ${target}`)
        expect(commentOf(one)).toBe(comment)
        expect(targetOf(one)).toBe(target)
        expect(one.counters).toBe('[3:4]')
      },
    ),
  )
})

test('any comment is printed unchanged', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.string({ unit: fc.constantFrom(...'"\'\\ \n\t#*:-[]Aaäé\u0000') }), { maxLength: 5 }),
      (comments) => {
        const text = [
          '*filter\n:INPUT ACCEPT [0:0]\n:C - [0:0]\n',
          ...comments.map((comment) => `-A INPUT -m comment --comment ${saved(comment)} -j C\n`),
          'COMMIT\n',
        ].join('')
        expect(print(parse(text))).toBe(text)
        expect(parse(text).flatMap(({ rules }) => rules)).toHaveLength(comments.length)
      },
    ),
  )
})

test('a rule whose comment has line breaks is one rule', () => {
  const text =
    '*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -m comment --comment "a\n-A INPUT -j DROP\nCOMMIT" -j ACCEPT\nCOMMIT\n'
  const [one, ...others] = parse(text).flatMap(({ rules }) => rules)
  expect(others).toEqual([])
  expect(one && targetOf(one)).toBe('ACCEPT')
  expect(one && commentOf(one)).toBe('a\n-A INPUT -j DROP\nCOMMIT')
  expect(print(parse(text))).toBe(text)
})

test('-g is a jump too, and an interface named -j is not', () => {
  expect(targetOf(rule('-A INPUT -g KUBE-FIREWALL'))).toBe('KUBE-FIREWALL')
  expect(targetOf(rule('-A INPUT -i -j ! -s 10.0.0.1/32 -j DROP'))).toBe('DROP')
  expect(targetOf(rule('-A INPUT -s 10.0.0.1/32'))).toBeNull()
})

test('comments between tables are skipped', () => {
  const text = "# Table `mine' is incompatible, use 'nft' tool.\n\n*raw\n:PREROUTING ACCEPT\nCOMMIT\n"
  expect(parse(text)).toEqual([{ name: 'raw', chains: [{ name: 'PREROUTING', policy: 'ACCEPT' }], rules: [] }])
})

test('a rule set is empty if it has only built-in chains that accept', () => {
  const empty = '*filter\n:INPUT ACCEPT [4:5]\nCOMMIT\n'
  expect(isEmpty(parse(''))).toBe(true)
  expect(isEmpty(parse(empty))).toBe(true)
  expect(isEmpty(parse(empty.replace('ACCEPT', 'DROP')))).toBe(false)
  expect(isEmpty(parse(empty.replace('COMMIT', ':MINE - [0:0]\nCOMMIT')))).toBe(false)
  expect(isEmpty(parse(fixture('kube-router-2.6.3.rules')))).toBe(false)
})

describe('the error names the line for', () => {
  const start = '*filter\n:INPUT ACCEPT [0:0]\n'
  test.each([
    ['a text cut off in a line', `${start}-A INPUT -j AC`, 'line 3: expected a line break at the end'],
    ['a text cut off in a table', `${start}-A INPUT -j ACCEPT\n`, 'line 1: expected COMMIT after the table filter'],
    [
      'an open quote',
      `${start}-A INPUT -m comment --comment "x\nCOMMIT\n`,
      'line 3: expected the end of a quoted text',
    ],
    ['a rule of no chain', `${start}-A OTHER -j ACCEPT\nCOMMIT\n`, 'line 3: expected a chain of this table'],
    ['a line of another kind', `${start}-D INPUT -j ACCEPT\nCOMMIT\n`, 'line 3: expected a chain, a rule or COMMIT'],
    ['a rule outside of a table', '-A INPUT -j ACCEPT\n', 'line 1: expected "*TABLE"'],
    ['a chain without a policy', '*filter\n:INPUT\nCOMMIT\n', 'line 2: expected ":CHAIN POLICY'],
    ['a chain twice', `${start}:INPUT DROP [0:0]\nCOMMIT\n`, 'line 3: expected each chain once'],
    ['a table twice', '*filter\nCOMMIT\n*filter\nCOMMIT\n', 'line 3: expected each table once'],
  ])('%s', (_, text, message) => {
    expect(() => parse(text, 'n1, ip-nft')).toThrow(`n1, ip-nft, ${message}`)
  })
})
