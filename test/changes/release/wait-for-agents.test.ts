import { expect, test } from 'vitest'
import { pod, podFacts } from '../../../src/access/kube/objects.ts'
import { waitForAgents } from '../../../src/changes/release/wait-for-agents.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

/** Waits on a cluster whose agent is ready after so long. Gives the times at which all facts were read. */
async function looksWhile(readyMs: number, isDone: (facts: Facts, afterMs: number) => boolean): Promise<number[]> {
  const clock = new ToyClock()
  const beganMs = clock.nowMs()
  const afterMs = () => clock.nowMs() - beganMs
  const agent = () => ({
    metadata: { name: 'cilium-abcde', namespace: 'kube-system', uid: 'u', labels: { 'k8s-app': 'cilium' } },
    spec: { nodeName: 's1', containers: [] },
    status: { conditions: [{ type: 'Ready', status: afterMs() < readyMs ? 'False' : 'True' }] },
  })
  const looks: number[] = []
  const look = async () => {
    looks.push(afterMs())
    const facts = someFacts()
    return { ...facts, kube: { ...facts.kube, pods: [podFacts(pod.parse(agent()))] } }
  }
  const world = { clock, look, kube: { get: async () => agent() } } as unknown as World
  const problem = (facts: Facts) => (isDone(facts, afterMs()) ? null : 'not yet')
  await waitForAgents(world, noting(new Map()), 'Cilium', ['kube'], problem, [])
  return looks
}

test('while an agent starts, all facts are read seldom, and at once when it is ready', async () => {
  const looks = await looksWhile(18_000, ({ kube }) => kube.pods.every(({ ready }) => ready))
  expect(looks).toHaveLength(5)
  expect(looks.at(-1)).toBeLessThanOrEqual(19_000)
})

test('an agent that never gets ready does not hold up a wait for something else', async () => {
  const looks = await looksWhile(Number.POSITIVE_INFINITY, (_facts, afterMs) => afterMs > 2_000)
  expect(looks.at(-1)).toBeLessThanOrEqual(6_000)
})
