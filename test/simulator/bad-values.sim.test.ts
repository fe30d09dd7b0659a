/** Values that keep Cilium's agent from starting, and the way on that the screen names. */
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { inventoryOf } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import type { BadValues } from './cluster/state.ts'
import { differences, endStateOf } from './end-state.ts'
import { settle } from './in-place.ts'
import { Site } from './owner/site.ts'
import { runState } from './play.ts'
import { Simulation } from './simulation.ts'

const scenario = { ...inPlace, servers: 1, agents: 1 }
const plain = inventoryOf(scenario)
const good = { envoy: { enabled: false }, hubble: { enabled: true } }
const bad = { ...good, extraArgs: ['--poison'] }

function withValues(site: Site, values: object): Site {
  const wanted = { file: 'values.yaml', values, lines: {}, release: {} }
  site.inventory = { ...plain, cilium: { ...plain.cilium, wanted }, digests: [JSON.stringify(values)] }
  return site
}

const untouched = withValues(new Site(new Simulation(makeCluster(scenario, 1)), plain), bad)
const moved = untouched.fork()
expect(await moved.type('run --until move')).toBeNull()

async function failed(site: Site, how: BadValues['how'], line = 'resume'): Promise<string> {
  site.state.cilium.badValues = { word: 'poison', how }
  const { code, error } = await site.exit(line)
  const stuck = Object.values(site.state.cilium.agents).flatMap((agent) => agent.stuck ?? [])
  expect([code, stuck.length], error).toEqual([1, 1])
  expect(site.state.nowMs - stuck[0].sinceMs).toBeLessThan(60_000)
  return error
}

/** Types the commands of the advice for bad values, with these values. */
async function follow(site: Site, error: string, values: object): Promise<void> {
  const [, back, on] = /undo this stage: migrate (.*?)\. Then correct them, and run: migrate (\w+)/.exec(error)
  expect(await site.type(back)).toBeNull()
  expect(await withValues(site, values).type(on)).toBeNull()
  for (const run of site.runs) expect((await runState(run)).finished).not.toBeNull()
  expect(parse(site.state.cilium.release.values)).toMatchObject(values)
  expect(site.state.cilium.release.values).not.toContain('poison')
  expect(Object.values(site.state.cilium.agents).map(({ ready }) => ready)).toEqual([true, true])
  expect((await site.plan()).plan.steps).toEqual([])
  expect((await site.plan()).facts.kube.cronJobs.filter(({ ours }) => ours)).toEqual([])
}

test('a crash ends the wait, the advice leads on, and rollbacks still lead to flannel', async () => {
  const site = moved.fork()
  const error = await failed(site, 'crash')
  expect(error).toMatch(/on a1 can't start.*exit code 1.*invalid option/)
  expect(error).toMatch(/The stage unproved changes these Helm values: .*extraArgs/)
  expect(error).toContain("It has restarted Cilium's agent on a1, and not on s1")
  expect(error + site.runs[0].disk.journal.lines.join()).not.toContain('hunter2')
  await follow(site, error, { ...good, extraArgs: ['--harmless'] })
  expect([await site.type('rollback'), await site.type('rollback')]).toEqual([null, null])
  await settle(site.simulation)
  expect(differences(endStateOf(untouched.state), endStateOf(site.state))).toEqual([])
})

test('a missing Secret ends the wait, and a resume goes on once it exists', async () => {
  const site = moved.fork()
  expect(await failed(site, 'secret')).toContain('secret "keys" not found')
  delete site.state.cilium.badValues
  expect(await site.type('resume')).toBeNull()
})

test('the advice also ends the run if the corrected values need no further stage', async () => {
  const site = moved.fork()
  await follow(site, await failed(site, 'secret'), good)
})

test('in the first stage after the move, the advice keeps the move', async () => {
  const site = withValues(untouched.fork(), { ...good, podLabels: { a: 'poison' } })
  const error = await failed(site, 'crash', 'run')
  expect(error).toContain('undo this stage: migrate rollback --to move.')
  await follow(site, error, good)
})

test('in the first stage of a later run, the advice undoes only that run', async () => {
  const site = withValues(untouched.fork(), good)
  expect(await site.type('run')).toBeNull()
  const error = await failed(withValues(site, bad), 'crash', 'run')
  expect(error).toContain('undo this stage: migrate rollback.')
  await follow(site, error, { ...good, extraArgs: ['--harmless'] })
})

test('a new run is refused while a change of the failed stage is in force', async () => {
  const site = moved.fork()
  await failed(site, 'crash')
  expect((await withValues(site, good).exit('run')).code).toBe(3)
  expect((await runState(site.runs.at(-1))).finished).toBeNull()
})
