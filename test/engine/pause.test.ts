import { expect, test } from 'vitest'
import { pauses } from '../../src/engine/pause.ts'

function pausesOf(count: number, lookMs: number): number[] {
  let nowMs = 1_000_000
  const next = pauses({ nowMs: () => nowMs })
  return Array.from({ length: count }, () => {
    nowMs += lookMs
    const pauseMs = next()
    nowMs += pauseMs
    return pauseMs
  })
}

test('a wait looks often at first, and once a second in the end', () => {
  const all = pausesOf(30, 10)
  expect(all.slice(0, 6)).toEqual([100, 100, 100, 100, 113, 144])
  expect(all).toEqual(all.toSorted((a, b) => a - b))
  expect(all.at(-1)).toBe(1_000)
})

test('slow looks are not repeated at once', () => {
  expect(pausesOf(2, 600)).toEqual([600, 600])
  expect(pausesOf(2, 3_000)).toEqual([3_000, 3_000])
  expect(pausesOf(2, 60_000)).toEqual([5_000, 5_000])
})
