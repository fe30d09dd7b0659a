/** A Job that ends while K3s is down on its node counts as failed. So no run takes K3s down under a Job. */
import { expect, test } from 'vitest'
import { leftOpenText } from '../../src/report/left-open.ts'
import { inventoryOf } from './base.ts'
import { inPlace, scenarios } from './campaign.ts'
import { makeCluster, namespaced } from './cluster/make.ts'
import { kubeletLives } from './cluster/state.ts'
import { killAt } from './in-place.ts'
import { Site } from './owner/site.ts'
import { runState } from './play.ts'
import { Simulation } from './simulation.ts'

const hourMs = 3_600_000

function siteOf(scenario): Site {
  const shape = { ...scenario, servers: 1, agents: 1 }
  return new Site(new Simulation(makeCluster(shape, 1)), inventoryOf(shape))
}

const trial = siteOf(inPlace)
trial.state.objects['CronJob shop/punctual'] = namespaced('batch/v1', 'CronJob', 'shop', 'punctual', {
  schedule: '0 3 * * *',
  startingDeadlineSeconds: 60,
  suspend: false,
})
expect(await trial.type('run --until trial')).toBeNull()

const suspended = ({ state }: Site): string[] =>
  Object.values(state.objects).flatMap(({ kind, metadata, spec }) =>
    kind === 'CronJob' && spec.suspend ? metadata.name : [],
  )

/** @returns its key */
function startJob({ state }: Site, job: string, nodeName: string, sinceMs = 0): string {
  const name = `${job}-x7k2q`
  const key = `Pod shop/${name}`
  state.objects[key] = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: 'shop', name, uid: name, ownerReferences: [{ kind: 'Job', name: job }] },
    spec: { nodeName, hostNetwork: true, restartPolicy: 'OnFailure', containers: [] },
    status: { phase: 'Running', startTime: new Date(state.nowMs - sinceMs).toISOString() },
  }
  return key
}

/**
 * From now on, Jobs end after 90 s.
 * @param start called at every instant of a command
 * @returns the pods that have run on a node without K3s, and the nodes that were seen without it
 */
function watchJobs({ state, simulation }: Site, start: (point?: string) => void = () => {}) {
  const seen = { endangered: new Set<string>(), restarted: new Set<string>() }
  simulation.onInstant = (_process, point) => {
    const down = Object.values(state.nodes).flatMap((node) => (kubeletLives(node) ? [] : node.name))
    for (const node of down) seen.restarted.add(node)
    for (const [key, { kind, spec, status }] of Object.entries(state.objects)) {
      if (kind !== 'Pod' || !key.endsWith('-x7k2q')) continue
      if (down.includes(spec.nodeName)) seen.endangered.add(key)
      if (state.nowMs - Date.parse(status.startTime) > 90_000) delete state.objects[key]
    }
    start(point)
  }
  return seen
}

const unharmed = { endangered: new Set(), restarted: new Set(['s1', 'a1']) }

test('the commit restarts K3s between Jobs, also if those of a CronJob overlap', async () => {
  const site = trial.fork()
  let [lastMinute, count] = [0, 0]
  const seen = watchJobs(site, () => {
    const minute = Math.floor(site.state.nowMs / 60_000)
    if (minute === lastMinute || suspended(site).includes('report')) return
    lastMinute = minute
    for (const node of ['s1', 'a1']) startJob(site, `report-${29_000_000 + count++}`, node)
  })
  expect(await site.type('resume')).toBeNull()
  expect(seen).toEqual(unharmed)
  expect(suspended(site)).toEqual(['asleep'])
})

test('a Job that starts when its wave has begun is waited for too', async () => {
  const site = trial.fork()
  const started: string[] = []
  const seen = watchJobs(site, (point) => {
    if (point === 'task.beforeApply:commit-agents') started.push(startJob(site, 'import', 'a1'))
  })
  expect(await site.type('resume')).toBeNull()
  expect([started.length, seen]).toEqual([1, unharmed])
})

test('the move that stops K3s on all nodes waits for a Job that would survive the restart of the pods', async () => {
  const site = siteOf(scenarios[0])
  expect(await site.type('run --until cni-seed')).toBeNull()
  startJob(site, 'import', 'a1')
  const seen = watchJobs(site)
  expect(await site.type('resume --until stop-servers')).toBeNull()
  expect(seen).toEqual(unharmed)
})

test('a Job that has run for an hour stops the run before the commit, until its name is accepted', async () => {
  const site = trial.fork()
  startJob(site, 'import', 'a1', hourMs)
  expect(await site.exit('resume')).toEqual({ code: 3, error: expect.stringContaining('"job-repeated:shop/import"') })
  expect([site.state.nodes.s1.handover.committed, suspended(site)]).toEqual([false, ['asleep']])
  const [run] = site.runs
  run.of = { ...run.of, inventory: { ...run.of.inventory, accept: ['job-repeated:shop/import'] } }
  expect(await site.type('resume')).toBeNull()
})

test('a new Job that does not end stops the commit, and the CronJobs run until the resume', async () => {
  const site = trial.fork()
  const job = startJob(site, 'import', 'a1')
  const { code, error } = await site.exit('resume')
  expect(error).toMatch(/waited 5 min for the Jobs on a1, and has not restarted K3s there.*shop\/import-x7k2q on a1/s)
  expect([code, suspended(site)]).toEqual([3, ['asleep']])
  delete site.state.objects[job]
  expect(await site.type('resume --until commit-agents')).toBeNull()
  expect(suspended(site)).toEqual(['report', 'asleep'])
  expect(await site.type('resume')).toBeNull()
  expect(suspended(site)).toEqual(['asleep'])
})

const killed = trial.fork()
killAt(killed.simulation, 'task.afterApply:commit-servers')
expect(await killed.type('resume')).toBe('killed')
await killed.simulation.idle(120_000)

test('a killed commit says what it has suspended, which is no CronJob with a deadline', async () => {
  const [run] = killed.runs
  expect(suspended(killed)).toEqual(['report', 'asleep'])
  expect(leftOpenText(run.of.plan, await runState(run), 200)).toContain('rolled back: CronJob shop/report\n')
})

test.each([
  ['resume', 'this'],
  ['resume', 'another'],
  ['rollback', 'this'],
  ['rollback', 'another'],
  ['rollback --to trial', 'this'],
  ['rollback --to before-switch', 'this'],
])('after a kill, %s from %s machine gives the CronJobs their former state', async (line, machine) => {
  const site = killed.fork()
  if (machine === 'another') site.runs = []
  // They never end, and a rollback does not wait for them.
  if (line !== 'resume') for (const node of ['s1', 'a1']) startJob(site, `import-${node}`, node)
  expect(await site.type(line)).toBeNull()
  expect(suspended(site)).toEqual(['asleep'])
  expect(site.state.objects['CronJob shop/report'].metadata.annotations ?? {}).toEqual({})
})

test('so does another machine that takes over a rollback which has undone the commit', async () => {
  const site = killed.fork()
  killAt(site.simulation, 'task.afterUndo:switch')
  expect([await site.type('rollback'), suspended(site)]).toEqual(['killed', ['report', 'asleep']])
  await site.simulation.idle(120_000)
  site.runs = []
  expect(await site.type('rollback')).toBeNull()
  expect(suspended(site)).toEqual(['asleep'])
})
