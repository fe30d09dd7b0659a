import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { confidenceOf, confidences, type Point } from '../../../src/evidence/diagnosis/diagnosis.ts'

const points = (...holds: Point['holds'][]): Point[] => holds.map((one) => ({ claim: '', holds: one, figure: '' }))

test.each([
  [points('true', 'true', 'true'), true, 'certain'],
  [points('true', 'true', 'true'), false, 'likely'],
  [points('true', 'true', 'unknown'), true, 'likely'],
  [points('true', 'true', 'false'), true, 'likely'],
  [points('true', 'unknown'), true, 'possible'],
  [points('true', 'false', 'unknown'), true, null],
  [points('unknown', 'unknown'), true, null],
  [points(), true, null],
] as const)('points %j, measured directly %s: %s', (given, measured, expected) => {
  expect(confidenceOf(given, measured)).toBe(expected)
})

test('an unknown point that turns out true never lowers the confidence, and one that turns out false never raises it', async () => {
  const rank = (one: (typeof confidences)[number] | null) =>
    one === null ? confidences.length : confidences.indexOf(one)
  const holds = fc.constantFrom('true' as const, 'false' as const, 'unknown' as const)
  await fc.assert(
    fc.property(fc.array(holds, { minLength: 1, maxLength: 9 }), fc.boolean(), (given, measured) => {
      const at = given.indexOf('unknown')
      fc.pre(at >= 0)
      const now = rank(confidenceOf(points(...given), measured))
      expect(rank(confidenceOf(points(...given.with(at, 'true')), measured))).toBeLessThanOrEqual(now)
      expect(rank(confidenceOf(points(...given.with(at, 'false')), measured))).toBeGreaterThanOrEqual(now)
    }),
  )
})
