import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { blockPermutation, compareShares, fisher, holm } from '../../../src/evidence/statistics/comparisons.ts'
import { bursty, seeded } from './simulated.ts'

const always = (tries: number) => new Array<boolean>(tries).fill(true)
const never = (tries: number) => new Array<boolean>(tries).fill(false)

describe('comparing shares', () => {
  test('single failures are compared by the exact test', () => {
    const before = Array.from({ length: 120 }, (_, at) => at % 10 === 0)
    const { p, before: share } = compareShares(before, never(120))
    expect(p).toBe(fisher(12, 120, 0, 120))
    expect(share.effectiveTries).toBe(120)
  })

  test('a minute each is enough to see that a pair stopped working, even if it had failed in bursts', () => {
    expect(compareShares(never(120), always(120)).p).toBeLessThan(1e-30)
    const gaps = Array.from({ length: 120 }, (_, at) => at % 30 < 5)
    expect(compareShares(gaps, always(120)).p).toBeLessThan(1e-6)
  })

  test('among sixty pairs, ten failed attempts in a row are enough, and five are not', () => {
    expect(compareShares(never(120), always(10)).p).toBeLessThan(0.05 / 60)
    expect(compareShares(never(5), always(5)).p).toBeGreaterThan(0.05 / 60)
  })

  test('without a second series there is no difference', () => {
    for (const series of [never(10), [true, true, false, false, true, true]]) {
      expect(compareShares(series, []).p).toBe(1)
      expect(compareShares([], series).p).toBe(1)
    }
  })

  test('one burst at the end is no difference', () => {
    const after = Array.from({ length: 120 }, (_, at) => at >= 90)
    expect(compareShares(never(120), after).p).toBeGreaterThan(0.05)
  })

  const shapes = [
    { tries: [120, 120], share: 0.1, mean: 1 },
    { tries: [120, 120], share: 0.1, mean: 4 },
    { tries: [600, 120], share: 0.05, mean: 4 },
    { tries: [600, 120], share: 0.2, mean: 8 },
    { tries: [300, 300], share: 0.2, mean: 4 },
  ] as const

  test.each(shapes)('if nothing changed, at most one comparison in twenty says so wrongly: %j', (shape) => {
    const { tries, share, mean } = shape
    const [n, m] = tries
    const random = seeded(6)
    let alarms = 0
    let naive = 0
    for (let round = 0; round < 1000; round++) {
      const [a, b] = [bursty(random, n, share, mean), bursty(random, m, share, mean)]
      if (compareShares(a, b).p < 0.05) alarms++
      if (fisher(a.filter(Boolean).length, n, b.filter(Boolean).length, m) < 0.05) naive++
    }
    // 50, and twice the standard error of 1,000 rounds.
    expect(alarms).toBeLessThanOrEqual(64)
    // What it would be if attempts in bursts were taken as independent.
    if (mean >= 4) expect(naive).toBeGreaterThan(150)
  })

  test('in ten minutes each, it sees that bursts in a tenth of the time are gone', () => {
    const random = seeded(7)
    const found = Array.from({ length: 100 }, () => compareShares(bursty(random, 1200, 0.1, 4), never(1200)).p < 0.001)
    expect(found.filter(Boolean).length).toBeGreaterThan(95)
  })
})

describe("Fisher's exact test", () => {
  // scipy.stats.fisher_exact, SciPy 1.17.1. The first is Fisher's lady tasting tea.
  test.each([
    [3, 4, 1, 4, 0.485_714_285_7],
    [0, 10, 5, 10, 0.032_507_739_9],
    [2, 120, 12, 120, 0.010_546_847_4],
    [0, 1200, 6, 120, 5.028_637_758e-7],
    [10, 1200, 0, 120, 0.612_872_001_4],
  ])('%i of %i and %i of %i', (a, n, b, m, p) => {
    expect(fisher(a, n, b, m) / p).toBeCloseTo(1, 7)
    expect(fisher(b, m, a, n) / p).toBeCloseTo(1, 7)
  })

  test('is 1 without tries or without a difference', () => {
    expect(fisher(0, 0, 3, 5)).toBeCloseTo(1, 9)
    expect(fisher(0, 50, 0, 70)).toBeCloseTo(1, 9)
  })
})

describe('the permutation test', () => {
  test('gives the same as writing down all ways to deal out a few counts', () => {
    // 3 of 6: there are 20 ways, and one has the sum 27.
    expect(blockPermutation([1, 2, 3], [8, 9, 10])).toBeCloseTo(2 / 20, 12)
    // Two ways have a sum of 26 or more.
    expect(blockPermutation([1, 2, 8], [7, 9, 10])).toBeCloseTo((2 * 2) / 20, 12)
  })

  test("gives the same as Fisher's test for counts of 0 and 1", () => {
    const ones = (hits: number, tries: number) => Array.from({ length: tries }, (_, at) => (at < hits ? 1 : 0))
    // Symmetrical: only then are both tests twice the smaller tail.
    expect(blockPermutation(ones(2, 12), ones(9, 12))).toBeCloseTo(fisher(2, 12, 9, 12), 9)
  })

  test('is 1 without a difference or without counts', () => {
    expect(blockPermutation([4, 4], [4, 4, 4])).toBe(1)
    expect(blockPermutation([0, 0], [0])).toBe(1)
    expect(blockPermutation([], [3])).toBe(1)
  })

  test('still sees a difference after large counts were scaled down', () => {
    const counts = (add: number) => Array.from({ length: 100 }, (_, at) => 200 + ((at * 37) % 50) + add)
    expect(blockPermutation(counts(0), counts(0))).toBeGreaterThan(0.9)
    expect(blockPermutation(counts(0), counts(20))).toBeLessThan(1e-9)
  })
})

describe("Holm's correction", () => {
  test('gives the same as R, in the order given', () => {
    // p.adjust(c(0.01, 0.04, 0.03, 0.005), "holm") in R.
    const expected = [0.03, 0.06, 0.06, 0.02]
    for (const [index, p] of holm([0.01, 0.04, 0.03, 0.005]).entries()) expect(p).toBeCloseTo(expected[index] ?? 0, 12)
    expect(holm([])).toEqual([])
    expect(holm([0.5, 0.9])).toEqual([1, 1])
  })

  test('is never below the p-value nor above Bonferroni, and keeps the order', async () => {
    await fc.assert(
      fc.property(fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { maxLength: 60 }), (ps) => {
        const corrected = holm(ps)
        for (const [index, p] of ps.entries()) {
          const one = corrected[index] ?? Number.NaN
          expect(one).toBeGreaterThanOrEqual(p)
          expect(one).toBeLessThanOrEqual(Math.min(1, p * ps.length))
          for (const [other, q] of ps.entries())
            if (p < q) expect(one).toBeLessThanOrEqual(corrected[other] ?? Number.NaN)
        }
      }),
    )
  })
})
