import { expect, test } from 'vitest'
import { blockLength, blocksOf } from '../../../src/evidence/statistics/blocks.ts'
import { proportion, proportionOfBlocks, rateOfParts } from '../../../src/evidence/statistics/intervals.ts'
import { bursty, poisson, seeded } from './simulated.ts'

// scipy.stats.binomtest(h, n).proportion_ci(method='exact'), SciPy 1.17.1. binom.test in R gives the same.
test.each([
  [0, 10, 0, 0.308_497_107_8],
  [3, 10, 0.066_739_511_2, 0.652_452_850_1],
  [10, 10, 0.691_502_892_2, 1],
  [1, 120, 0.000_210_959_5, 0.045_555_513_2],
  [12, 1200, 0.005_177_519_9, 0.017_402_773_3],
  [1190, 1200, 0.984_728_258_3, 0.995_996_818_3],
])('%i of %i tries has the interval of Clopper and Pearson', (hits, tries, low, high) => {
  const { interval } = proportion(hits, tries)
  expect(interval[0]).toBeCloseTo(low, 8)
  expect(interval[1]).toBeCloseTo(high, 8)
})

test('without tries the interval is 0 to 1', () => {
  expect(proportion(0, 0).interval).toEqual([0, 1])
  expect(proportionOfBlocks([]).interval).toEqual([0, 1])
})

test('bursts lower the number of effective tries and widen the interval', () => {
  const alternating = Array.from({ length: 600 }, (_, at) => at % 10 === 0)
  const burst = Array.from({ length: 600 }, (_, at) => at % 200 < 20)
  const even = proportionOfBlocks(blocksOf(alternating, 20))
  const inBursts = proportionOfBlocks(blocksOf(burst, 20))
  expect([even.hits, inBursts.hits]).toEqual([60, 60])
  expect(even.effectiveTries).toBeGreaterThan(500)
  expect(inBursts.effectiveTries).toBeLessThan(60)
  expect(inBursts.interval[1] - inBursts.interval[0]).toBeGreaterThan(2 * (even.interval[1] - even.interval[0]))
})

test('for independent tries, the interval has the true share in at least 95 of 100 series', () => {
  const random = seeded(1)
  const held = [0.02, 0.1, 0.5].flatMap((share) =>
    Array.from({ length: 500 }, () => {
      const { interval } = proportion(bursty(random, 120, share, 1).filter(Boolean).length, 120)
      return interval[0] <= share && share <= interval[1]
    }),
  )
  expect(held.filter(Boolean).length / held.length).toBeGreaterThanOrEqual(0.95)
})

test('for hits in bursts, the interval of blocks has the true share, and that of single tries does not', () => {
  const random = seeded(2)
  const outcomes = [
    [0.05, 4],
    [0.2, 4],
    [0.2, 10],
    [0.5, 10],
  ].flatMap(([share = 0, mean = 0]) =>
    Array.from({ length: 250 }, () => {
      const series = bursty(random, 1200, share, mean)
      const holds = ({ interval }: { interval: readonly [number, number] }) =>
        interval[0] <= share && share <= interval[1]
      return {
        blocks: holds(proportionOfBlocks(blocksOf(series, blockLength([series])))),
        tries: holds(proportion(series.filter(Boolean).length, series.length)),
      }
    }),
  )
  const coverage = (of: 'blocks' | 'tries') => outcomes.filter((one) => one[of]).length / outcomes.length
  // For 1,000 series the standard error of 0.95 is 0.007, and the length of the bursts is only estimated.
  expect(coverage('blocks')).toBeGreaterThanOrEqual(0.93)
  expect(coverage('tries')).toBeLessThan(0.6)
})

const hourMs = 3_600_000

// scipy.stats.chi2.ppf(.025, 2 c) / 2 and chi2.ppf(.975, 2 c + 2) / 2. Garwood's table has 1.62 and 11.67 for 5.
test.each([
  [0, 0, 3.688_879_454_1],
  [1, 0.025_317_808, 5.571_643_390_9],
  [5, 1.623_486_390_1, 11.668_332_079_3],
  [100, 81.363_991_251_3, 121.626_793_792],
])('%i events in an hour have the interval of Garwood', (count, low, high) => {
  const { interval, dispersion } = rateOfParts([count], hourMs)
  expect(interval[0]).toBeCloseTo(low, 6)
  expect(interval[1]).toBeCloseTo(high, 6)
  expect(dispersion).toBe(1)
})

test('rates are per hour', () => {
  expect(rateOfParts([5], 60_000)).toMatchObject({ perHour: 300, count: 5 })
  expect(rateOfParts([5], 60_000).interval[1]).toBeCloseTo(11.668_332 * 60, 3)
})

test('events in bursts widen the interval, also that of a period without events', () => {
  const parts = Array.from({ length: 60 }, (_, at) => (at % 10 === 0 ? 50 : 0))
  const bursts = rateOfParts(parts, 1000)
  expect(bursts.dispersion).toBeGreaterThan(40)
  const even = rateOfParts(new Array(60).fill(5), 1000)
  expect(even).toMatchObject({ count: 300, dispersion: 1 })
  expect(bursts.interval[1] - bursts.interval[0]).toBeGreaterThan(5 * (even.interval[1] - even.interval[0]))
  const none = rateOfParts(new Array(60).fill(0), 1000, bursts.dispersion)
  expect(none.interval[0]).toBe(0)
  expect(none.interval[1]).toBeCloseTo(3.688_879 * bursts.dispersion * 60, 0)
})

test('the interval has the true rate, for independent events and for bursts of 20 packets', () => {
  const random = seeded(3)
  const coverage = (perBurst: number) => {
    const held = Array.from({ length: 1000 }, () => {
      const counts = Array.from({ length: 60 }, () => poisson(random, 0.3) * perBurst)
      const { interval } = rateOfParts(counts, 1000)
      const perHour = 0.3 * perBurst * 3600
      return interval[0] <= perHour && perHour <= interval[1]
    })
    return held.filter(Boolean).length / held.length
  }
  expect(coverage(1)).toBeGreaterThanOrEqual(0.95)
  expect(coverage(20)).toBeGreaterThanOrEqual(0.94)
})
