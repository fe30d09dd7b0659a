/** What the owner edits while a run rests is judged like a new plan, and no edit keeps the pods from flannel. */
import { describe, expect, test } from 'vitest'
import { inventoryOf } from './base.ts'
import { makeCluster } from './cluster/make.ts'
import { blindMs, Story, siteAt } from './edits/story.ts'
import { deeds, rest, shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { carriersOf } from './sick/new-pods.ts'
import { sicken } from './sick/sicknesses.ts'
import { Simulation } from './simulation.ts'
import { remove } from './spare-node.ts'

const trial = await siteAt('3 trial')

async function resumeAfter(story: Story, edit, node = 's1') {
  story.edit(edit, node)
  await story.site.simulation.idle(blindMs)
  const end = await story.type('resume')
  expect(story.faults, story.told.join('\n')).toEqual([])
  return end
}

describe('after a "no" at the commit', async () => {
  const site = trial.fork()
  site.operator = { ...site.operator, confirm: async ({ stepId }) => (stepId === 'commit' ? 'stop' : 'go') }
  const answered = await site.type('resume')

  test.each([
    ['edits the Corefile', '"manifest-applied:coredns.yaml"'],
    ['loses a member of etcd', 'etcd'],
  ])('the owner %s, and the resume stops before the commit', async (edit, words) => {
    expect(answered).toMatch('stopped before: End the trial')
    const story = new Story(site)
    expect(await resumeAfter(story, edit)).toEqual({ code: 3, error: expect.stringContaining(words) })
    expect(story.site.state.nodes.s1.handover.committed).toBe(false)
  })
})

describe.each([
  ['after the restart of the first server', 'task.afterVerify:commit-servers', 1],
  ['just before the restart of the second', 'task.beforeApply:commit-servers', 2],
])('migrate dies %s', async (_, point, times) => {
  const killed = new Story(trial)
  let passed = 0
  await killed.type('resume', (_at, process, name) => name === point && ++passed === times && process.die())
  const [first, next] = ['s1', 's2', 's3'].toSorted((a, b) => {
    const { nodes } = killed.site.state
    return nodes[b].unit.starts - nodes[a].unit.starts
  })

  test.each([
    ['puts a newer K3s on the disk', 'v1.32.1+k3s1'],
    ['writes disable: traefik', 'disable'],
  ])('the owner %s, and the resume does not restart that server', async (edit, words) => {
    const story = new Story(killed.site)
    const { nodes } = story.site.state
    expect(await resumeAfter(story, edit, next)).toEqual({ code: 3, error: expect.stringContaining(words) })
    expect([first, next].map((name) => nodes[name].unit.starts)).toEqual([2, 1])
  })
})

describe("while Cilium's agents crash", () => {
  test('one yes takes a finished move back, despite a CiliumNetworkPolicy, which is saved', async () => {
    const story = new Story(trial)
    await story.type('resume')
    story.edit('writes a CiliumNetworkPolicy')
    sicken(story.site.state, 'agent-crashes:all')
    expect(await story.type('rollback')).toEqual({
      code: 3,
      error: expect.stringContaining('"cilium-policy-ends:shop/own"'),
    })
    await story.rollBackWithYes()
    expect(story.faults).toEqual([])
    expect(Object.keys(story.site.runs[0].disk.files)).toContainEqual(
      expect.stringMatching(/ciliumnetworkpolicies.*own/i),
    )
  })

  test('one yes takes a finished move back, although a node has joined', async () => {
    const cluster = new Simulation(makeCluster(shapeWith(2), 1))
    remove(cluster)
    const story = new Story(new Site(cluster, inventoryOf(shapeWith(1))))
    await story.type('run')
    deeds['adds a node'](story.site)
    await rest(story.site)
    sicken(story.site.state, 'agent-crashes:all')
    expect(await story.type('rollback')).toEqual({ code: 3, error: expect.stringContaining('"node-left-behind:a2"') })
    await story.rollBackWithYes()
    // a2 still has a pod of that Service, and the last check says so.
    expect(story.faults).toEqual(['the rollback ended with 5'])
    expect(story.told.at(-1)).toMatch(/every change is undone.*service:shop\/web:80/s)
    expect(story.site.state.nodes.a2.unschedulable).toBe(true)
  })

  test('a rollback with --yes takes the trial back, despite a newer policy that kube-router reads differently', async () => {
    const story = new Story(trial)
    story.edit('writes a policy that Cilium reads differently')
    sicken(story.site.state, 'agent-crashes:all')
    expect((await story.type('rollback')).code).toBe(0)
    expect(new Set(Object.values(story.site.state.nodes).flatMap(carriersOf))).toEqual(new Set(['flannel']))
  })
})
