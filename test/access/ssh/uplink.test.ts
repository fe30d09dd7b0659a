import { expect, onTestFinished, test, vi } from 'vitest'
import { nextPieceBytes, transferText } from '../../../src/access/ssh/pieces.ts'
import { awaitedText } from '../../../src/access/ssh/run.ts'
import { Uplink, Upload } from '../../../src/access/ssh/uplink.ts'

test.each([
  ['grows fourfold at most', 100_000, 0, 400_000],
  ['fits a second', 500_000, 4_000, 125_000],
  ['has a least size', 40_000, 60_000, 32 * 1024],
  ['has a largest size', 8 * 1024 ** 2, 10, 8 * 1024 ** 2],
])('the next piece %s', (_how, bytes, tookMs, expected) => {
  expect(nextPieceBytes(bytes, tookMs)).toBe(expected)
})

test('the time left is rounded, and is not guessed before anything has arrived', () => {
  expect([0, 1e6, 17e6, 18.39e6].map((bytes) => transferText(bytes, 18.4e6, bytes / 125))).toEqual([
    '0.0 of 18.4 MB',
    '1.0 of 18.4 MB, about 2 min left',
    '17.0 of 18.4 MB, about 10 s left',
    '18.4 of 18.4 MB, about 10 s left',
  ])
})

test('four uploads go at once, and one line tells of all, until they have ended', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const told: string[] = []
  const uplink = new Uplink((awaited) => told.push(awaitedText(awaited)))
  const bytes = new Uint8Array(4_600_000)
  const begun: (() => void)[] = []
  const carried = ['s1', 'a1', 'a2', 'a3', 'a4', 'a5'].map((node) => {
    const upload = new Upload(node, "the nodes' program", bytes)
    return uplink.carry(upload, () => {
      upload.arrivedBytes = 300_000
      return new Promise<void>((resolve) => begun.push(resolve))
    })
  })
  await vi.advanceTimersByTimeAsync(10_000)
  expect(begun).toHaveLength(4)
  for (const [at, one] of carried.entries()) {
    begun[at]()
    await one
  }
  await vi.advanceTimersByTimeAsync(60_000)
  expect(told).toEqual([
    "waiting for s1, 10 s so far: sending the nodes' program to 6 nodes, 1.2 of 27.6 MB, about 4 min left",
  ])
})
