import { expect, test } from 'vitest'
import {
  beganMs,
  deniedPairs,
  expectedPairs,
  failureRate,
  gotError,
  gotErrorAtOnce,
  isIntermittent,
  shareText,
  watchedPair,
} from '../../../src/evidence/diagnosis/watched-pairs.ts'
import { type Behaviour, fromMs, healthy, inBursts, refused, series, untilMs, works } from './support/evidence.ts'

const pairOf = (behaviour: Behaviour) =>
  watchedPair(series({ from: 'a/x', fromNode: 's1', to: 'b/y', toNode: 's2' }, behaviour))

test('a pair is expected to connect unless policies deny it', () => {
  const evidence = healthy()
  const [first] = evidence.series
  if (first) evidence.series.push({ ...first, id: 'not known', allowed: null })
  expect(expectedPairs(evidence).some(({ series: { id } }) => id === 'not known')).toBe(true)
  expect(deniedPairs(evidence)).toHaveLength(2)
  expect(expectedPairs(evidence)).toHaveLength(evidence.series.length - 2)
})

test('a pair that always or never connects is not intermittent', () => {
  expect([works, refused, inBursts(10_000, 1_000)].map((one) => isIntermittent(pairOf(one)))).toEqual([
    false,
    false,
    true,
  ])
})

test("attempts without the source's network namespace do not count", () => {
  const pair = pairOf((after) => (after < 30_000 ? [0, 'no-netns'] : [2, 'ok']))
  expect(pair).toMatchObject({ tried: 60, failures: [] })
})

test.each([
  [{ atMs: 0, durationMs: 1, outcome: 'refused' }, true, true],
  [{ atMs: 0, durationMs: 1_020, outcome: 'unreachable' }, true, false],
  [{ atMs: 0, durationMs: 1, outcome: 'timeout' }, false, false],
  [{ atMs: 0, durationMs: 1, outcome: 'reset' }, false, false],
] as const)('%j: got an error: %s, at once: %s', (failure, error, atOnce) => {
  expect([gotError(failure), gotErrorAtOnce(failure)]).toEqual([error, atOnce])
})

test('failures began while watched only after an unusually long quiet time', () => {
  const evidence = { fromMs, untilMs }
  expect(beganMs([pairOf(inBursts(15_000, 7_000))], evidence)).toBeNull()
  expect(
    beganMs([pairOf((after) => (after >= 40_000 && after % 4_000 < 2_000 ? [1, 'refused'] : [2, 'ok']))], evidence),
  ).toBe(fromMs + 40_000)
  // One failure and none after it: it may have happened before as well.
  expect(beganMs([pairOf((after) => (after === 20_000 ? [1, 'refused'] : [2, 'ok']))], evidence)).toBeNull()
  expect(beganMs([], evidence)).toBeNull()
})

const widthOf = ({ interval }: ReturnType<typeof failureRate>) => (interval ? interval[1] - interval[0] : null)

test('single failures get the exact interval', () => {
  // 12 of 120: Clopper and Pearson's interval is 5.3 to 16.8 %.
  const single = failureRate('', [pairOf((_, index) => (index % 10 === 0 ? [1, 'refused'] : [2, 'ok']))])
  expect(single).toMatchObject({ value: 10, unit: '%', interval: [5.3, 16.8] })
})

test('bursts widen the interval, and a few long bursts have none', () => {
  const short = widthOf(failureRate('', [pairOf(inBursts(5_000, 1_000, 'refused', 300))]))
  const single = widthOf(failureRate('', [pairOf((_, index) => (index % 5 === 0 ? [1, 'refused'] : [2, 'ok']))]))
  expect(single).toBeGreaterThan(0)
  expect(short ?? 0).toBeGreaterThanOrEqual(single ?? 100)
  expect(widthOf(failureRate('', [pairOf(inBursts(15_000, 7_000))]))).toBeNull()
  expect(widthOf(failureRate('', [pairOf(works)]))).toBeLessThan(4)
  expect(failureRate('', [])).toEqual({ what: '', value: 0, unit: '%' })
})

test('shares are rounded to tenths', () => {
  expect(shareText({ failed: 47, tried: 120 })).toBe('47 of 120 (39.2 %)')
  expect(shareText({ failed: 0, tried: 0 })).toBe('0 of 0')
})
