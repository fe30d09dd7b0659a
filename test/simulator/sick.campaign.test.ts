/** SICK_SEEDS=1000 plays more cases, from SICK_FROM on. */
import { expect, test } from 'vitest'
import { caseOf, siteOf } from './sick/cases.ts'
import { playCase } from './sick/judge.ts'
import { runningPodFaults } from './sick/new-pods.ts'
import { Story } from './sick/story.ts'

const seeds = Array.from(
  { length: Number(process.env.SICK_SEEDS ?? 16) },
  (_, at) => at + Number(process.env.SICK_FROM ?? 1),
)

test.each(seeds)('case %d: well nodes start pods, and a rollback brings them back to flannel', async (seed) => {
  const { broken, told } = await playCase(await caseOf(seed))
  expect(broken, told.join('\n')).toEqual({})
})

test.each([
  ['the API refuses to delete the Lease', 371],
  ['K3s is stopped on a node that the run has hardly changed', 447],
  ['K3s is stopped on a node that has pulled the images', 654],
  ['the API refuses to take our mark off a Service', 463],
  ["the only server's K3s stops between the restarts of two agents", 519],
])('a rollback ends well if %s', async (_what, seed) => {
  const { broken, told } = await playCase(await caseOf(seed))
  expect(broken, told.join('\n')).toEqual({})
})

test("if the only server's K3s fails for good between the restarts of two agents, the nodes stay on one network", async () => {
  const story = new Story(await siteOf({ cluster: 'one server', from: 'pods-carried', events: [] }))
  const { state } = story.site
  const exit = await story.play('rollback, k3s-fails:s1 at 30s')
  expect(exit).toMatchObject({ code: 4, error: expect.stringContaining('K3s has not started on s1') })
  expect(runningPodFaults(state, Object.values(state.nodes))).toEqual([])
  await story.play('heal')
  expect(await story.play('rollback')).toMatchObject({ code: 0 })
})
