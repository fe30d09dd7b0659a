import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { coincidence, cronJobShares } from '../../../src/evidence/diagnosis/coincidence.ts'
import { joined, lengthMs, touches } from '../../../src/evidence/statistics/spans.ts'
import { cronChurn, fromMs, healthy } from './support/evidence.ts'

const evidence = healthy()
const failuresAt = (...seconds: number[]) =>
  seconds.map((second) => ({ atMs: fromMs + second * 1000, durationMs: 1, outcome: 'refused' as const }))
const eventsAt = (...seconds: number[]) => seconds.map((second) => fromMs + second * 1000)
const judge = (failures: ReturnType<typeof failuresAt>, eventsMs: number[], seenAfterMs = 1_000) =>
  coincidence([{ failures, eventsMs, seenAfterMs }], evidence)

test('the share of failures close to an event is compared with the share of time close to one', () => {
  const { failures, time, holds } = judge(failuresAt(10, 11, 12, 30, 31, 50), eventsAt(10, 30))
  expect(failures).toBeCloseTo(5 / 6)
  // From 1.5 s before an event until 3 s after it, twice in a minute.
  expect(time).toBeCloseTo(9 / 60)
  expect(holds).toBe(true)
})

test('failures far from the events do not coincide with them', () => {
  expect(judge(failuresAt(20, 21, 22, 23, 24), eventsAt(10, 30)).holds).toBe(false)
})

test("each pair's failures are compared with the events on its own nodes", () => {
  const apart = coincidence(
    [
      { failures: failuresAt(10, 11, 12), eventsMs: eventsAt(10), seenAfterMs: 0 },
      { failures: failuresAt(40, 41), eventsMs: eventsAt(10), seenAfterMs: 0 },
    ],
    evidence,
  )
  expect(apart.failures).toBeCloseTo(3 / 5)
})

test('an event that is seen late may have happened before the failures', () => {
  expect(judge(failuresAt(5, 6, 7, 8, 9), eventsAt(10), 1_000).failures).toBeCloseTo(1 / 5)
  expect(judge(failuresAt(5, 6, 7, 8, 9), eventsAt(10), 5_000).failures).toBe(1)
})

test('with too few failures, or events all the time, the answer is unknown', () => {
  expect(judge(failuresAt(10, 11, 12, 13), eventsAt(10)).holds).toBeUndefined()
  const always = Array.from({ length: 30 }, (_, index) => 2 * index)
  expect(judge(failuresAt(1, 2, 3, 4, 5, 6), eventsAt(...always)).holds).toBeUndefined()
})

test('failures that are spread evenly never coincide with anything', async () => {
  const even = failuresAt(...Array.from({ length: 120 }, (_, index) => index / 2))
  await fc.assert(
    fc.property(fc.array(fc.nat(60_000), { maxLength: 30 }), (events) => {
      const eventsMs = events.map((after) => fromMs + after)
      expect(judge(even, eventsMs).holds).not.toBe(true)
    }),
  )
})

test("each CronJob's share counts its pods that were created and deleted, not modified ones", () => {
  const churn = [
    ...cronChurn('a', 'often', 10),
    ...cronChurn('a', 'seldom', 30),
    { ...(cronChurn('x', 'y', 60)[0] ?? ({} as never)), owner: 'ReplicaSet/web' },
    { ...(cronChurn('a', 'often', 60)[0] ?? ({} as never)), verb: 'modified' as const },
  ]
  const shares = cronJobShares({ ...evidence, churn })
  expect(shares.map(({ name, changes }) => [name, changes])).toEqual([
    ['a/often', 12],
    ['a/seldom', 4],
  ])
  expect(shares[0]?.share).toBeCloseTo(12 / 17)
})

const watched = { fromMs: 0, untilMs: 1_000 }
const span = fc
  .tuple(fc.integer({ min: -200, max: 1_200 }), fc.nat(300))
  .map(([from, length]) => [from, from + length] as const)

test('joined spans are in order, do not touch, and cover the same time as before', async () => {
  await fc.assert(
    fc.property(
      fc.array(span, { maxLength: 20 }),
      fc.integer({ min: 0, max: 1_000 }),
      fc.nat(100),
      (spans, at, length) => {
        const whole = joined(spans, watched)
        for (const [index, [from, until]] of whole.entries()) {
          expect(from).toBeLessThanOrEqual(until)
          if (index > 0) expect(from).toBeGreaterThan(whole[index - 1]?.[1] ?? 0)
        }
        const until = Math.min(1_000, at + length)
        expect(touches(whole, at, until)).toBe(spans.some(([from, end]) => from <= until && end >= at))
      },
    ),
  )
})

test('time that several spans cover counts once', () => {
  expect(
    lengthMs(
      joined(
        [
          [0, 10],
          [5, 20],
          [900, 2_000],
        ],
        watched,
      ),
    ),
  ).toBe(120)
})
