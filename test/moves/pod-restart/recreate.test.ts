import { expect, test } from 'vitest'
import { workloadForKubectl } from '../../../src/cluster/pods/workload.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { stopSandboxes } from '../../../src/moves/pod-restart/recreate.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

const task = noting(new Map())

/** A node on which these sandboxes run, each until it was tried so often to stop it. */
function nodeWith(triesToStop: Record<string, number>) {
  const facts = someFacts()
  const [one] = facts.nodes.s1?.sandboxes ?? []
  if (!facts.nodes.s1 || !one) throw new Error('no sandbox')
  facts.nodes.s1.sandboxes = Object.keys(triesToStop).map((id) => ({ ...one, id, ready: true }))
  const asked: string[][] = []
  const run = async ({ argv }: { argv: readonly string[] }) => {
    const [pause, ...ids] = argv.slice(3)
    expect(Number(pause)).toBe(1)
    asked.push(ids)
    for (const sandbox of facts.nodes.s1?.sandboxes ?? [])
      if (ids.some((id) => id.replace('!', '') === sandbox.id))
        sandbox.ready = asked.length < (triesToStop[sandbox.id] ?? 0)
    return { kind: 'exited', code: 0, stdout: 'opening netns: no such file\n', stderr: '', durationMs: 1 } as const
  }
  const clock = new ToyClock()
  const world = { nodes: { get: () => ({ name: 's1', run }) }, look: async () => facts, clock } as unknown as World
  return { world, asked }
}

test('what still runs is stopped again, also when nothing was stopped at first', async () => {
  const { world, asked } = nodeWith({ b: 2, c: 3 })
  await stopSandboxes(world, 's1', ['gone', 'b', 'c'], task)
  expect(asked).toEqual([['gone', 'b', 'c'], ['b', 'c'], ['c']])
})

test('containers that would count as done are killed at once', async () => {
  const { world, asked } = nodeWith({ web: 1, job: 1 })
  await stopSandboxes(world, 's1', ['web', 'job'], task, new Set(['job']))
  expect(asked).toEqual([['web', '!job']])
})

test('a sandbox that never stops ends the step after a minute, with what the runtime says', async () => {
  const { world } = nodeWith({ a: 1, b: 10_000 })
  const startMs = world.clock.nowMs()
  await expect(stopSandboxes(world, 's1', ['a', 'b'], task)).rejects.toThrow(
    "sandboxes can't be stopped. 1 of 2 still run: opening netns: no such file",
  )
  expect(world.clock.nowMs() - startMs).toBeLessThan(62_000)
})

test('what to scale, without what a tenant may have written as the owner', () => {
  expect(
    workloadForKubectl({ name: 'web-5d9-x', owner: 'ReplicaSet/web-5d9', labels: { 'pod-template-hash': '5d9' } }),
  ).toBe('deployment/web')
  expect(workloadForKubectl({ name: 'my-web-x', owner: 'ReplicaSet/my-web', labels: {} })).toBe('replicaset/my-web')
  expect(workloadForKubectl({ name: 'db-0', owner: 'StatefulSet/db', labels: {} })).toBe('statefulset/db')
  expect(workloadForKubectl({ name: 'evil', owner: 'Deployment/a; reboot', labels: {} })).toBe('pod/evil')
})
