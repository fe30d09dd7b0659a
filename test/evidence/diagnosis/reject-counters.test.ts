import { expect, test } from 'vitest'
import type { Evidence } from '../../../src/evidence/baseline/evidence.ts'
import { rejectCounters } from '../../../src/evidence/diagnosis/reject-counters.ts'
import { watchedPair } from '../../../src/evidence/diagnosis/watched-pairs.ts'
import { fromMs, healthy, inBursts, pod, refused, samples, series } from './support/evidence.ts'

/** One pod on s1 that fails for 2 s in 20, and its REJECT counter by second. */
function evidenceWith(packets: (second: number) => number, more: Partial<Evidence> = {}): Evidence {
  const evidence = healthy()
  evidence.facts.kube.pods.push(pod('a', 'x', 's1'))
  const increments = Array.from({ length: 60 }, (_, second): [number, number] => [
    fromMs + second * 1000 + 400,
    packets(second),
  ])
  evidence.rejects = [samples('s1', { rejects: [{ namespace: 'a', pod: 'x', increments }] })]
  return { ...evidence, ...more }
}
const failing = (everyMs = 20_000, lengthMs = 2_000) => [
  watchedPair(
    series({ from: 'a/x', fromNode: 's1', to: 'b/y', toNode: 's2' }, inBursts(everyMs, lengthMs), {
      fromSelected: true,
    }),
  ),
]
const inBurst = (second: number) => second % 20 < 2

test('packets around the failures count, without those that the pod rejects all the time', () => {
  const { packets, rise } = rejectCounters(
    evidenceWith((second) => (inBurst(second) ? 10 : 1)),
    failing(),
  )
  // Six seconds of bursts, with ten packets each second. One of the ten is background.
  expect(packets).toBeGreaterThanOrEqual(50)
  expect(packets).toBeLessThanOrEqual(60)
  expect(rise).toBe(true)
})

test('a steady number of packets is background, however high', () => {
  for (const each of [0, 1, 40])
    expect(
      rejectCounters(
        evidenceWith(() => each),
        failing(),
      ),
    ).toMatchObject({ rise: false })
})

test('three packets are a rise, two are not', () => {
  const total = (count: number) => evidenceWith((second) => (second < count ? 1 : 0))
  expect(rejectCounters(total(2), failing()).rise).toBe(false)
  expect(rejectCounters(total(3), failing(20_000, 4_000)).rise).toBe(true)
})

test('when a pair fails nearly all the time, the denied attempts of the probe itself do not count', () => {
  const evidence = evidenceWith(() => 2)
  const denied = series({ from: 'a/x', fromNode: 's1', to: 'b/z', toNode: 's2' }, refused, { allowed: false })
  evidence.series.push(denied)
  expect(rejectCounters(evidence, failing(20_000, 19_500)).rise).toBe(false)
})

test('pods on a node with fewer than two samples are reported with the reason', () => {
  const evidence = evidenceWith(() => 5)
  expect(rejectCounters({ ...evidence, rejects: [] }, failing())).toMatchObject({
    sampled: [],
    problems: ['REJECT counters of a/x: its node was not sampled'],
  })
  const once = evidence.rejects.map((one) => ({ ...one, samplesMs: [fromMs] }))
  expect(rejectCounters({ ...evidence, rejects: once }, failing()).sampled).toEqual([])
})

test("samples in which a pod's chain had no allow rules are counted for their own pod", () => {
  const evidence = evidenceWith(() => 0)
  const [first] = evidence.rejects
  first?.gaps.push({ atMs: fromMs, namespace: 'a', pod: 'x', what: 'policy-chain-empty' })
  first?.gaps.push({ atMs: fromMs, namespace: 'a', pod: 'other', what: 'policy-chain-empty' })
  expect(rejectCounters(evidence, failing()).gaps).toBe(1)
})
