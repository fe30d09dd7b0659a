import { expect, test } from 'vitest'
import { mayRepeat } from '../../../src/rollback/rounds/tries.ts'

const tried = (count: number, more = {}) =>
  Array.from({ length: count }, () => ({ situation: 'same', beganMs: 0, endMs: 1_000, isLastChance: false, ...more }))
const now = { situation: 'same', beganMs: 100_000, isLastChance: false }

test.each([
  ['two quick tries', tried(2), now, true],
  ['three quick tries', tried(3), now, false],
  ['one long try', tried(1, { endMs: 60_000 }), now, false],
  ['a long try before the cluster changed', tried(1, { endMs: 60_000, situation: 'other' }), now, true],
  ['eight tries, whatever has changed', tried(8, { situation: 'other' }), now, false],
  ['three old tries, when nothing else is left', tried(3), { ...now, isLastChance: true }, true],
  ['three recent tries, when nothing else is left', tried(3), { ...now, beganMs: 20_000, isLastChance: true }, false],
  ['a last chance', [...tried(3), ...tried(1, { isLastChance: true })], { ...now, isLastChance: true }, false],
])('whether an action is repeated after %s', (_what, earlier, next, isRepeated) => {
  expect(mayRepeat(earlier, next)).toBe(isRepeated)
})
