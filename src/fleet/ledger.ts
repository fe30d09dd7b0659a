/** What workflows write into the fleet's tables. DBOS may run a step again after its commit, so each can be done twice. */
import { randomUUID } from 'node:crypto'
import { application, queueOf, type Tables } from './database.ts'
import { type Action, type Control, isFailure, isUp, type Member, type Outcome } from './model.ts'
import { nextInWave, nextWaveSize, stopReason } from './waves.ts'
import { type Hours, untilOpenMs } from './windows.ts'
import type { Ticket } from './work.ts'

export interface Job {
  id: string
  worker: string
}

const jobsOf = (members: readonly Member[]): Job[] =>
  members.map(({ job, worker }) => ({ id: job ?? '', worker: worker ?? '' }))

/** Gives each cluster its one job, on the worker that has its folder. A cluster without one goes to the next worker in turn. */
async function claim(tables: Tables, control: Control, wanted: readonly [Member, Action][]): Promise<void> {
  if (wanted.length === 0) return
  const workers = await tables.workers()
  const up = workers.filter((worker) => isUp(worker, control.nowMs)).map(({ name }) => name)
  const start = Math.floor(Math.random() * up.length)
  const claims = wanted.map(([{ name, worker, home, run }, action], at) => {
    const named = workers.find((one) => one.name === home)?.heir ?? home
    const isFree = control.settings.sharedFolders || (action === 'plan' && run === null && named !== null)
    const chosen = (isFree ? null : worker) ?? named ?? up[(start + at) % up.length] ?? worker
    return { name, action, job: `${action}-${name}-${randomUUID()}`, worker: chosen }
  })
  if (claims.some(({ worker }) => worker === null)) throw new Error('no worker is up')
  await tables.rows(
    `update fleet.clusters c set job = j.job, action = j.action, worker = j.worker
     from jsonb_to_recordset($1) as j(name text, job text, action text, worker text) where c.name = j.name`,
    JSON.stringify(claims),
  )
}

/**
 * With the SQL function of DBOS: `startWorkflow` takes two transactions for each job. Jobs that exist are left out, because
 * the function would lock their rows.
 */
export async function enqueue(tables: Tables, jobs: readonly Job[]): Promise<void> {
  await tables.rows(
    `select dbos.enqueue_workflow('job', queue, array[to_json(id)], workflow_id => id, app_version => $3, application_name => $4)
     from unnest($1::text[], $2::text[]) as j(id, queue)
     where not exists (select from dbos.workflow_status where workflow_uuid = id)`,
    jobs.map(({ id }) => id),
    jobs.map(({ worker }) => queueOf(worker)),
    application.version,
    application.name,
  )
}

const each = (members: readonly Member[], action: Action): [Member, Action][] => members.map((one) => [one, action])

/** Not those that a wave has: they are about to run, or have begun. */
export async function claimPlans(tables: Tables, control: Control, names: readonly string[]): Promise<Job[]> {
  const free = await tables.members(
    `name = any($1) and job is null and not "wantsRollback"
     and (state in ('new', 'planned', 'held', 'rolled-back') or (state = 'approved' and wave is null))`,
    names,
  )
  await claim(tables, control, each(free, 'plan'))
  return jobsOf(await tables.members(`name = any($1) and action = 'plan'`, names))
}

/** Short enough to notice a new approval. */
const longestWaitMs = 300_000

export type Decision = { jobs: Job[] } | { waitMs: number } | 'end'

/** What the rollout of this turn does next. The jobs include those that an earlier turn began. */
export async function decide(tables: Tables, control: Control, turn: number): Promise<Decision> {
  if (control.turn !== turn) return 'end'
  await claim(tables, control, each(await tables.members('"wantsRollback" and job is null'), 'rollback'))
  // A plan is waited for only where it keeps a rollback from its cluster.
  const underWay = async (): Promise<Job[]> =>
    jobsOf(await tables.members(`job is not null and (action <> 'plan' or "wantsRollback")`))
  const jobs = await underWay()
  if (jobs.length > 0) return { jobs }
  if (control.state !== 'running') return 'end'
  const members = await tables.members('wave = $1', control.wave)
  const next = nextInWave(members, control.settings, control.nowMs)
  if (next === 'done') return await beginWave(tables, control, members)
  if ('waitMs' in next) return { waitMs: Math.min(next.waitMs, longestWaitMs) }
  const byName = new Map(members.map((member) => [member.name, member]))
  const wanted = next.jobs.flatMap(([name, action]) => each([byName.get(name) ?? []].flat(), action))
  await claim(tables, control, wanted)
  return { jobs: await underWay() }
}

/** Takes the first approved clusters whose windows are open. */
async function beginWave(tables: Tables, control: Control, before: readonly Member[]): Promise<Decision> {
  const missed = before.filter(({ state }) => state === 'approved').map(({ name }) => name)
  await tables.setMembers(missed, { wave: null })
  const waiting = `from fleet.clusters where state = 'approved' and wave is null`
  const kinds = await tables.rows<{ hours: Hours | null }>(`select distinct hours ${waiting}`)
  if (kinds.length === 0) {
    await tables.setControl({ state: 'idle' })
    return 'end'
  }
  const waits = kinds.map(({ hours }) => untilOpenMs(hours, control.nowMs))
  const open = kinds.filter((_, at) => waits[at] === 0).map(({ hours }) => JSON.stringify(hours))
  // A new `run` begins with a canary, whatever the wave before it has shown.
  const moved = control.waveSize === 0 ? 0 : before.filter(({ state }) => state === 'moved').length
  const waveSize = Math.max(1, nextWaveSize(control, moved))
  const chosen = await tables.rows<Member>(
    `select * ${waiting} and job is null and coalesce(hours, 'null') = any($1::jsonb[]) order by position limit $2`,
    open,
    waveSize,
  )
  // With an open window and no choice, the clusters are being planned again.
  if (chosen.length === 0) return { waitMs: Math.min(Math.min(...waits) || 5000, longestWaitMs) }
  const wave = control.wave + 1
  await tables.setControl({ wave, waveSize, failures: 0 })
  const names = chosen.map(({ name }) => name)
  await tables.setMembers(names, { wave })
  await claim(tables, control, each(chosen, 'move'))
  return { jobs: jobsOf(await tables.members('wave = $1', wave)) }
}

const noJob = { job: null, action: null }

/** What the job is to do now. null: nothing, or nothing more. */
export async function begin(tables: Tables, control: Control, id: string): Promise<Ticket | null> {
  const member = await tables.memberOf(id)
  if (member === undefined || member.action === null) return null
  const { name, action, state } = member
  const hasBegun = state === 'moving' || state === 'rolling-back'
  const isWanted = action === 'rollback' ? member.wantsRollback : action === 'plan' || control.state === 'running'
  if (!hasBegun && !isWanted) {
    await tables.setMembers([name], noJob)
    return null
  }
  if (action !== 'plan' && action !== 'verify')
    await tables.setMembers([name], { state: action === 'rollback' ? 'rolling-back' : 'moving' })
  return { action, member, settings: control.settings }
}

/** An approval outlives a new plan only if that makes exactly the same changes. */
function afterPlan(before: Member, now: Member): Partial<Member> {
  if (now.plan?.id === before.plan?.id && now.plan !== null) return {}
  const isSame = now.plan?.group === before.plan?.group && now.plan?.changesDigest === before.plan?.changesDigest
  const wasOffline = before.cause === 'unreachable' && before.approval !== null && before.run === null
  const keeps = (before.state === 'approved' || wasOffline) && now.state === 'planned' && isSame
  return { wave: null, ...(keeps ? { state: 'approved' } : { approval: null }) }
}

/** Writes what a job found, and stops the fleet if it must. A rollback that is wanted follows in the same job. */
export async function record(
  tables: Tables,
  control: Control,
  id: string,
  action: Action,
  outcome: Outcome,
): Promise<void> {
  const before = await tables.memberOf(id)
  if (before?.action !== action) return
  const { outline, ...found } = outcome
  const now = { ...before, ...found }
  if (outline !== undefined) {
    const group = [now.plan?.group, JSON.stringify(outline)]
    await tables.rows('insert into fleet.groups values ($1, $2) on conflict do nothing', ...group)
  }
  if (action === 'plan') return await tables.setMembers([now.name], { ...found, ...afterPlan(before, now), ...noJob })
  const hasFailed = now.state === 'held' && isFailure(now.cause)
  const rollsBack = control.settings.underWay === 'rollback'
  const isUnfinished = action !== 'verify' || before.state === 'trial'
  const byItself = hasFailed && rollsBack && isUnfinished && now.cause !== 'lost-node'
  const wantsRollback = action !== 'rollback' && now.run?.hasChanges === true && (before.wantsRollback || byItself)
  await tables.setMembers([now.name], {
    ...found,
    ...(now.state !== 'held' && { verifiedMs: control.nowMs }),
    ...(now.state !== before.state && { arrivedMs: control.nowMs }),
    ...(now.state === 'approved' && before.wave !== control.wave && { wave: null }),
    ...(wantsRollback ? { action: 'rollback' } : noJob),
    wantsRollback,
  })
  // The failure that a rollback undoes is counted already.
  if (hasFailed && (action !== 'rollback' || now.cause === 'lost-node')) await countFailure(tables, control, now)
}

async function countFailure(tables: Tables, control: Control, member: Member): Promise<void> {
  const failures = control.failures + 1
  await tables.setControl({ failures })
  const wave = await tables.members('wave = $1', control.wave)
  const reason = stopReason(member, { ...control, failures }, wave.length)
  if (reason === null || control.state !== 'running') return
  await tables.setControl({ state: 'stopped', reason })
  await tables.keep('the fleet', `stopped: ${reason}`, [member])
  if (control.settings.underWay !== 'rollback') return
  const underWay = wave.filter(({ state }) => ['moving', 'stopped', 'trial'].includes(state)).map(({ name }) => name)
  await tables.setMembers(underWay, { wantsRollback: true })
}

/** For workflows that have ended without a result, such as one that somebody cancelled. */
export async function abandon(tables: Tables, jobs: readonly Job[]): Promise<void> {
  const left = await tables.members(
    'job = any($1)',
    jobs.map(({ id }) => id),
  )
  const reason =
    'the job for this cluster ended without a result, and its run may have begun. To continue: migrate fleet resume --all'
  const names = left.map(({ name }) => name)
  await tables.setMembers(names, { ...noJob, state: 'held', cause: 'failed', reason, wantsRollback: false })
  if (left.every(({ action }) => action === 'plan')) return
  const why = `the job for ${names[0]} ended without a result`
  await tables.setControl({ state: 'stopped', reason: why })
  await tables.keep('the fleet', `stopped: ${why}`, left)
}
