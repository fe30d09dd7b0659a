import { expect, test } from 'vitest'
import { nodesQuick, timingOf, whyTooSlow } from '../../../src/moves/in-place/pace.ts'
import { someFacts } from '../../support/some-facts.ts'

const quick = { node: 's1', offsetMs: 0, commandMs: 20, aheadMs: 350 }
const slow = (commandMs: number, aheadMs: number) => [quick, { node: 'a1', offsetMs: 0, commandMs, aheadMs }]

test('the slowest node sets the times, and the lease leaves 2 s of the promised 15', () => {
  expect(timingOf([quick], 'cilium')).toEqual({ leadMs: 390, lateMs: 3_000, answerMs: 5_000, holdMs: 10_000 })
  expect(timingOf(slow(700, 4_000), 'cilium')).toEqual({
    leadMs: 5_400,
    lateMs: 5_000,
    answerMs: 7_000,
    holdMs: 12_000,
  })
  expect(timingOf(slow(4_000, 20_000), 'cilium')).toMatchObject({ leadMs: 28_000, holdMs: 13_000 })
})

test('the way back waits only so long, whatever a node says', () => {
  expect(timingOf(slow(4_000, 1e12), 'flannel').leadMs).toBe(8_000)
})

test('a node that is too slow for the switch is named, with its time', () => {
  expect(whyTooSlow(slow(4_000, 20_000))).toBeNull()
  expect(whyTooSlow(slow(4_500, 400))).toBe('a1 takes 4.5 s to answer a command, and the limit is 4 s')
  expect(whyTooSlow(slow(1_000, 40_000))).toBe('a1 needs 42 s to prepare the switch, and the limit is 30 s')
})

test.each([
  [260, 'fine', 'within 1500 ms'],
  [1_600, 'blocks', 'would not be back on flannel within 15 s'],
])('pre-flight: a start of %s ms is %s', (startMs, level, detail) => {
  const facts = someFacts()
  facts.nodes.a1.host.startMs = startMs
  const found = nodesQuick(facts).filter(({ target }) => target === 'a1')
  expect(found).toMatchObject([{ level, detail: expect.stringContaining(detail) }])
})

test('pre-flight calls no node quick whose saved facts lack the time', () => {
  const facts = someFacts()
  for (const { host } of Object.values(facts.nodes)) delete host.startMs
  expect(nodesQuick(facts)).toEqual([])
})
