/** Rollbacks of a finished move that the manual names. sick.campaign.test.ts mixes them with all else. */
import { expect, test } from 'vitest'
import { type Case, siteOf } from './sick/cases.ts'
import { playCase } from './sick/judge.ts'
import { carriersOf, newPodFaults, runningPodFaults } from './sick/new-pods.ts'
import { Story } from './sick/story.ts'

const finished = (...events: string[]): Case => ({ cluster: 'one server', from: 'finished', events })

test.each([
  ['k3s-stopped:a2', 0],
  ['agent-crashes:all', 0],
  ['run-full:a1', 0],
  ['down:a2', 4],
  ['helm-fails', 4],
  ['all-denied', 4],
])('with %s, every other node gets flannel, and the exit code is %d', async (sick, code) => {
  const { broken, told } = await playCase(finished(sick, 'wait 60s', 'rollback'))
  expect(broken, told.join('\n')).toEqual({})
  expect(told[told.indexOf('rollback') + 1]).toMatch(`exit ${code} `)
})

test("the owner's CiliumNetworkPolicy also refuses a rollback that keeps Cilium installed", async () => {
  const one = { ...finished('rollback --to before-switch'), deed: 'writes a CiliumNetworkPolicy' }
  const { broken, told } = await playCase(one)
  expect(broken, told.join('\n')).toEqual({})
  expect(told.join('\n')).toMatch(/exit 3 .*shop\/own/s)
})

test('asked whether to go on without a node, the operator says no: no pod has left Cilium', async () => {
  const site = await siteOf(finished())
  const costs: string[] = []
  const goOnWithout = async (cost: string) => costs.push(cost) < 0
  const story = new Story(site)
  story.alter = (context) => ({ ...context, operator: { ...context.operator, goOnWithout } })
  await story.play('down:a2')
  expect(await story.play('rollback')).toMatchObject({ code: 4 })
  expect(costs).toEqual([expect.stringMatching(/^Unless a2 recovers first, its pods stay on Cilium/)])
  const { s1, a1 } = site.state.nodes
  expect([s1, a1].flatMap(carriersOf)).not.toContain('flannel')
  expect(newPodFaults(site.state, ['s1', 'a1'])).toEqual({})
})

test('cilium-to-flannel is still open after a rollback that has died with the keepers back', async () => {
  const site = await siteOf(finished())
  const story = new Story(site)
  expect(await story.play('rollback, kill at task.beforeUndo:commit-flags')).toMatchObject({ code: 'killed' })
  const nodes = Object.values(site.state.nodes)
  expect(nodes.map(({ handover }) => handover?.committed)).toEqual([true, true, true])
  const { nonce: breakNonce } = JSON.parse(site.state.nodes.s1.files['/var/lib/cni-migrate/lock/owner'].text)
  story.alter = (context) => ({ ...context, locks: { ...context.locks, breakNonce } })
  expect(await story.play('run --runbook cilium-to-flannel')).toMatchObject({ code: 0, error: null })
  await story.play('wait 60s')
  expect(nodes.flatMap(carriersOf)).not.toContain('cilium')
  expect(nodes.map(({ handover }) => handover ?? null)).toEqual([null, null, null])
  expect(runningPodFaults(site.state, nodes)).toEqual([])
  expect(newPodFaults(site.state, Object.keys(site.state.nodes))).toEqual({})
})
