/** What a person tells the fleet. Each order is one transaction, and is kept with who gave it. */
import { hostname } from 'node:os'
import { DBOSClient } from '@dbos-inc/dbos-sdk'
import type { PoolClient } from 'pg'
import { userName } from '../base/user.ts'
import { exitCodes, MigrateError } from '../index.ts'
import { application, type Database, rolloutQueue, type Tables } from './database.ts'
import type { Listed } from './file.ts'
import { type Control, isUp, type Member, refusal, type Settings } from './model.ts'

/** Clusters that have one of the names, all the labels, and the wave. What is left out does not narrow them. */
export interface Choice {
  names: readonly string[]
  labels: Readonly<Record<string, string>>
  wave?: number | undefined
}

/** fleet.yaml, with its inventories read. */
export interface Listing {
  clusters: readonly Listed[]
  settings: Settings
}

const person = (): string => `${process.env.SUDO_USER ?? userName()}@${hostname()}`
const namesOf = (members: readonly Member[]): string[] => members.map(({ name }) => name)

/** @throws MigrateError for a name that the fleet does not have */
export async function chosen(tables: Tables, { names, labels, wave }: Choice): Promise<Member[]> {
  const known = new Set(namesOf(await tables.members('name = any($1)', names)))
  const unknown = names.find((name) => !known.has(name))
  if (unknown !== undefined)
    throw refusal(`the fleet has no cluster ${unknown}`, 'To see all clusters: migrate fleet status --all')
  const where = '(cardinality($1::text[]) = 0 or name = any($1)) and labels @> $2 and ($3::int is null or wave = $3)'
  return await tables.members(where, names, labels, wave ?? null)
}

/** A cluster that has left the file is forgotten, unless the fleet has run something on it. */
async function enter(tables: Tables, { clusters }: Listing): Promise<void> {
  const workers = (await tables.workers()).map(({ name }) => name)
  const { name, home } = clusters.find(({ home }) => home !== null && !workers.includes(home)) ?? {}
  if (home)
    throw refusal(
      `${name} names the worker ${home}, which has never been started`,
      `migrate fleet worker --name ${home}`,
    )
  const listed = (table: string): string =>
    ['position', 'inventory', 'labels', 'hours', 'home'].map((key) => table + key).join()
  await tables.rows(
    `insert into fleet.clusters as c (name, position, inventory, labels, hours, home)
     select * from jsonb_to_recordset($1) as j(name text, position int, inventory text, labels jsonb, hours jsonb, home text)
     on conflict (name) do update set (${listed('')}) = (${listed('excluded.')})
     where (${listed('c.')}) is distinct from (${listed('excluded.')})`,
    JSON.stringify(clusters.map((cluster, position) => ({ ...cluster, position }))),
  )
  const names = clusters.map(({ name }) => name)
  await tables.rows('delete from fleet.clusters where name <> all($1) and run is null and job is null', names)
}

/** In the transaction of its order: both happen, or neither. @returns the workflow's id */
async function enqueue(database: Database, tables: Tables, control: Control, workflowName: string, input: unknown) {
  if (!(await tables.workers()).some((worker) => isUp(worker, control.nowMs))) {
    throw new MigrateError('no worker is up. Nothing was changed', exitCodes.blocked, {
      next: 'Start a worker, and leave it running: migrate fleet worker',
    })
  }
  const pool = { systemDatabaseUrl: database.url, systemDatabasePool: database.pool }
  const client = await DBOSClient.create({ ...pool, applicationName: application.name })
  const options = { workflowName, queueName: rolloutQueue, appVersion: application.version }
  const { workflowID } = await client.enqueueInTransaction(tables.client as PoolClient, options, input)
  return {
    hasEnded: async () => !['ENQUEUED', 'PENDING'].includes((await client.getWorkflow(workflowID))?.status ?? ''),
  }
}

async function nextTurn(
  database: Database,
  tables: Tables,
  control: Control,
  changes: Partial<Control>,
): Promise<void> {
  const turn = control.turn + 1
  await tables.setControl({ turn, reason: null, ...changes })
  await enqueue(database, tables, control, 'rollout', turn)
}

export const plan = (database: Database, listing: Listing, choice: Choice): Promise<{ hasEnded(): Promise<boolean> }> =>
  database.change(async (tables, control) => {
    await enter(tables, listing)
    // A rollout keeps the settings that it was started or resumed with.
    if (control.state !== 'running') await tables.setControl({ settings: listing.settings })
    return await enqueue(database, tables, control, 'plan', namesOf(await chosen(tables, choice)))
  })

/** The clusters of a group that wait for an approval. @param typed the group's id */
export async function awaitingApproval(tables: Tables, typed: string, choice: Choice): Promise<Member[]> {
  const members = await chosen(tables, choice)
  const waiting = members.filter(({ state, plan, job }) => state === 'planned' && plan?.group === typed && job === null)
  if (waiting.length > 0) return waiting
  throw refusal(
    `no group ${typed} has a cluster that waits for an approval`,
    'To see the groups: migrate fleet plan --show',
  )
}

/** Covers the plans that were shown, and no plan that was made since. @returns how many */
export const approve = (database: Database, group: string, shown: readonly Member[]): Promise<number> =>
  database.change(async (tables, { nowMs }) => {
    const plans = new Map(shown.map(({ name, plan }) => [name, plan?.id]))
    const waiting = await tables.members(`name = any($1) and state = 'planned' and job is null`, [...plans.keys()])
    const members = waiting.filter(({ name, plan }) => plans.get(name) === plan?.id)
    const approval = { by: person(), at: new Date(nowMs).toISOString() }
    await tables.setMembers(namesOf(members), { state: 'approved', approval })
    await tables.keep(approval.by, `approved group ${group}`, members)
    return members.length
  })

export const run = (database: Database, listing: Listing): Promise<void> =>
  database.change(async (tables, control) => {
    if (control.state === 'running') return
    if (control.state !== 'idle') {
      throw new MigrateError(`the fleet is ${control.state}: ${control.reason}`, exitCodes.blocked, {
        next: 'See why: migrate fleet status. Then: migrate fleet resume',
      })
    }
    await enter(tables, listing)
    const approved = await tables.members(`state = 'approved'`)
    if (approved.length === 0)
      throw refusal(
        'no approved cluster is waiting to be moved',
        'First: migrate fleet plan. Then: migrate fleet approve GROUP',
      )
    await tables.keep(person(), 'started', approved)
    await nextTurn(database, tables, control, { state: 'running', waveSize: 0, settings: listing.settings })
  })

/** Rollbacks that have not begun are taken back too. @returns their clusters; null when there was nothing to pause */
export const pause = (database: Database): Promise<string[] | null> =>
  database.change(async (tables, { state }) => {
    const queued = await tables.members(`"wantsRollback" and state <> 'rolling-back'`)
    if (state !== 'running' && queued.length === 0) return null
    await tables.setMembers(namesOf(queued), { wantsRollback: false })
    // Why it has stopped itself must stay on the screen.
    if (state !== 'stopped') await tables.setControl({ state: 'paused', reason: `by ${person()}` })
    await tables.keep(
      person(),
      queued.length === 0 ? 'paused' : 'paused, and cancelled the rollbacks that had not begun',
      queued,
    )
    return namesOf(queued)
  })

/** @param again held clusters to try again, in the present wave if their runs have begun */
export const resume = (database: Database, listing: Listing, again: Choice | null): Promise<void> =>
  database.change(async (tables, control) => {
    if (control.turn === 0) throw refusal('the fleet has not begun', 'To begin: migrate fleet run')
    await enter(tables, listing)
    const members = again === null ? [] : await chosen(tables, again)
    const held = members.filter(({ state, approval, job }) => state === 'held' && approval !== null && job === null)
    if (again !== null && held.length === 0)
      throw refusal(
        'none of these clusters can be tried again: that needs the state "held" and an approved plan',
        'To plan them again: migrate fleet plan',
      )
    const hasBegun = ({ run }: Member): boolean => run?.hasChanges === true
    const fresh = { cause: null, reason: null }
    await tables.setMembers(namesOf(held.filter(hasBegun)), { ...fresh, state: 'stopped', wave: control.wave })
    await tables.setMembers(namesOf(held.filter((one) => !hasBegun(one))), { ...fresh, state: 'approved', wave: null })
    await tables.keep(person(), 'resumed', held)
    // On a fleet that had ended, this is a new run: what was approved since gets its canary.
    const waveSize = control.state === 'idle' ? 0 : control.waveSize
    await nextTurn(database, tables, control, { state: 'running', failures: 0, waveSize, settings: listing.settings })
  })

export const canRollBack = ({ state, run }: Member): boolean => state === 'moving' || run?.hasChanges === true

/** Pauses the fleet too: no cluster goes forward while others go back. @returns the clusters, as they are now */
export const rollBack = (database: Database, choice: Choice): Promise<string[]> =>
  database.change(async (tables, control) => {
    const members = (await chosen(tables, choice)).filter(canRollBack)
    await tables.setMembers(namesOf(members), { wantsRollback: true })
    await tables.keep(person(), 'ordered a rollback', members)
    const paused = { state: 'paused', reason: `by ${person()}, for a rollback` } as const
    await nextTurn(database, tables, control, control.state === 'idle' ? {} : paused)
    return namesOf(members)
  })

/** The heir takes the workflows itself, at its next heartbeat. @returns the number of clusters */
export const takeOver = (database: Database, gone: string, heir: string, isDead: boolean): Promise<number> =>
  database.change(async (tables, { nowMs }) => {
    const workers = await tables.workers()
    const next = 'To see the workers: migrate fleet status'
    if (!workers.some(({ name }) => name === gone)) throw refusal(`the fleet has no worker ${gone}`, next)
    if (!workers.some((one) => one.name === heir && heir !== gone && isUp(one, nowMs)))
      throw refusal(`--to ${heir}: expected another worker that is up`, next)
    await tables.rows('update fleet.workers set heir = $2 where name = $1 or heir = $1', gone, heir)
    if (isDead) await tables.rows('update fleet.workers set "isDead" = true where name = $1', gone)
    const members = await tables.members('worker = $1', gone)
    await tables.setMembers(namesOf(members), { worker: heir })
    await tables.keep(
      person(),
      `gave the work of ${gone} to ${heir}${isDead ? ', with permission to break its locks' : ''}`,
      members,
    )
    return members.length
  })
