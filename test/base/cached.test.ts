import { expect, test } from 'vitest'
import { cached } from '../../src/base/cached.ts'

function counting() {
  let calls = 0
  return cached(() => calls++)
}

test('each text is computed once, also if its result is falsy', () => {
  expect(['a', '__proto__', 'a', '__proto__'].map(counting())).toEqual([0, 1, 0, 1])
})

test('neither long texts nor many fill the memory', () => {
  const callOf = counting()
  const long = 'x'.repeat(1_001)
  expect([long, long, 'first'].map(callOf)).toEqual([0, 1, 2])
  for (let count = 0; count < 20_000; count++) callOf(String(count))
  expect(callOf('first')).toBe(20_003)
})
