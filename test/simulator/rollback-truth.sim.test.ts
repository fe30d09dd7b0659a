/** A rollback does what it writes into the journal, does no harm unasked, and its last screen is true. */
import { expect, test } from 'vitest'
import { runbooks } from '../../runbooks/runbooks.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { builtin } from '../../src/library/steps.ts'
import { screenOf } from '../docs/excerpts/screen.ts'
import { inventoryOf } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import { Site } from './owner/site.ts'
import { carriersOf, runningPodFaults } from './sick/new-pods.ts'
import { flannelSite } from './sick/sites.ts'
import { Story } from './sick/story.ts'
import { Simulation } from './simulation.ts'

const { done, stopped } = exitCodes

async function play(story: Story, ...events: string[]): Promise<Story> {
  for (const event of events) await story.play(event)
  return story
}
const screen = async (story: Story) => (await screenOf(story, 'rollback --yes', 400)).text
const networks = ({ site }: Story) => Object.values(site.state.nodes).flatMap(carriersOf)

test('a built-in step that a runbook file inserts gets its own undo, in the trial and after the commit', async () => {
  const cordon = (name: string, number: number) => builtin.cordon({ wave: { number, nodes: [name] } })
  const runbook = runbooks['k3s-flannel-to-cilium-in-place']
    .insertAfter('trial', cordon('a1', 1))
    .insertAfter('admission-ends', cordon('a2', 2))
  const site = Object.assign(flannelSite(1, false), { own: { file: '/ours.ts', texts: {}, runbook } })
  const cordoned = () =>
    Object.values(site.state.nodes).flatMap(({ name, unschedulable }) => (unschedulable ? name : []))
  expect(await site.type('run')).toBeNull()
  expect(cordoned()).toEqual(['a1', 'a2'])
  expect(await site.type('rollback')).toBeNull()
  expect(cordoned()).toEqual([])
})

const scenario = { ...inPlace, servers: 3, agents: 2 }
const moved = new Site(new Simulation(makeCluster(scenario, 1)), inventoryOf(scenario))
moved.simulation.tracesWrites = false
expect(await moved.type('run')).toBeNull()

/** Without SSH, s1 keeps a1 from flannel, and so all nodes on Cilium. a2 misses that rollback, and boots with flannel. */
async function withFlannelOnOneNode(): Promise<Story> {
  const story = await play(new Story(moved.fork()), 'agents dial s1', 'no-ssh:s1', 'down:a2', 'rollback')
  await play(story, 'agents dial s2', 'heal down:a2', 'wait 120s', 'agents dial s1')
  expect(networks(story)).toEqual(['cilium', 'cilium', 'cilium', 'cilium', 'flannel'])
  return story
}

test('the pods of a node that has booted with flannel join the others, if those must stay on Cilium', async () => {
  const story = await withFlannelOnOneNode()
  const { state } = story.site
  const sandboxes = () => state.nodes.a2.sandboxes.filter(({ ready }) => ready).map(({ id }) => id)
  const before = sandboxes()
  const text = await screen(story)
  expect(networks(story), text).toEqual(Array(5).fill('cilium'))
  expect(runningPodFaults(state, Object.values(state.nodes))).toEqual([])
  expect(sandboxes()).toEqual(before)
  expect(text.slice(text.lastIndexOf('The pods stay on Cilium'))).toMatch(/^a1 +Cilium .*\na2 +Cilium /m)
  await play(story, 'heal', 'wait 60s')
  expect(await story.play('rollback')).toMatchObject({ code: done })
  expect(networks(story)).toEqual(Array(5).fill('flannel'))
})

test("the table says flannel for such a node while Cilium's agent crashes there", async () => {
  const story = await play(await withFlannelOnOneNode(), 'agent-crashes:a2')
  const text = await screen(story)
  expect(networks(story), text).toEqual(['cilium', 'cilium', 'cilium', 'cilium', 'flannel'])
  const last = text.slice(text.lastIndexOf('Pods on a2'))
  expect(last, text).toMatch(/^Pods on a2 have started on flannel.*The other pods stay on Cilium/s)
  expect(last).toMatch(/^a1 +Cilium .*\na2 +flannel /m)
  await play(story, 'heal', 'wait 60s')
  expect(await story.play('rollback')).toMatchObject({ code: done })
})

test('a node that a restart would rename keeps its K3s, and is left behind only if the inventory accepts that', async () => {
  const story = new Story(moved.fork())
  const { a2 } = story.site.state.nodes
  const { starts } = a2.unit
  const rename = (from: string, to: string) => {
    const file = a2.files['/etc/systemd/system/k3s-agent.service']
    file.text = file.text.replace(`'${from}'`, `'${to}'`)
    a2.unit.words = a2.unit.words.map((word) => (word === from ? to : word))
  }
  rename('a2', 'renamed')
  const { code, error } = await story.site.exit('rollback')
  expect([code, networks(story)], error).toEqual([stopped, Array(5).fill('cilium')])
  expect(error).toMatch(/node-name is renamed.*change that value to a2.*"node-left-behind:a2"/s)
  const [{ of }] = story.site.runs
  story.site.runs[0].of = { ...of, inventory: { ...of.inventory, accept: ['node-left-behind:a2'] } }
  const text = await screen(story)
  expect(story.site.thrown, text).toMatchObject({ exitCode: stopped })
  const says = 'The rollback does not restart K3s on a2: node-name is renamed'
  expect(text.slice(0, text.indexOf('resuming run'))).toContain(says)
  expect(text.slice(text.lastIndexOf(says))).toMatch(/change that value to a2.*a2 +Cilium .*make K3s safe to restart/s)
  expect([a2.unit.starts, a2.unschedulable]).toEqual([starts, true])
  expect(networks(story)).toEqual(['flannel', 'flannel', 'flannel', 'flannel', 'cilium'])
  rename('renamed', 'a2')
  expect(await story.play('rollback')).toMatchObject({ code: done })
})

test('where nobody is asked, etcd loses its quorum only if the inventory accepts that', async () => {
  const { site } = await play(new Story(moved.fork()), 'agents dial s2', 'down:s1', 'wait 60s')
  const starts = () => Object.values(site.state.nodes).map(({ unit }) => unit.starts)
  const before = starts()
  const { code, error } = await site.exit('rollback')
  expect([code, starts()], error).toEqual([stopped, before])
  const [, name] = /below its quorum.*add to accept in the inventory: "(.*?)"/s.exec(error)
  const [{ of }] = site.runs
  site.runs[0].of = { ...of, inventory: { ...of.inventory, accept: [name] } }
  expect(await site.type('rollback')).toContain('4 of 5 nodes are on flannel')
})

test('where nobody is asked, a working node without SSH is cut off only if the inventory accepts that', async () => {
  const story = await play(new Story(moved.fork()), 'no-ssh:a2')
  const { code, error } = await story.site.exit('rollback')
  expect([code, [...new Set(networks(story))]], error).toEqual([stopped, ['cilium']])
  const [, name] = /repair SSH.*add to accept in the inventory: "(.*?)"/s.exec(error)
  const [{ of }] = story.site.runs
  story.site.runs[0].of = { ...of, inventory: { ...of.inventory, accept: [name] } }
  expect(await story.site.type('rollback')).toContain('4 of 5 nodes are on flannel')
})
