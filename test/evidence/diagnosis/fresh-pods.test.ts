import { expect, test } from 'vitest'
import type { Evidence, FreshPod } from '../../../src/evidence/baseline/evidence.ts'
import { freshPods, refusedForMs } from '../../../src/evidence/diagnosis/fresh-pods.ts'
import { fromMs, healthy, samples } from './support/evidence.ts'

/** A new pod that tries ten times a second and is refused for so long. */
const aPod = (name: string, refusedMs: number, how: FreshPod['attempts'][number][2] = 'refused'): FreshPod => ({
  pod: `infra/${name}`,
  node: 's1',
  owner: 'Job/ip',
  to: 'shop/web',
  port: 80,
  attempts: Array.from({ length: 30 }, (_, index) => [
    fromMs + 1_000 + index * 100,
    2,
    index * 100 < refusedMs ? how : 'ok',
  ]),
})
const evidenceOf = (pods: FreshPod[], reconcilesMs: number[] = [fromMs + 1_500]): Evidence => ({
  ...healthy(),
  freshPods: pods,
  rejects: [samples('s1', { reconcilesMs })],
})

test('new pods that are refused until kube-router rewrites its rules are a cause, with how long it took', () => {
  const { diagnosis } = freshPods.judge(evidenceOf([aPod('a', 400), aPod('b', 2_400), aPod('c', 0)]))
  expect(diagnosis).toMatchObject({ confidence: 'certain', where: ['infra/a', 'infra/b'] })
  expect(diagnosis?.figures.map(({ value }) => value)).toEqual([2, 2_400])
})

test('without a rewrite in that time, it is less sure', () => {
  const late = evidenceOf([aPod('a', 400)], [fromMs + 50_000])
  expect(freshPods.judge(late).diagnosis?.confidence).toBe('likely')
})

test.each([
  ['connect at once', [aPod('a', 0)]],
  ['never connect, so something else is wrong', [aPod('a', 60_000)]],
  ['time out at first, as with a slow server', [aPod('a', 400, 'timeout')]],
  ['were not seen', []],
])('no cause where new pods %s', (_what, pods) => {
  expect(freshPods.judge(evidenceOf(pods)).diagnosis).toBeNull()
})

test('how long a pod was refused', () => {
  expect([0, 400, 60_000].map((ms) => refusedForMs(aPod('a', ms)))).toEqual([0, 400, null])
})
