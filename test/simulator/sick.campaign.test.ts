/** SICK_SEEDS=1000 plays more cases, from SICK_FROM on. */
import { expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { caseOf, siteOf } from './sick/cases.ts'
import { playCase } from './sick/judge.ts'
import { carriersOf, runningPodFaults } from './sick/new-pods.ts'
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
  [
    'the API refuses to delete the Lease',
    'one server',
    'evidence-before',
    ['resume --until cilium-on-the-rest, all-denied at 7th'],
  ],
  [
    'K3s is stopped on a node that the run has hardly changed',
    'three servers',
    'traffic-way-back',
    ['k3s-stopped:s2', 'wait 60s', 'resume, kill at 2th', 'wait 600s'],
  ],
  [
    'K3s is stopped on a node that has pulled the images',
    'one server',
    'canary-healthy',
    ['resume, k3s-stopped:a2 at 2s, kill at 1th', 'wait 600s'],
  ],
  [
    'the API refuses to take our mark off a Service',
    'three servers',
    'finished',
    ['rollback --to before-switch, all-denied at 70th, kill at 5s', 'wait 600s'],
  ],
  [
    "the only server's K3s stops between the restarts of two agents",
    'one server',
    'pods-carried',
    ['rollback --to before-switch, k3s-stopped:s1 at 58th, kill at 168th', 'wait 600s'],
  ],
])('a rollback ends well if %s', async (_what, cluster, from, events) => {
  const { broken, told } = await playCase({ cluster, from, events })
  expect(broken, told.join('\n')).toEqual({})
})

test.each([
  ['k3s-fails:s1 at 30s', 'cilium', 'K3s has not started on s1'],
  ['k3s-fails:s1 at task.beforeUndo:commit', 'cilium', 'K3s has not started on s1'],
  ['down:s1 at 30s', 'cilium', "no answer from s1, and a2 can't go back"],
  ['down:s1 at task.beforeUndo:commit-agents-back', 'cilium', "no answer from s1, and a1 can't go back"],
  // The agents have flannel by then, and need no server.
  ['down:s1 at task.beforeUndo:commit', 'flannel', 'could not be written'],
])('a rollback that loses the only server (%s) leaves both agents on %s', async (trouble, network, why) => {
  const story = new Story(await siteOf({ cluster: 'one server', from: 'pods-carried', events: [] }))
  const { state } = story.site
  for (const command of [`rollback, ${trouble}`, 'rollback']) {
    const { code, error } = await story.play(command)
    expect(error).toContain(why)
    expect(code).toBe(network === 'cilium' ? exitCodes.stopped : exitCodes.failed)
    const up = Object.values(state.nodes).filter(({ powered }) => powered)
    expect(up.map(carriersOf)).toEqual(up.map(() => [network]))
    expect(runningPodFaults(state, up)).toEqual([])
  }
  await story.play('heal')
  expect(await story.play('rollback')).toMatchObject({ code: exitCodes.done })
})

test.each([
  ['one server', ['down:s1'], 'rollback', 'bring back s1'],
  [
    'three servers',
    [],
    'rollback, down:s2 at task.beforeUndo:commit-agents-back, down:s3 at task.beforeUndo:commit-agents-back',
    'bring back s2, s3',
  ],
])('a rollback that lacks the API on %s names the servers that are down', async (cluster, before, command, advice) => {
  const story = new Story(await siteOf({ cluster, from: 'finished', events: [] }))
  for (const event of before) await story.play(event)
  expect((await story.play(command)).error).toContain(advice)
})
