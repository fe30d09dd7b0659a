import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openCluster } from '../../src/index.ts'
import { checkOut } from '../support/earlier-release.ts'
import { changesOf, expectOneAtATime, expectTruth, planAndApprove } from './support/checks.ts'
import { type Shop, type SimulatedFleet, shopName, simulatedFleet, until } from './support/fleet.ts'
import { drift, happen, marksOf } from './support/history.ts'

const shops = (count: number, own: Record<number, Partial<Shop>> = {}): Shop[] =>
  Array.from({ length: count }, (_, index) => ({ name: shopName(index), changeMs: 10, ...own[index] }))
const atOnce = { waves: { verifyFor: '0s' }, reconnectFor: '2s' }
const first = shopName(0)
const hanging = { 0: { hangs: true } }
const answer = (fleet: SimulatedFleet) => happen(fleet.inventoryOf(first), { hangs: false })
const statesOf = async (fleet: SimulatedFleet) =>
  (await fleet.status()).clusters.map(({ state, cause }) => (cause === null ? state : `${state} ${cause}`))
const begun = (fleet: SimulatedFleet) => until('the first change', () => changesOf(fleet, first).length > 0)
const atRest = (fleet: SimulatedFleet) =>
  until('no job is left', async () => {
    const { state, workers } = await fleet.status()
    return state !== 'running' && workers.every(({ jobs }) => jobs === 0)
  })

test('waves double, stay in the trial together, and wait for the wave before', async () => {
  await using fleet = await simulatedFleet(shops(11, hanging), { waves: { largest: 4, trial: '2s', verifyFor: '2s' } })
  await fleet.worker('w1')
  await planAndApprove(fleet)
  await fleet.fleet('run', '--no-wait')
  await begun(fleet)
  // A second rollout finds the jobs of the first.
  await fleet.fleet('resume', '--no-wait')
  answer(fleet)
  await atRest(fleet)
  const { clusters } = await expectTruth(fleet)
  expect(clusters.map(({ wave }) => wave)).toEqual([1, 2, 2, 3, 3, 3, 3, 4, 4, 4, 4])
  const times = (wave: number, step: string) =>
    clusters
      .filter((one) => one.wave === wave)
      .flatMap(({ name }) => changesOf(fleet, name).filter(({ command }) => command.endsWith(step)))
      .map(({ atMs }) => atMs)
  for (const wave of [1, 2, 3]) {
    expect(Math.min(...times(wave, 'commit')) - Math.max(...times(wave, 'switch'))).toBeGreaterThan(2000)
    expect(Math.min(...times(wave + 1, 'prepare')) - Math.max(...times(wave, 'commit'))).toBeGreaterThan(2000)
  }
})

test('a share of failures stops the fleet, and its wave is rolled back', async () => {
  const settings = { waves: { trial: '1ms', verifyFor: '0s' }, stop: { failures: '50%', underWay: 'rollback' } }
  await using fleet = await simulatedFleet(shops(5, { 2: { fault: 'fail' } }), settings)
  await fleet.worker('w1')
  await planAndApprove(fleet)
  const { code, stdout } = await fleet.fleet('run')
  expect([code, stdout.split('\n')[0]]).toEqual([
    1,
    'Fleet shops: stopped: 1 of 2 in wave 2 failed, and the limit is 50%',
  ])
  await expectTruth(fleet)
  const states = await statesOf(fleet)
  // The other one may have been stopped before its first change.
  expect(states).toEqual([
    'moved',
    expect.stringMatching(/^(rolled-back|approved)$/),
    'rolled-back failed',
    'approved',
    'approved',
  ])
  expect(await fleet.fleet('run')).toMatchObject({ code: 3, stderr: expect.stringContaining('migrate fleet resume') })
  expect(await fleet.fleet('resume')).toMatchObject({ code: 0 })
  await planAndApprove(fleet)
  expect(await fleet.fleet('run')).toMatchObject({ code: 0 })
  expect((await expectTruth(fleet)).counts).toEqual({ moved: 5 })
})

test('a node that is lost while its wave is verified stops the fleet', async () => {
  await using fleet = await simulatedFleet(shops(2), { ...atOnce, waves: { verifyFor: '9s' } })
  await fleet.worker('w1')
  await planAndApprove(fleet)
  const run = fleet.fleet('run')
  await until('the canary has moved', async () => (await statesOf(fleet))[0] === 'moved')
  happen(fleet.inventoryOf(first), { off: ['s1'] })
  expect(await run).toMatchObject({ code: 1 })
  expect(await statesOf(fleet)).toEqual(['held lost-node', 'approved'])
  happen(fleet.inventoryOf(first), { off: [] })
  fleet.configure(atOnce)
  expect(await fleet.fleet('resume', first)).toMatchObject({ code: 0 })
  expect((await expectTruth(fleet)).counts).toEqual({ moved: 2 })
})

test('pause ends at a checkpoint; a closed window and a drift hold a cluster back', async () => {
  const hour = (later: number) => `${String((new Date().getUTCHours() + later) % 24).padStart(2, '0')}:00`
  const entry = { timeZone: 'UTC', windows: [`${hour(3)}-${hour(4)}`], labels: { shift: 'late' } }
  const all = shops(3, { ...hanging, 1: { entry } })
  await using fleet = await simulatedFleet(all, atOnce)
  await fleet.worker('w1')
  await planAndApprove(fleet)
  drift(fleet.inventoryOf(shopName(2)))
  const run = fleet.fleet('run')
  await begun(fleet)
  expect(await fleet.fleet('pause')).toMatchObject({ code: 0 })
  for (const _beat of [1, 2]) {
    const seen = async () => (await fleet.status()).workers[0]?.seenAt
    const before = await seen()
    await until('a heartbeat', async () => (await seen()) !== before)
  }
  answer(fleet)
  expect(await run).toMatchObject({ code: 4 })
  expect(await statesOf(fleet)).toEqual(['stopped', 'approved', 'approved'])
  await expectTruth(fleet)
  const following = fleet.start('fleet', 'resume')
  await until('the third is held', async () => (await statesOf(fleet)).join() === 'moved,approved,held drift')
  await until('it names its wait', () => following.stderr.includes('Waiting for a maintenance window that opens'))
  expect((await fleet.fleet('status', '--label', 'shift=late')).stdout).toContain('waits for its maintenance window')
  // Planned again, the third needs a new approval. The second keeps its own.
  await fleet.fleet('plan')
  expect(await statesOf(fleet)).toEqual(['moved', 'approved', 'planned'])
  Object.assign(entry, { windows: ['00:00-24:00'] })
  fleet.configure({})
  expect(await fleet.fleet('resume')).toMatchObject({ code: 0 })
  expect(await fleet.fleet('rollback', '--label', 'shift=late', '--yes')).toMatchObject({ code: 0 })
  expect(await statesOf(fleet)).toEqual(['moved', 'rolled-back', 'planned'])
  await expectTruth(fleet)
})

test("who follows sees the canary's step, and until when its wave is verified", async () => {
  await using fleet = await simulatedFleet(shops(2, hanging), { waves: { trial: '2h', verifyFor: '0s' } })
  await fleet.worker('w1')
  await planAndApprove(fleet)
  const run = fleet.start('fleet', 'run')
  await until('it names the step', () => run.stderr.includes(`wave 1: 1 moving. ${first} is at `))
  answer(fleet)
  const waiting = /wave 1: 1 in the trial\. Verifying until (.*) UTC/
  await until('it names its wait', () => waiting.test(run.stderr))
  const shown = waiting.exec(run.stderr)?.[1]
  expect((Date.parse(`${shown}Z`) - Date.now()) / 3_600_000).toBeCloseTo(2, 1)
  expect((await fleet.status()).clusters[0]?.doing).toBe(`verifying until ${shown} UTC`)
})

test('on a fleet that has ended, resume begins with a canary too', async () => {
  await using fleet = await simulatedFleet(shops(6), atOnce)
  await fleet.worker('w1')
  await fleet.fleet('plan', ...[0, 1, 2].map(shopName))
  await fleet.fleet('approve', (await fleet.status()).groups[0]?.id ?? '', '--yes')
  expect(await fleet.fleet('run')).toMatchObject({ code: 0 })
  await planAndApprove(fleet)
  expect(await fleet.fleet('resume')).toMatchObject({ code: 0 })
  expect((await fleet.status()).clusters.map(({ wave }) => wave)).toEqual([1, 2, 2, 3, 4, 4])
})

test('a run goes on to its end while the database is gone', async () => {
  await using fleet = await simulatedFleet(shops(2, hanging), atOnce)
  await fleet.worker('w1')
  await planAndApprove(fleet)
  const run = fleet.start('fleet', 'run')
  await until('the command follows', () => run.stderr.includes('Ctrl-C'))
  await begun(fleet)
  await fleet.postgres.stop()
  const finished = async () => (await openCluster(fleet.inventoryOf(first)).status()).runs[0]?.finished
  expect(await finished()).toBe(null)
  answer(fleet)
  await until('the journal has ended', async () => (await finished()) === 'done')
  expect(await fleet.fleet('status')).toMatchObject({ code: 1, stderr: expect.stringContaining("can't be used") })
  await fleet.postgres.start()
  expect(await run.ended).toBe(0)
  expect((await expectTruth(fleet)).counts).toEqual({ moved: 2 })
})

test.each([
  ['was given to a worker that never got it', 'PENDING'],
  ['has ended in an error', 'ERROR'],
])('the fleet goes on when its rollout %s', async (_what, status) => {
  await using fleet = await simulatedFleet(shops(1), atOnce)
  const { child } = await fleet.worker('w1')
  await planAndApprove(fleet)
  child.kill('SIGSTOP')
  await fleet.fleet('run', '--no-wait')
  const taken = `update dbos.workflow_status set status = $1, executor_id = 'w1' where status = 'ENQUEUED'`
  expect(await fleet.database.rows(`${taken} returning name`, status)).toEqual([{ name: 'rollout' }])
  child.kill('SIGCONT')
  await atRest(fleet)
  expect(await statesOf(fleet)).toEqual(['moved'])
})

test('a worker that is asked to end lets its cluster rest, and goes on at its next start', async () => {
  await using fleet = await simulatedFleet(shops(1, hanging), atOnce)
  const worker = await fleet.worker('w1')
  await planAndApprove(fleet)
  const run = fleet.fleet('run')
  await begun(fleet)
  worker.child.kill('SIGTERM')
  await until('it has the signal', () => worker.stdout.includes('this worker exits when'))
  answer(fleet)
  expect(await worker.ended).toBe(0)
  expect(marksOf(fleet.inventoryOf(first))).toEqual(['s1 prepare'])
  await fleet.worker('w1')
  expect(await run).toMatchObject({ code: 0 })
  expect((await expectTruth(fleet)).counts).toEqual({ moved: 1 })
})

/** w1 freezes in the middle of a change, with the cluster's lock. */
async function frozenInChange(fleet: SimulatedFleet) {
  const w1 = await fleet.worker('w1')
  await planAndApprove(fleet)
  const run = fleet.fleet('run')
  await begun(fleet)
  w1.child.kill('SIGSTOP')
  answer(fleet)
  const w2 = await fleet.worker('w2')
  expect(await fleet.fleet('takeover', 'w1', '--to', 'w2')).toMatchObject({ code: 0 })
  expect(await run).toMatchObject({ code: 3 })
  expect(await statesOf(fleet)).toEqual(['held locked'])
  expect(changesOf(fleet, first).map(({ pid }) => pid)).toEqual([w1.child.pid])
  return { w1, w2 }
}

test('the lock keeps two workers apart when the first only seemed dead', async () => {
  await using fleet = await simulatedFleet(shops(1, hanging), atOnce)
  const { w1, w2 } = await frozenInChange(fleet)
  w1.child.kill('SIGCONT')
  expect(await w1.ended).toBe(3)
  expect(w1.stderr).toContain('w2 has taken over from this worker')
  expect(await fleet.fleet('resume', first)).toMatchObject({ code: 0 })
  expect(changesOf(fleet, first).at(-1)?.pid).toBe(w2.child.pid)
  expect((await expectTruth(fleet)).counts).toEqual({ moved: 1 })
  expect(await fleet.fleet('worker', '--name', 'w1')).toMatchObject({ code: 2 })
})

test('--break-locks goes on where a worker can not be seen to have ended', async () => {
  await using fleet = await simulatedFleet(shops(1, hanging), atOnce)
  await frozenInChange(fleet)
  await fleet.fleet('takeover', 'w1', '--to', 'w2', '--break-locks')
  expect(await fleet.fleet('resume', '--all')).toMatchObject({ code: 0 })
  expect((await expectTruth(fleet)).counts).toEqual({ moved: 1 })
})

test('without shared folders a cluster stays with its worker, and an heir needs its folder', async () => {
  await using fleet = await simulatedFleet(shops(4), { waves: { verifyFor: '0s' } })
  const start = (name: string) => fleet.worker(name, '--state-dir', name)
  const workers = { w1: await start('w1'), w2: await start('w2') }
  await planAndApprove(fleet)
  const planned = (await fleet.status()).clusters
  expect(planned.map(({ worker }) => worker).sort()).toEqual(['w1', 'w1', 'w2', 'w2'])
  expect(await fleet.fleet('run')).toMatchObject({ code: 0 })
  for (const { name, worker } of planned)
    expect(new Set(changesOf(fleet, name).map(({ pid }) => pid))).toEqual(new Set([workers[worker].child.pid]))

  const name = planned.find(({ worker }) => worker === 'w2')?.name ?? ''
  workers.w2.child.kill('SIGKILL')
  await fleet.fleet('rollback', name, '--yes', '--no-wait')
  await fleet.fleet('takeover', 'w2', '--to', 'w1')
  await atRest(fleet)
  expect(await statesOf(fleet)).toContain('held no-folder')
  cpSync(join(fleet.folder, 'w2', name), join(fleet.folder, 'w1', name), { recursive: true })
  expect(await fleet.fleet('rollback', name, '--yes')).toMatchObject({ code: 0 })
  expect(marksOf(fleet.inventoryOf(name))).toEqual([])
  expectOneAtATime(fleet, name)
})

test('a wave that 0.5.0 began is ended by a worker of this release, and can be rolled back', async () => {
  await using fleet = await simulatedFleet(shops(5, { 1: { hangs: true } }), atOnce)
  fleet.useRelease(await checkOut('0ecbdafc'))
  const old = await fleet.worker('w1')
  await planAndApprove(fleet)
  await fleet.fleet('run', '--no-wait')
  await until('a change in wave 2', () => changesOf(fleet, shopName(1)).length > 0)
  old.child.kill('SIGKILL')
  await old.ended
  happen(fleet.inventoryOf(shopName(1)), { hangs: false })

  fleet.useRelease()
  await fleet.worker('w1')
  await atRest(fleet)
  expect((await expectTruth(fleet)).counts).toEqual({ moved: 5 })
  // A rollout that can't be recovered would be replaced by another, and nothing else would show it.
  expect(await fleet.database.rows(`select error from dbos.workflow_status where status = 'ERROR'`)).toEqual([])
  expect(await fleet.fleet('rollback', '--all', '--yes')).toMatchObject({ code: 0 })
  expect((await expectTruth(fleet)).counts).toEqual({ 'rolled-back': 5 })
})
