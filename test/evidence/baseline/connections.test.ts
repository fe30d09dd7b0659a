import { describe, expect, test } from 'vitest'
import { collectAttempts } from '../../../src/evidence/baseline/connections.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { Attempt, AttemptClass } from '../../../src/traffic/probes/attempts.ts'
import type { ChosenPair } from '../../../src/traffic/probes/candidates.ts'

const facts = { nodes: { n1: { host: { clockOffsetMs: 1500 } } } } as unknown as Facts
const pairOf = (id: string, allowed: boolean | null): ChosenPair => ({
  id,
  from: 'a/x',
  to: 'b/y',
  port: 80,
  kind: 'tcp',
  fromNode: 'n1',
  toNode: 'n2',
  sort: 'cross-node',
  fromSelected: false,
  toSelected: true,
  allowed,
})
const attempt = (id: string, atMs: number, outcome: AttemptClass): Attempt => ({
  id,
  atMs,
  outcome,
  durationMs: 3,
  said: null,
  firstByteMs: 9,
})
const matrix = [pairOf('open', true), pairOf('denied', false), pairOf('unclear', null)]
const target = (id: string, address: string) => ({ id, netns: '-', address, port: 80, kind: 'tcp' as const })
const seen = (...attempts: Attempt[]) => [{ node: 'n1', attempts, broken: 0 }]

describe('collected attempts', () => {
  test("are in order, by the operator's clock, with the latest address and the reported source", () => {
    const collected = collectAttempts(matrix, facts)
    collected.pointed(new Map([['n1', matrix.map(({ id }) => target(id, '10.42.0.1'))]]))
    collected.add(seen(attempt('open', 20_000, 'ok'), attempt('open', 19_500, 'refused')))
    collected.pointed(new Map([['n1', [target('open', '10.42.0.9')]]]))
    const [open, denied] = collected.series(new Map([['open', '10.42.0.7']]))
    expect(open).toMatchObject({ id: 'open', address: '10.42.0.9', sourceSeen: '10.42.0.7' })
    expect(open?.attempts).toEqual([
      [18_000, 3, 'refused', 9],
      [18_500, 3, 'ok', 9],
    ])
    expect(denied).toMatchObject({ id: 'denied', address: '10.42.0.1', sourceSeen: null, attempts: [] })
    expect(collected.problems()).toEqual([])
  })

  test('of denied pairs are no failures, and without a source there is no attempt', () => {
    const collected = collectAttempts(matrix, facts)
    expect(collected.add(seen(attempt('denied', 1, 'timeout'), attempt('unclear', 2, 'reset')))).toBe(false)
    expect(collected.counts).toEqual({ attempts: 2, failures: 1 })
    expect(collected.add(seen(attempt('open', 3, 'no-netns')))).toBe(true)
    expect(collected.counts).toEqual({ attempts: 2, failures: 1 })
    expect(collected.problems()).toContain('open: not tried while the source did not exist')
  })

  test('of pairs that were never tried, and unreadable lines, are reported', () => {
    const collected = collectAttempts(matrix, facts)
    collected.pointed(new Map([['n1', [target('open', '10.42.0.1')]]]))
    collected.add([{ node: 'n1', attempts: [attempt('nobody', 1, 'ok')], broken: 2 }])
    expect(collected.series(new Map()).map(({ id }) => id)).toEqual(['open'])
    expect(collected.problems()).toEqual([
      'denied, unclear: not tried, because the source or the destination does not exist',
      '2 results of the probe could not be read',
    ])
  })
})
