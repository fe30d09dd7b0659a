/** Values that keep Cilium's agent from starting: they reach one node, and the screen names the way on. */
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { leftOpenText } from '../../src/report/left-open.ts'
import { inventoryOf } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import type { BadValues } from './cluster/state.ts'
import { differences, endStateOf } from './end-state.ts'
import { settle } from './in-place.ts'
import { Site } from './owner/site.ts'
import { runState } from './play.ts'
import { sicken } from './sick/sicknesses.ts'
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

/** Of the one CronJob that runs before the move, and what the last screen says of it. */
const suspended = async ({ state, runs: [run] }: Site) => ({
  isSuspended: state.objects['CronJob shop/report'].spec.suspend,
  said: leftOpenText(run.of.plan, await runState(run), 200),
})

const agentsOf = (site: Site) => site.state.cilium.agents
const answering = (site: Site, answer: boolean, asked: string[] = []) => {
  const undoCanary = async (...texts: string[]) => asked.push(...texts) > 0 && answer
  site.mistake = { context: (context) => ({ ...context, operator: { ...context.operator, undoCanary } }) }
}

/** Only a1 gets the values, and it has a ready agent without them when the command has ended. */
async function failed(site: Site, how: BadValues['how'], line = 'resume'): Promise<string> {
  site.state.cilium.badValues = { word: 'poison', how }
  const { code, error } = await site.exit(line)
  expect(code, error).toBe(1)
  expect(error).toMatch(/^the values of the stage \w+ have failed on a1\n/)
  expect(error).toContain('Only a1 got these values. It has the former ones again, and the traffic works as before.')
  expect(Object.values(agentsOf(site)).map(({ ready }) => ready)).toEqual([true, true])
  expect(site.state.cilium.release.values).not.toMatch(/poison|OnDelete|held-for/)
  expect(await suspended(site)).toEqual({ isSuspended: false, said: '' })
  return error
}

/** Types the command of the advice for bad values, with these values. */
async function follow(site: Site, error: string, values: object): Promise<void> {
  const [, on] = /orrect (?:your values|them), and run: migrate (\w+)/.exec(error)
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
  expect(error + site.runs[0].disk.journal.lines.join()).not.toContain('hunter2')
  await follow(site, error, { ...good, extraArgs: ['--harmless'] })
  expect([await site.type('rollback'), await site.type('rollback --to flannel')]).toEqual([null, null])
  await settle(site.simulation)
  expect(differences(endStateOf(untouched.state), endStateOf(site.state))).toEqual([])
})

test('a missing Secret ends the wait until it exists. CronJobs are suspended only while the run works, or after a stop that was asked for', async () => {
  const site = moved.fork()
  expect(await failed(site, 'secret')).toContain('secret "keys" not found')
  delete site.state.cilium.badValues
  expect(await site.type('resume --until unproved-values')).toBeNull()
  expect(await suspended(site)).toEqual({
    isSuspended: true,
    said: 'Still suspended until the run is finished or rolled back: CronJob shop/report\n',
  })
  for (const line of ['resume', 'rollback --to settings', 'rollback']) {
    expect(await site.type(line)).toBeNull()
    expect(await suspended(site), line).toEqual({ isSuspended: false, said: '' })
  }
  expect(site.state.objects['CronJob shop/asleep'].spec.suspend).toBe(true)
})

test('the advice also ends the run if the corrected values need no further stage', async () => {
  const site = moved.fork()
  await follow(site, await failed(site, 'secret'), good)
})

test('in the first stage after the move, the move stays', async () => {
  const site = withValues(untouched.fork(), { ...good, podLabels: { a: 'poison' } })
  const error = await failed(site, 'crash', 'run')
  expect((await runState(site.runs[0])).checkpoints.at(-1)).toBe('move')
  await follow(site, error, good)
})

test('in the first stage of a later run, only that run is undone', async () => {
  const site = withValues(untouched.fork(), good)
  expect(await site.type('run')).toBeNull()
  const error = await failed(withValues(site, bad), 'crash', 'run')
  expect(await Promise.all(site.runs.map(async (run) => (await runState(run)).finished))).toEqual([
    'rolled-back',
    'done',
  ])
  // As in: migrate run --yes || migrate rollback --yes
  const written = site.simulation.trace.length
  expect(await site.type('rollback')).toBeNull()
  expect(site.simulation.trace).toHaveLength(written)
  expect(site.nothingToUndo).toMatchObject({
    reason: expect.stringContaining('is rolled back already'),
    further: [{ command: 'migrate rollback --to flannel' }],
  })
  await follow(site, error, { ...good, extraArgs: ['--harmless'] })
})

test('a guided run asks first. After a no, the stage stays in force, and the screen says how to undo it', async () => {
  const [site, asked] = [moved.fork(), []]
  answering(site, false, asked)
  site.state.cilium.badValues = { word: 'poison', how: 'crash' }
  const error = await site.type('resume')
  expect(asked).toEqual([expect.stringMatching(/can't start.*\n.*extraArgs/), 'Give a1 its former values back?'])
  expect(site.state.nowMs - agentsOf(site).a1.stuck.sinceMs).toBeLessThan(60_000)
  expect(error).toContain("It has restarted Cilium's agent on a1, and not on s1. Nothing was rolled back.")
  expect(await suspended(site)).toEqual({ isSuspended: false, said: '' })
  expect((await withValues(site.fork(), good).exit('run')).code).toBe(3)
  expect(await site.type(/undo this stage: migrate (.*?)\. Then/.exec(error)[1])).toBeNull()
  await follow(site, error, good)
})

test('a yes undoes nothing if somebody has broken the lock while the question waited', async () => {
  const site = moved.fork()
  async function undoCanary() {
    for (const { files } of Object.values(site.state.nodes))
      for (const path of Object.keys(files)) if (path.endsWith('/lock/owner')) delete files[path]
    return true
  }
  site.mistake = { context: (context) => ({ ...context, operator: { ...context.operator, undoCanary } }) }
  site.state.cilium.badValues = { word: 'poison', how: 'crash' }
  expect(await site.type('resume')).toContain('somebody has removed the lock')
  expect(site.state.cilium.release.values).toContain('poison')
})

test('a change that needs all agents at once is tried on one node too', async () => {
  const values = { ...bad, tunnelProtocol: 'geneve' }
  const site = withValues(untouched.fork(), values)
  expect(await site.type('run --until unproved-operator')).toBeNull()
  expect(site.runs[0].of.plan.steps.find(({ stepId }) => stepId === 'unproved-agents-1').targets).toHaveLength(2)
  const { serial } = agentsOf(site).s1
  await failed(site, 'secret')
  expect(agentsOf(site).s1.serial).toBe(serial)
})

test('the run undoes nothing by itself while K3s is down on another node', async () => {
  const site = moved.fork()
  expect(await site.type('resume --until unproved-operator')).toBeNull()
  site.state.cilium.badValues = { word: 'poison', how: 'crash' }
  const emit = ({ kind }) => kind === 'task-failed' && sicken(site.state, 'k3s-stopped:s1')
  site.mistake = { context: (context) => ({ ...context, emit }) }
  expect(await site.type('resume')).toContain('Nothing was rolled back')
  expect((await runState(site.runs[0])).direction).toBe('forward')
})

test('helm restores the strategy once, unless the run stops between two stages', async () => {
  const restoring = async (site: Site) =>
    [...(await runState(site.runs[0])).steps.values()].flatMap(({ stepId, status }) =>
      stepId.endsWith('-strategy') && status === 'done' ? stepId : [],
    )
  const [straight, stopping] = [moved.fork(), moved.fork()]
  expect(await straight.type('resume')).toBeNull()
  expect(await restoring(straight)).toEqual(['unproved-strategy'])
  expect(await straight.type('rollback --to settings')).toBeNull()
  expect(await stopping.type('resume --until settings')).toBeNull()
  for (const site of [straight, stopping]) {
    expect(site.state.cilium.release.values).not.toMatch(/OnDelete|held-for/)
    expect(await site.type('resume')).toBeNull()
  }
})
