import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { difference, parseSamples, type RejectSample } from '../../../src/evidence/baseline/reject-samples.ts'

const chain = (letter: string) => `KUBE-POD-FW-${letter.repeat(16)}`
const at = (second: number) => String(1_795_245_158_000 + second * 1000)

const sampled = (...lines: string[]) => ({ atMs: Number(at(0)), state: lines.join('\n') })

describe('parseSamples', () => {
  test('reads samples, including those that did not change', () => {
    const [first, second] = parseSamples([
      sampled(
        'G ip-nft KUBE-NWPLCY-A/KUBE-POD-FW-Z/68',
        `R ip-nft ${chain('A')} 29 fd00:42::9`,
        `E ip-nft ${chain('B')} 10.42.0.2`,
        `D ip-nft ${chain('D')} 10.42.0.4`,
        `M ip-nft ${chain('C')} 10.42.0.3`,
        'L ip-nft',
      ),
      { atMs: Number(at(1)), state: null },
    ])
    expect(first?.counters.get(`ip-nft ${chain('A')}`)).toEqual({
      address: 'fd00:42::9',
      count: 29,
    })
    expect(
      [...(first?.gaps.values() ?? [])].map(({ address, what, certain }) => `${address} ${what} ${certain}`),
    ).toEqual([
      '10.42.0.2 policy-chain-empty false',
      '10.42.0.4 policy-chain-empty true',
      '10.42.0.3 policy-chain-missing true',
    ])
    expect(first?.emptyIsGap).toBe(true)
    expect(second).toEqual({ ...first, atMs: Number(at(1)) })
  })

  test('ignores lines without a chain, a count and an address', () => {
    const lines = [
      'R ip-nft KUBE-POD-FW-x 1 10.42.0.2',
      `R ip-nft ${chain('A')} 1 $(reboot)`,
      `R ip-nft ${chain('A')} -1 10.42.0.2`,
    ]
    expect(parseSamples([sampled(...lines)])[0]?.counters.size).toBe(0)
  })

  test('reads any text without an error', async () => {
    const word = fc.oneof(fc.constantFrom('G', 'R', 'E', 'ip-nft', chain('A'), '5', '\n', ' '), fc.string())
    await fc.assert(fc.property(fc.array(word), (words) => void parseSamples([sampled(words.join(' '))])))
  })
})

const sample = (
  second: number,
  counters: Readonly<Record<string, number>>,
  generation = 'a',
  gaps: RejectSample['gaps'] = new Map(),
): RejectSample => ({
  atMs: Number(at(second)),
  generations: new Map([['ip-nft', generation]]),
  counters: new Map(
    Object.entries(counters).map(([name, count]) => [`ip-nft ${name}`, { address: '10.42.0.2', count }]),
  ),
  emptyIsGap: true,
  gaps,
})
const added = (before: RejectSample | null, now: RejectSample) =>
  difference(before, now).increments.reduce((sum, { count }) => sum + count, 0)

describe('difference', () => {
  test.each([
    ['not count what was there before the first sample', null, sample(0, { A: 114 }), 0],
    ['count the growth of a counter', sample(0, { A: 114 }), sample(1, { A: 120 }), 6],
    ['count a chain that is new in the list', sample(0, {}), sample(1, { A: 3 }), 3],
    ['count a renamed chain from zero, as after each sync', sample(0, { A: 114 }), sample(1, { B: 3 }, 'b'), 3],
    ['do so even if it has more than the old chain', sample(0, { A: 3 }), sample(1, { B: 114 }, 'b'), 114],
    ['count a reset counter from zero', sample(0, { A: 114 }), sample(1, { A: 4 }), 4],
    ['count nothing for a chain that is gone', sample(0, { A: 114 }), sample(1, {}), 0],
  ])('must %s', (_, before, now, expected) => {
    expect(added(before, now)).toBe(expected)
  })

  test('new chain names mean that the rules were rewritten, new counters do not', () => {
    expect(difference(sample(0, { A: 1 }), sample(1, { A: 0 })).reconciled).toBe(false)
    expect(difference(sample(0, { A: 1 }), sample(1, { A: 1 }, 'b')).reconciled).toBe(true)
    expect(difference(null, sample(0, {}))).toEqual({ increments: [], reconciled: false, gaps: [] })
    const without: RejectSample = { ...sample(0, {}), generations: new Map() }
    expect(difference(without, sample(1, {})).reconciled).toBe(true)
    expect(difference(sample(0, {}), without).reconciled).toBe(false)
  })

  test('a gap is reported when it begins, and again after the next sync', () => {
    const gap = (name: string) =>
      new Map([[`ip-nft ${name}`, { address: '10.42.0.2', what: 'policy-chain-empty' as const, certain: true }]])
    const first = sample(0, {}, 'a', gap('A'))
    expect(difference(sample(-1, {}), first).gaps).toHaveLength(1)
    expect(difference(first, sample(1, {}, 'a', gap('A'))).gaps).toHaveLength(0)
    expect(difference(first, sample(1, {}, 'b', gap('B'))).gaps).toHaveLength(1)
  })

  test('after any rejects, syncs and resets, the count is never too high and has all that can be known', async () => {
    const event = fc.oneof(
      {
        weight: 6,
        arbitrary: fc.record({ kind: fc.constant('reject' as const), count: fc.integer({ min: 1, max: 50 }) }),
      },
      { weight: 2, arbitrary: fc.constant({ kind: 'sample' as const }) },
      { weight: 1, arbitrary: fc.constant({ kind: 'sync' as const }) },
      { weight: 1, arbitrary: fc.constant({ kind: 'zeroed' as const }) },
    )
    await fc.assert(
      fc.property(fc.array(event, { maxLength: 60 }), (events) => {
        let [counter, version, truth, knowable, sum] = [0, 0, 0, 0, 0]
        // Since the last sample: rejected packets, those lost with a counter, and whether a counter was reset.
        let [since, dropped, zeroed] = [0, 0, false]
        let before: RejectSample | null = null
        for (const one of events) {
          if (one.kind === 'reject') {
            counter += one.count
            since += one.count
          } else if (one.kind === 'sample') {
            const now = sample(0, counter > 0 ? { [`v${version}`]: counter } : {}, `v${version}`)
            const found = added(before, now)
            if (before !== null) {
              expect(found).toBeGreaterThanOrEqual(0)
              expect(found).toBeLessThanOrEqual(since)
              if (!zeroed) {
                // After a sync, new names show that the counter started at zero, so nothing is missed.
                expect(found).toBe(since - dropped)
                knowable += since - dropped
                sum += found
              }
              truth += since
            }
            before = now
            ;[since, dropped, zeroed] = [0, 0, false]
          } else {
            dropped = since
            counter = 0
            if (one.kind === 'sync') version++
            else zeroed = true
          }
        }
        expect(sum).toBe(knowable)
        expect(sum).toBeLessThanOrEqual(truth)
      }),
    )
  })
})
