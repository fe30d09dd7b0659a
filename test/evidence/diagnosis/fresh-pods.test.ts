import { expect, test } from 'vitest'
import type { FreshPod } from '../../../src/evidence/baseline/evidence.ts'
import { diagnose } from '../../../src/evidence/diagnosis/diagnose.ts'
import { fromMs, healthy } from './support/evidence.ts'

/** A new pod that tries ten times a second and is refused for so long. */
const aPod = (name: string, refusedMs: number, how: FreshPod['attempts'][number][2] = 'refused'): FreshPod => ({
  pod: `infra/ip-${name}`,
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
const found = (...freshPods: FreshPod[]) => diagnose({ ...healthy(), rejects: [], freshPods })

test('the new pods of a workload are one client, and each counts by its first attempt', () => {
  const { failures, diagnoses } = found(aPod('1', 400), aPod('2', 2_400), aPod('3', 0))
  expect(failures).toMatchObject([{ name: 'infra/ip -> shop/web:80/tcp', tried: 3, failed: { 'refused-at-first': 2 } }])
  expect(diagnoses).toMatchObject([{ rule: 'fresh-pods', confidence: 'likely', move: 'ends-it' }])
})

test('a pod that never connects is shown, and without a sign of kube-router its cause is not known', () => {
  expect(found(aPod('1', 60_000))).toMatchObject({ failures: [{ failed: { refused: 1 }, causes: [] }], diagnoses: [] })
})

test.each([
  ['connect at once', aPod('1', 0)],
  ['lose their first packet', aPod('1', 400, 'timeout')],
])('no cause where new pods %s', (_what, one) => {
  expect(found(one)).toMatchObject({ failures: [], diagnoses: [] })
})
