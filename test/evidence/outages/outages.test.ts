import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { outagesOf, podOutages, summarize } from '../../../src/evidence/outages/outages.ts'
import { type Attempt, type AttemptClass, parseAttempts } from '../../../src/traffic/probes/attempts.ts'

const t0 = 1_700_000_000_000
/** Two attempts a second: `.` connects, `r` is refused, `t` times out, `n` has no namespace, a blank is missing. */
const series = (letters: string, id = 'a/x>b/y:80'): Attempt[] =>
  [...letters].flatMap((letter, index) => {
    const outcome = ({ '.': 'ok', r: 'refused', t: 'timeout', n: 'no-netns' } as Record<string, AttemptClass>)[letter]
    return outcome ? [{ id, atMs: t0 + index * 500, durationMs: 3, outcome, said: null, firstByteMs: null }] : []
  })
const only = (letters: string) => {
  const [result] = outagesOf(series(letters))
  if (!result) throw new Error('no pair')
  return result
}

describe('outages of one pair', () => {
  test('a pair that always connects has none', () => {
    expect(only('.....')).toMatchObject({ outages: [], longestMs: 0, workedAtFirst: true, unmeasured: [] })
  })

  test('an outage lasts from the first failure to the next success, and has an upper bound', () => {
    expect(only('..rrt..').outages).toEqual([
      {
        startMs: t0 + 1000,
        endMs: t0 + 2500,
        lengthMs: 1500,
        atMostMs: 2000,
        failedAttempts: 3,
        outcomes: ['refused', 'timeout'],
      },
    ])
  })

  test('two outages have a longest one and a total', () => {
    expect(only('.r.rrr.')).toMatchObject({ longestMs: 1500, totalMs: 2000 })
  })

  test('an outage that does not end has no upper bound', () => {
    const { outages } = only('..rr')
    expect(outages).toMatchObject([{ endMs: null, atMostMs: null, lengthMs: 503 }])
  })

  test('a pair that never connects is denied, not interrupted', () => {
    expect(only('rrrr')).toMatchObject({ workedAtFirst: false, outages: [] })
  })

  test('a denied pair that connects while policies are off has no outage afterwards', () => {
    expect(only(`${'r'.repeat(10)}....tttt`)).toMatchObject({ workedAtFirst: false, outages: [], longestMs: 0 })
  })

  test('a denied pair that connects at first, because policies are off, has no outage at the end', () => {
    const [denied] = outagesOf(series('..t..tttt'), () => Number.POSITIVE_INFINITY)
    expect(denied?.outages).toMatchObject([{ lengthMs: 500 }])
  })

  test('failures before the first success are no outage', () => {
    expect(only('rr..').outages).toEqual([])
  })

  test('time without a source is not measured, but counts for the upper bound', () => {
    const result = only('..r         r.')
    expect(result.unmeasured).toEqual([{ startMs: t0 + 1000, endMs: t0 + 6000 }])
    expect(result.outages).toMatchObject([{ lengthMs: 5500, atMostMs: 6000 }])
    expect(only('..nnnnnnn..').outages).toEqual([])
    expect(only('..nnnnnnn..').unmeasured).toEqual([{ startMs: t0 + 500, endMs: t0 + 4500 }])
    expect(only('..nnnnnnnn').unmeasured).toHaveLength(1)
  })

  test('an outage ends when its source goes away too, unless the pair still fails afterwards', () => {
    expect(only('..rrnnnnnn..').outages).toMatchObject([{ lengthMs: 1000, atMostMs: 4500, failedAttempts: 2 }])
    expect(only('..rrnnnnnnr.').outages).toMatchObject([{ lengthMs: 4500, atMostMs: 5000, failedAttempts: 3 }])
  })

  test('a source that fails only as it ends is not still failing', () => {
    expect(only('..tnnnn').outages[0].endMs).not.toBeNull()
    expect(only('..ttttttnnnn').outages[0].endMs).toBeNull()
  })

  test('outages of any series are in order, do not overlap, and add up', async () => {
    await fc.assert(
      fc.property(
        fc.string({ unit: fc.constantFrom('.', 'r', 't', 'n', ' '), minLength: 1, maxLength: 60 }),
        (letters) => {
          for (const pair of outagesOf(series(letters).toReversed())) {
            let last = 0
            for (const outage of pair.outages) {
              expect(outage.startMs).toBeGreaterThan(last)
              expect(outage.lengthMs).toBeGreaterThan(0)
              if (outage.endMs !== null) expect(outage.atMostMs).toBeGreaterThanOrEqual(outage.lengthMs)
              last = outage.endMs ?? Number.POSITIVE_INFINITY
            }
            expect(pair.totalMs).toBe(pair.outages.reduce((sum, outage) => sum + outage.lengthMs, 0))
          }
        },
      ),
    )
  })
})

test('the summary has figures of all pairs and by source', () => {
  const all = [
    ...series('..rr..', 'a/x>b/y:80'),
    ...series('.r....', 'a/x>c/z:80'),
    ...series('rrrrrr', 'a/x>d/w:80'),
    ...series('...rrr', 'e/v>b/y:80'),
  ]
  expect(summarize(outagesOf(all))).toEqual({
    pairs: 4,
    working: 3,
    interrupted: 3,
    longestMs: 1003,
  })
})

test('results of the probe are read, and broken lines are counted', () => {
  const said = Buffer.from('web-1 10.42.0.1').toString('base64')
  const text = `a>b:80\t${t0}\t12\tok\t${said}\nx\t${t0}\t1\tnonsense\t\na>b:80\t17\na>b:80\t${t0}\t1\trefused\t\na>b:80\t${t0}\nc\t${t0}\t1\tok\t\t7\nc\t${t0}\t1\tok\t\tx`
  expect(parseAttempts(text)).toEqual({
    attempts: [
      { id: 'a>b:80', atMs: t0, durationMs: 12, outcome: 'ok', said: 'web-1 10.42.0.1', firstByteMs: null },
      { id: 'a>b:80', atMs: t0, durationMs: 1, outcome: 'refused', said: null, firstByteMs: null },
      { id: 'c', atMs: t0, durationMs: 1, outcome: 'ok', said: null, firstByteMs: 7 },
    ],
    broken: 4,
  })
})

/** Two attempts a second for 30 s. They fail between `from` and `to`, in seconds. */
const failingBetween = (id: string, from: number, to: number) =>
  Array.from({ length: 60 }, (_, n) => ({
    id,
    atMs: n * 500,
    durationMs: 5,
    said: null,
    firstByteMs: null,
    outcome: n * 0.5 >= from && n * 0.5 < to ? ('timeout' as const) : ('ok' as const),
  }))

test("a pod's outage joins those of its pairs, and only pods are listed", () => {
  const pairs = outagesOf([
    ...failingBetween('shop/a>shop/b:80', 10, 12),
    ...failingBetween('node:s1>shop/b:80', 11, 14),
    ...failingBetween('shop/c>shop/b:81', 20, 21),
    ...failingBetween('shop/a>service:shop/b:80', 10, 20),
    ...failingBetween('shop/a>shop/c:80', 40, 40),
    ...failingBetween('shop/b>shop/gone:80', 25, 40),
    // A policy denies this one.
    ...failingBetween('shop/b>shop/shut:80', 0, 40),
  ])
  expect(podOutages(pairs)).toEqual([
    { pod: 'shop/b', totalMs: 5_000, longestMs: 4_000, failedAttempts: 12, isBack: true },
    { pod: 'shop/gone', totalMs: 4_505, longestMs: 4_505, failedAttempts: 10, isBack: false },
    { pod: 'shop/c', totalMs: 0, longestMs: 0, failedAttempts: 0, isBack: true },
  ])
})
