import { expect, test } from 'vitest'
import { podAt } from '../../../../src/evidence/baseline/observed/pod-lives.ts'

const life = (name: string, bornS: number, endedS: number | null) => ({
  pod: { name, ip: '10.42.0.7', ip6: 'fd00:42::7' },
  bornMs: bornS * 1000,
  endedMs: endedS === null ? null : endedS * 1000,
})
const lives = [life('second', 100, null), life('first', 0, 50)]

test.each([
  ['10.42.0.7', 10, 'first'],
  // A sample comes after its packets.
  ['10.42.0.7', 52, 'first'],
  ['fd00:42::7', 101, 'second'],
  ['10.42.0.8', 10, undefined],
])('%s at %d s belongs to %s', (address, atS, name) => {
  expect(podAt(lives, address, atS * 1000)?.name).toBe(name)
})
