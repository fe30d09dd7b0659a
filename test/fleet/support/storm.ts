/** A fleet on three workers, and everything goes wrong. */
import { expect } from 'vitest'
import { readProgress } from '../../../src/fleet/progress.ts'
import { changesOf, expectNoSecret, expectTruth, planAndApprove } from './checks.ts'
import { type Shop, type Started, shopName, simulatedFleet, until } from './fleet.ts'
import { drift, happen } from './history.ts'

/** 5 % lose a node, 5 % their connection, 3 % drift. The first ones of each kind are among the first 20. */
const fateOf = (index: number) =>
  index % 20 === 17
    ? 'lose-node'
    : index % 20 === 9
      ? 'lose-line'
      : index % 100 < 60 && index % 20 === 12
        ? 'drift'
        : null

export async function storm(count: number, largest: number): Promise<string> {
  const shops = Array.from({ length: count }, (_, index): Shop => {
    const fate = fateOf(index)
    const fault = fate === null || fate === 'drift' ? {} : { fault: fate, lineMs: 1500 }
    return { name: shopName(index), changeMs: 50, hasAgent: index % 8 === 1, ...fault }
  })
  const named = (fate: string | null) => shops.filter((_, index) => fateOf(index) === fate).map(({ name }) => name)
  const settings = { waves: { largest, trial: '1ms', verifyFor: '1ms' }, reconnectFor: '4s', sharedFolders: true }
  await using fleet = await simulatedFleet(shops, settings)
  const workers = new Map<string, Started>()
  const startWorker = async (name: string) => workers.set(name, await fleet.worker(name))
  await Promise.all(['w1', 'w2', 'w3'].map(startWorker))
  // In three different waves.
  const struck = [0.1, 0.3, 0.55].map((share) => shopName(Math.round(count * share)))
  const [restarts = '', dies = '', losesDatabase = ''] = struck
  for (const name of struck) happen(fleet.inventoryOf(name), { hangs: true })
  await planAndApprove(fleet)
  for (const name of named('drift')) drift(fleet.inventoryOf(name))
  expect(await fleet.fleet('run', '--no-wait')).toMatchObject({ code: 0 })

  /** The person: goes on after each stop. */
  let stops = 0
  async function attend() {
    const status = await readProgress(fleet.database)
    if (status.state === 'stopped') {
      expect((await fleet.status()).reason).toMatch(/^shop-\d+ has a node that no longer answers$/)
      stops++
      expect(await fleet.fleet('resume', '--no-wait')).toMatchObject({ code: 0 })
    }
    return status
  }
  /** The cluster's first change hangs until `strike` has happened to the worker that sent it. */
  async function inChange(name: string, strike: (worker: string) => Promise<unknown>): Promise<void> {
    await until(
      `${name} is being changed`,
      async () => (await attend()) && changesOf(fleet, name).length > 0,
      3_000_000,
    )
    const pid = changesOf(fleet, name)[0]?.pid
    await strike([...workers].find(([, { child }]) => child.pid === pid)?.[0] ?? '')
    happen(fleet.inventoryOf(name), { hangs: false })
  }
  await inChange(restarts, async (name) => {
    workers.get(name)?.child.kill('SIGKILL')
    await startWorker(name)
  })
  await inChange(dies, async (name) => {
    workers.get(name)?.child.kill('SIGKILL')
    workers.delete(name)
    expect(await fleet.fleet('takeover', name, '--to', [...workers.keys()][0] ?? '')).toMatchObject({ code: 0 })
  })
  await inChange(losesDatabase, async () => {
    await fleet.postgres.stop()
    await until('a worker misses it', () =>
      [...workers.values()].some(({ stdout }) => stdout.includes('waiting for the database')),
    )
    await fleet.postgres.start()
  })
  await until('the fleet has ended', async () => (await attend()).state === 'idle', 3_000_000)
  const [undone = '', ...moved] = [...named(null), ...named('lose-line')].sort()
  expect(await fleet.fleet('rollback', undone, '--yes')).toMatchObject({ code: 0 })

  const { clusters, counts, decisions, wave } = await expectTruth(fleet)
  const ends = Object.groupBy(clusters, ({ state, cause }) => cause ?? state)
  expect(Object.fromEntries(Object.entries(ends).map(([end, own = []]) => [end, own.map(({ name }) => name)]))).toEqual(
    {
      moved,
      'rolled-back': [undone],
      'lost-node': named('lose-node'),
      drift: named('drift'),
    },
  )
  for (const name of [restarts, dies])
    expect(new Set(changesOf(fleet, name).map(({ pid }) => pid)).size).toBeGreaterThan(1)
  expect(stops).toBeGreaterThan(0)
  expect(decisions.filter(({ by }) => by === 'the fleet')).toHaveLength(stops)
  expect(clusters.filter(({ approval }) => approval === null)).toEqual([])
  await expectNoSecret(fleet, undone)
  return `${count} clusters, ${wave} waves, ${stops} stops: ${JSON.stringify(counts)}`
}
