import { expect, test } from 'vitest'
import type { Facts } from '../../../../src/model/facts/facts.ts'
import { stuckPodsDeleted, stuckSandboxesStopped } from '../../../../src/rollback/recovery/stuck/pods.ts'
import { aPod, StuckApi, terminating } from '../../../support/stuck-api.ts'
import { stuckFacts, stuckWorld } from '../../../support/stuck-world.ts'

const creating = { phase: 'Pending', containerStatuses: [{ state: { waiting: { reason: 'ContainerCreating' } } }] }

async function stuckCreating(): Promise<Facts> {
  const facts = await stuckFacts(new StuckApi([aPod('web', {}, creating)]))
  const [sandbox] = facts.nodes.s1?.sandboxes ?? []
  if (!sandbox) throw new Error('fixture')
  facts.nodes.s1?.sandboxes?.push({ ...sandbox, id: 'old', uid: 'u-web', name: 'web' })
  return facts
}

test('the sandbox of a pod that does not start is stopped, and the pod stays', async () => {
  const facts = await stuckCreating()
  const change = stuckSandboxesStopped.diff(facts, 's1', undefined)
  if (!change) throw new Error('no change')
  expect(stuckSandboxesStopped.render(change).notes).toEqual([
    expect.stringMatching(/^shop\/web .*ContainerCreating since .*; on s1: no container, sandbox ready/),
  ])
  expect(stuckSandboxesStopped.diff(facts, 's2', undefined)).toBeNull()
  const predicted = stuckSandboxesStopped.predict(facts, 's1', change)
  expect(stuckSandboxesStopped.diff(predicted, 's1', undefined)).toBeNull()
  expect(predicted.nodes.s1?.sandboxes?.map(({ id }) => id)).toEqual(['0a', '0b'])

  const { world, task } = stuckWorld(new StuckApi([]), async () => (sent.length === 0 ? facts : predicted))
  const sent: unknown[] = []
  Object.assign(world, {
    nodes: {
      get: (name: string) => ({
        name,
        run: async (command: { argv: string[] }) => {
          sent.push(command.argv)
          return { kind: 'exited', code: 0, stdout: '', stderr: '', durationMs: 1 }
        },
      }),
    },
  })
  await stuckSandboxesStopped.apply(world, 's1', change, task)
  expect(sent).toEqual([['sh', '-s', '--', '1.00', 'old']])
  const running = stuckWorld(new StuckApi([]), async () => facts)
  await expect(stuckSandboxesStopped.verify(running.world, 's1', change, task)).rejects.toThrow('not stopped: shop/web')
  const stopped = stuckWorld(new StuckApi([]), async () => predicted)
  await stuckSandboxesStopped.verify(stopped.world, 's1', change, task)
})

const bare = { ownerReferences: [] }
const someStuck = () =>
  new StuckApi([
    aPod('going', terminating),
    aPod('bare', { ...terminating, ...bare }),
    aPod('held', { ...terminating, finalizers: ['a.example/b'] }),
    aPod('elsewhere', terminating, {}, 's2'),
    aPod('fine', {}, { containerStatuses: [{ state: { running: {} } }] }),
  ])

test('pods that a controller recreates, and pods that nothing recreates, are separate changes', async () => {
  const facts = await stuckFacts(someStuck())
  const names = (owned: boolean) => stuckPodsDeleted.diff(facts, 's1', { owned })?.pods.map(({ name }) => name)
  expect(names(true)).toEqual(['going', 'held'])
  expect(names(false)).toEqual(['bare'])
  expect(stuckPodsDeleted.diff(facts, 's3', { owned: true })).toBeNull()
})

test('pods are deleted at once, after a backup; one with a finalizer then waits only for that', async () => {
  const api = someStuck()
  const facts = await stuckFacts(api)
  const change = stuckPodsDeleted.diff(facts, 's1', { owned: true })
  if (!change) throw new Error('no change')
  expect(stuckPodsDeleted.render(change)).toMatchObject({
    summary: 'delete 2 pods by force, without a grace period',
    notes: [
      expect.stringMatching(/^shop\/going \(ReplicaSet\/web-5d9\): Terminating, .*; on s1: no container/),
      expect.anything(),
    ],
  })
  // The plan and the journal hold the change.
  expect(JSON.stringify(change)).not.toContain('s3cret')
  const { world, task, kept } = stuckWorld(api)
  await stuckPodsDeleted.apply(world, 's1', change, task)
  expect(api.changes).toEqual(['delete Pod going 0', 'delete Pod held 0'])
  expect([...kept.keys()]).toEqual(['s1/objects/pods/shop/going.json', 's1/objects/pods/shop/held.json'])
  expect(kept.get('s1/objects/pods/shop/going.json')).toContain('s3cret')
  await stuckPodsDeleted.verify(world, 's1', change, task)
  const now = await stuckFacts(api)
  expect(stuckPodsDeleted.diff(now, 's1', { owned: true })).toBeNull()
  const predicted = stuckPodsDeleted.predict(facts, 's1', change)
  expect(predicted.stuck?.pods.map(({ name, graceSeconds }) => [name, graceSeconds])).toEqual(
    now.stuck?.pods.map(({ name, graceSeconds }) => [name, graceSeconds]),
  )
})

test('another pod of the same name is not touched', async () => {
  const api = someStuck()
  const change = stuckPodsDeleted.diff(await stuckFacts(api), 's2', { owned: true })
  if (!change) throw new Error('no change')
  const { world, task } = stuckWorld(api)
  for (const { metadata } of api.objects) if (metadata.name === 'elsewhere') metadata.uid = 'u-another'
  await stuckPodsDeleted.apply(world, 's2', change, task)
  expect(api.changes).toEqual([])
})

test('a pod that stays is named', async () => {
  const api = someStuck()
  const change = stuckPodsDeleted.diff(await stuckFacts(api), 's2', { owned: true })
  if (!change) throw new Error('no change')
  const { world, task, ending, nowMs } = stuckWorld(api, async () => {
    if (nowMs() > 5_000) ending.abort()
    return await stuckFacts(api)
  })
  await expect(stuckPodsDeleted.verify(world, 's2', change, task)).rejects.toThrow(
    'gave up waiting for the pods to be deleted: shop/elsewhere',
  )
})
