/** Orders and records against the real tables, with no worker: what races in a fleet happens here in a chosen order. */
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { type Database, openDatabase } from '../../src/fleet/database.ts'
import { begin, claimPlans, decide, record } from '../../src/fleet/ledger.ts'
import { pause } from '../../src/fleet/orders.ts'
import { type Postgres, startPostgres } from './support/postgres.ts'

const settings = { largestWave: 16, verifyForMs: 0, trialMs: 0, failuresPercent: 100, underWay: 'rollback' }
const plan = { id: 'first', group: 'g', changesDigest: 'same' }
const run = { id: 'r', hasChanges: true }
let postgres: Postgres
let database: Database

beforeAll(async () => {
  postgres = await startPostgres()
  database = await openDatabase({ name: 'shops', databaseUrl: postgres.url, settings })
})
afterAll(async () => {
  await database[Symbol.asyncDispose]()
  await postgres[Symbol.asyncDispose]()
})
beforeEach(async () => {
  await database.client.query(`truncate fleet.clusters, fleet.decisions;
    insert into fleet.clusters (name, position, inventory, labels, worker) values ('a', 1, 'a', '{}', 'w'), ('b', 2, 'b', '{}', 'w')`)
  await database.setMembers(['a', 'b'], { state: 'approved', plan, approval: { by: 'me' } })
  await database.setControl({ state: 'running', reason: null, wave: 1, failures: 0 })
})

const member = async (name: string) => (await database.members('name = $1', name))[0]
const recorded = (id: string, action, outcome) =>
  database.change((tables, control) => record(tables, control, id, action, outcome))
const claimed = async () => (await database.change((tables, control) => claimPlans(tables, control, ['a'])))[0].id
const decided = () => database.change((tables, control) => decide(tables, control, control.turn))

test('a node that is lost in a rollback stops the fleet, and a pause says which rollbacks it takes back', async () => {
  await database.setMembers(['a'], { state: 'rolling-back', wave: 1, run, job: 'j', action: 'rollback' })
  await database.setMembers(['b'], { state: 'trial', wave: 1, run })
  await recorded('j', 'rollback', { state: 'held', cause: 'lost-node' })
  expect(await pause(database)).toEqual(['b'])
  expect(await database.control()).toMatchObject({ state: 'stopped', reason: 'a has a node that no longer answers' })
  expect(await database.rows('select what, plans from fleet.decisions order by id desc limit 1')).toEqual([
    { what: 'paused, and cancelled the rollbacks that had not begun', plans: { b: 'first' } },
  ])
})

test('a rollback that is ordered while its cluster is planned follows the plan', async () => {
  await database.setControl({ state: 'paused' })
  await database.setMembers(['a'], { state: 'held', run })
  const id = await claimed()
  await database.setMembers(['a'], { wantsRollback: true })
  expect(await decided()).toEqual({ jobs: [{ id, worker: 'w' }] })
  await recorded(id, 'plan', {})
  expect(await decided()).toEqual({ jobs: [{ id: expect.stringMatching(/^rollback-a-/), worker: 'w' }] })
})

test.each([
  ['the same changes', 'same', null, 'approved'],
  ['other changes', 'other', null, 'planned'],
  ['a run that was rolled back', 'same', { ...run, hasChanges: false }, 'planned'],
])('the approval of a cluster that was offline, with %s', async (_what, changesDigest, before, state) => {
  await database.setMembers(['a'], { run: before })
  await recorded(await claimed(), 'plan', { state: 'held', cause: 'unreachable' })
  const again = { ...plan, id: 'second', changesDigest }
  await recorded(await claimed(), 'plan', { state: 'planned', cause: null, plan: again, run: null })
  expect(await member('a')).toMatchObject({ state, approval: state === 'approved' ? { by: 'me' } : null })
})

test('jobs begin side by side, but none overtakes a pause that waits for them', async () => {
  for (const name of ['a', 'b']) await database.setMembers([name], { job: name, action: 'move' })
  const waiting = async () => (await database.rows('select from pg_locks where not granted')).length
  const [hasBegun, mayEnd] = [Promise.withResolvers(), Promise.withResolvers()]
  const slow = database.change(async (tables, control) => {
    hasBegun.resolve(await begin(tables, control, 'a'))
    await mayEnd.promise
  }, 'cluster')
  expect(await hasBegun.promise).toMatchObject({ action: 'move' })
  expect(await database.change(async (_, { state }) => state, 'cluster')).toBe('running')

  const paused = pause(database)
  await expect.poll(waiting).toBe(1)
  const late = database.change((tables, control) => begin(tables, control, 'b'), 'cluster')
  await expect.poll(waiting).toBe(2)
  mayEnd.resolve(null)
  await Promise.all([slow, paused])
  expect(await late).toBeNull()
  expect((await database.members('true')).map(({ state }) => state)).toEqual(['moving', 'approved'])
})
