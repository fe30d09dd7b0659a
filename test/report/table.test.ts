import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { duration, timeLeft } from '../../src/base/duration.ts'
import { coloursOf, paragraph, shorten, table, wrap } from '../../src/report/table.ts'

test('columns are aligned, and the widest give way', () => {
  expect(
    table(
      [
        ['a', 'one two three four'],
        ['bbb', 'x'],
      ],
      16,
    ),
  ).toEqual(['a    one two', '     three four', 'bbb  x'])
})

test('ends of lines in a cell stand', () => {
  expect(
    table(
      [
        ['a', 'one\ntwo three', 'x'],
        ['bbb', 'y', 'z'],
      ],
      15,
    ),
  ).toEqual(['a    one      x', '     two', '     three', 'bbb  y        z'])
})

test('wrapping loses no letter and keeps to the width', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom('a', 'b', ' ') }), fc.integer({ min: 1, max: 20 }), (text, width) => {
      const lines = wrap(text, width)
      expect(lines.join('').replaceAll(' ', '')).toBe(text.replaceAll(' ', ''))
      expect(lines.every((line) => line.length <= width)).toBe(true)
    }),
  )
})

test('wide characters take two columns', () => {
  expect(
    table(
      [
        ['节点一', 'x'],
        ['s1', 'y'],
      ],
      80,
    ),
  ).toEqual(['节点一  x', 's1      y'])
  expect(wrap('节点一 节点二', 8)).toEqual(['节点一', '节点二'])
  expect(shorten('节点一节点二', 7)).toBe('节点一…')
})

test('a paragraph hangs below its first line, and never cuts a name', () => {
  expect(paragraph('see kube-system/coredns-fddcf74bb now', 20, '- ')).toEqual([
    '- see',
    '  kube-system/coredns-fddcf74bb',
    '  now',
  ])
})

test('a colour takes no room, and ends with each line of its cell', () => {
  const { red } = coloursOf(true)
  expect(table([[red('aa bb'), 'c']], 5)).toEqual([`${red('aa')}  c`, red('bb')])
})

test('durations read as people say them', () => {
  expect([0, 850, 999.6, 7_240, 9_960, 59_400, 60_000, 125_000, 3_600_000, 3_720_000].map(duration)).toEqual([
    '0 ms',
    '850 ms',
    '1 s',
    '7.2 s',
    '10 s',
    '59 s',
    '1 min',
    '2 min 5 s',
    '1 h',
    '1 h 2 min',
  ])
})

test('what is left of a limit is never 0 ms', () => {
  expect([61_000, 1_000, 999, 0, -35_000].map(timeLeft)).toEqual([
    'at most 1 min 1 s more',
    'at most 1 s more',
    ...Array(3).fill('last try'),
  ])
})
