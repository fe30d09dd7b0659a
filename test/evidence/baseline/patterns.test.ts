import { describe, expect, test } from 'vitest'
import {
  burstsOf,
  clustering,
  latencyModes,
  type SeriesAttempt,
  summarizeBursts,
} from '../../../src/evidence/baseline/patterns.ts'
import { bursty, seeded } from '../statistics/simulated.ts'

describe('bursts', () => {
  /** Two attempts a second. `x` is refused after 3 ms, `t` times out after 400 ms. */
  const series = (text: string): SeriesAttempt[] =>
    [...text].map((one, at): SeriesAttempt => {
      const atMs = at * 500
      return one === 'x'
        ? [atMs, 3, 'refused', null]
        : one === 't'
          ? [atMs, 400, 'timeout', null]
          : [atMs, 1, 'ok', null]
    })
  const isBad = ([, , outcome]: SeriesAttempt) => outcome !== 'ok'

  test('a burst lasts until the next good attempt begins', () => {
    expect(burstsOf(series('ooxxxooto'), isBad)).toEqual([
      { startMs: 1000, lengthMs: 1500 },
      { startMs: 3500, lengthMs: 500 },
    ])
  })

  test('a burst at either end lasts as long as it was seen', () => {
    expect(burstsOf(series('xoott'), isBad)).toEqual([
      { startMs: 0, lengthMs: 500 },
      { startMs: 1500, lengthMs: 900 },
    ])
  })

  test('the summary has the lengths of the bursts and of the gaps between them', () => {
    const summary = summarizeBursts(burstsOf(series('oxoooxxxoooooxo'), isBad))
    expect(summary).toEqual({ bursts: 3, longestMs: 1500, medianMs: 500, medianGapMs: 1500 })
    expect(summarizeBursts(burstsOf(series('ooo'), isBad))).toBeNull()
    expect(summarizeBursts(burstsOf(series('oxo'), isBad))?.medianGapMs).toBeNull()
  })
})

describe('clustering', () => {
  const series = (text: string) => [...text].map((one) => one === 'x')

  test('gives the probabilities of Swed and Eisenhart (1943) for 5 and 5 in up to 2, 3 and 4 runs', () => {
    // 2, 10 and 42 of the 252 orders.
    expect(clustering(series('xxxxxooooo'))).toBeCloseTo(2 / 252, 9)
    expect(clustering(series('xxoooooxxx'))).toBeCloseTo(10 / 252, 9)
    expect(clustering(series('xxoooxxxoo'))).toBeCloseTo(42 / 252, 9)
  })

  test('hits that alternate with misses are not clustered', () => {
    expect(clustering(series('xoxoxoxoxo'))).toBeCloseTo(1, 9)
  })

  test('only hits, or only misses, have no result', () => {
    expect(clustering(series('xxx'))).toBeNull()
    expect(clustering(series('ooo'))).toBeNull()
    expect(clustering([])).toBeNull()
  })

  test('finds bursts, and at most one in twenty random orders', () => {
    const random = seeded(4)
    const found = (mean: number) =>
      Array.from({ length: 1000 }, () => clustering(bursty(random, 240, 0.1, mean))).filter(
        (one) => one !== null && one < 0.05,
      ).length
    expect(found(1)).toBeLessThanOrEqual(60)
    expect(found(4)).toBeGreaterThan(900)
  })
})

describe('latency modes', () => {
  const random = seeded(5)
  /** Log-normal, like connect times. */
  const around = (ms: number, spread: number) =>
    Math.round(ms * Math.exp(spread * Math.sqrt(-2 * Math.log(1 - random())) * Math.cos(2 * Math.PI * random())))
  const times = (count: number, ms: number, spread = 0.5) => Array.from({ length: count }, () => around(ms, spread))

  test('"fast or 5 s" has two modes, each with its share', () => {
    const modes = latencyModes([...times(90, 2), ...times(30, 5005, 0.01)])
    expect(modes.map(({ share }) => share.hits)).toEqual([90, 30])
    expect(modes[1]?.medianMs).toBeGreaterThan(4900)
    expect(modes[1]?.share.share).toBe(0.25)
    expect(modes[1]?.share.interval[0]).toBeGreaterThan(0.17)
  })

  test('SYNs that are sent again after 1 s and 3 s add two modes', () => {
    const modes = latencyModes([...times(100, 1), ...times(8, 1020, 0.01), ...times(4, 3060, 0.01)])
    expect(modes.map(({ share }) => share.hits)).toEqual([100, 8, 4])
  })

  test('a wide spread or an outlier adds none', () => {
    for (const ms of [1, 20, 300]) expect(latencyModes([...times(600, ms), 30_000])).toHaveLength(1)
    expect(latencyModes([0, 1, 40, 90])).toHaveLength(1)
  })

  test('without durations there is none', () => {
    expect(latencyModes([])).toEqual([])
  })
})
