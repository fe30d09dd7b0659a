import { expect, test } from 'vitest'
import { judged } from '../../bench/gate/usual/seen.ts'

const steady = (text = 'ok', fromMs = 0, untilMs = 20_000) =>
  Array.from({ length: (untilMs - fromMs) / 1_000 }, (_, at) => ({ atMs: fromMs + at * 1_000, text }))
const problems = ({ httpMs = 0, ...logs }, announced = {}) => {
  const healthy = { fresh: steady(), pooled: steady('ok 7'), writer: steady(), stranger: steady() }
  const seen = { fromMs: 0, untilMs: 20_000, httpMs, logs: { ...healthy, ...logs } }
  return judged(seen, { words: '', addressGapMs: 0, ...announced }).problems
}

test('a client that stops, or logs only errors, has a gap until the end', () => {
  expect(problems({})).toEqual([])
  expect(problems({ writer: steady('ok', 0, 10_000) })).toEqual(['a gap of 11000 ms: writing to the volume'])
  expect(problems({ fresh: steady('psql: error') })).toEqual(['a gap of 20000 ms: SQL on new connections'])
})

test('only what migrate has announced may happen', () => {
  const seen = { httpMs: 9_000, pooled: [...steady('ok 7', 0, 10_000), ...steady('ok 8', 10_000)] }
  expect(problems(seen)).toHaveLength(2)
  expect(problems(seen, { words: 'open connections\n between pods of different nodes', addressGapMs: 10_000 })).toEqual(
    [],
  )
})

test('the stranger must try, and never get through', () => {
  expect(problems({ stranger: [] })).toEqual(['no forbidden connection was tried'])
  expect(problems({ stranger: [...steady(), { atMs: 5, text: 'through' }] })).toHaveLength(1)
})
