/** The fleet's own tables, beside those of DBOS. They hold no facts, no plan's changes and no backup. */
import { Socket } from 'node:net'
import pg from 'pg'
import { exitCodes, MigrateError, mask } from '../index.ts'
import type { FleetFile } from './file.ts'
import { type Control, type Member, refusal, type Worker } from './model.ts'

/** Of the tables. DBOS recovers only workflows of its own version, so this is not the release's. */
const format = 1
export const application = { name: 'cni-migrate', version: `fleet-${format}` }
export const rolloutQueue = 'rollouts'
export const queueOf = (worker: string): string => `worker-${worker}`

const tables = `
create schema fleet;
create table fleet.control (
  name text not null, format int not null, settings jsonb not null, state text not null default 'idle', reason text,
  turn int not null default 0, wave int not null default 0, "waveSize" int not null default 1, failures int not null default 0);
create table fleet.clusters (
  name text primary key, position int not null, inventory text not null, labels jsonb not null, hours jsonb, home text,
  state text not null default 'new', cause text, reason text, worker text, plan jsonb, approval jsonb, run jsonb, wave int,
  job text, action text, "wantsRollback" boolean not null default false, "arrivedMs" float8, "verifiedMs" float8);
create index on fleet.clusters (wave);
create index on fleet.clusters (job) where job is not null;
create index on fleet.clusters (position) where "wantsRollback";
create table fleet.groups (id text primary key, outline jsonb not null);
create table fleet.workers (
  name text primary key, processes jsonb not null, "seenMs" float8, steps jsonb not null default '{}', heir text,
  "isDead" boolean not null default false);
create table fleet.decisions (
  id serial primary key, at timestamptz not null default now(), by text not null, what text not null, plans jsonb not null)`

export const nowMs = '(extract(epoch from clock_timestamp()) * 1000)::float8'
const control = `select *, ${nowMs} as "nowMs" from fleet.control`

/** Queries on one connection, or on any. */
export class Tables {
  readonly client: pg.Pool | pg.PoolClient
  constructor(client: pg.Pool | pg.PoolClient) {
    this.client = client
  }

  async rows<Row>(text: string, ...values: unknown[]): Promise<Row[]> {
    return (await this.client.query(text, values)).rows as Row[]
  }

  async control(lock: '' | 'for share' = ''): Promise<Control> {
    const [row] = await this.rows<Control>(`${control} ${lock}`)
    if (row === undefined) throw new Error('the table fleet.control is empty')
    return row
  }

  /** In the order of fleet.yaml. @param where is code, never input */
  members(where: string, ...values: unknown[]): Promise<Member[]> {
    return this.rows(`select * from fleet.clusters where ${where} order by position`, ...values)
  }

  /** Locks it: a worker that only seemed dead may run the same job. */
  async memberOf(job: string): Promise<Member | undefined> {
    return (await this.rows<Member>('select * from fleet.clusters where job = $1 for update', job))[0]
  }

  workers(): Promise<Worker[]> {
    return this.rows('select * from fleet.workers order by name')
  }

  async setControl(changes: Partial<Control>): Promise<void> {
    await this.rows(`update fleet.control set ${assignments(changes)}`, ...Object.values(changes))
  }

  async setMembers(names: readonly string[], changes: Partial<Member>): Promise<void> {
    const values = [...Object.values(changes), names]
    await this.rows(`update fleet.clusters set ${assignments(changes)} where name = any($${values.length})`, ...values)
  }

  /** Keeps who decided what, and for which plan of which cluster. */
  async keep(by: string, what: string, members: readonly Member[] = []): Promise<void> {
    const plans = Object.fromEntries(members.map(({ name, plan }) => [name, plan?.id ?? null]))
    await this.rows('insert into fleet.decisions (by, what, plans) values ($1, $2, $3)', by, what, plans)
  }
}

const assignments = (changes: object): string =>
  Object.keys(changes)
    .map((key, at) => `"${key}" = $${at + 1}`)
    .join(', ')

/**
 * DBOS waits for the database after some errors of a socket, and ends the workflow after others. A restart has those too:
 * EPIPE, a socket file that is gone, a container's name that is gone. The message keeps what it was.
 */
function asReset(error: NodeJS.ErrnoException): void {
  if (error.syscall !== undefined) error.code = 'ECONNRESET'
}

export function poolOf(connectionString: string, limits: pg.PoolConfig): pg.Pool {
  const pool = new pg.Pool({
    connectionString,
    stream: () => new Socket().on('error', asReset),
    connectionTimeoutMillis: 30_000,
    ...limits,
    keepAlive: true,
    keepAliveInitialDelayMillis: 10_000,
    // A worker that freezes in a transaction must not keep the others from its rows.
    idle_in_transaction_session_timeout: 30_000,
  })
  // Without listeners, a connection that is lost between two queries ends the process. The next query reports it.
  return pool.on('error', () => {}).on('connect', (client) => client.on('error', asReset))
}

export type Change<Result> = (tables: Tables, control: Control) => Promise<Result>
export type Scope = 'fleet' | 'cluster'

export class Database extends Tables implements AsyncDisposable {
  readonly url: string
  readonly pool: pg.Pool
  constructor(url: string) {
    const pool = poolOf(url, { max: 4, query_timeout: 60_000 })
    super(pool)
    this.url = url
    this.pool = pool
  }

  async transaction<Result>(work: (tables: Tables) => Promise<Result>): Promise<Result> {
    const client = await this.pool.connect()
    try {
      await client.query('begin')
      const result = await work(new Tables(client))
      await client.query('commit')
      client.release()
      return result
    } catch (error) {
      // Closing the connection rolls back, also when the connection is what failed.
      client.release(true)
      throw error
    }
  }

  /**
   * A change to the fleet happens alone. Changes to single clusters happen side by side. The lock is the table's, because a
   * row's has no queue: a pause would wait until a whole wave has begun.
   */
  change<Result>(work: Change<Result>, scope: Scope = 'fleet'): Promise<Result> {
    return this.transaction(async (tables) => {
      if (scope === 'fleet') await tables.rows('lock table fleet.control in exclusive mode')
      return await work(tables, await tables.control('for share'))
    })
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.pool.end()
  }
}

/** Node.js gives no message when it has tried several addresses. */
export const problemOf = (error: unknown): string => mask(Object(error).message || Object(error).code || String(error))

/** Connects, and creates the tables in an empty database. */
export async function openDatabase({ name, databaseUrl, settings }: FleetFile): Promise<Database> {
  const database = new Database(databaseUrl)
  const { host, pathname } = new URL(databaseUrl)
  const shown = `the database ${host}${pathname}`
  try {
    const found = await database.transaction(async (own) => {
      await own.rows(`select pg_advisory_xact_lock(hashtext('cni-migrate'))`)
      if ((await own.rows(`select from pg_namespace where nspname = 'fleet'`)).length === 0) {
        await own.client.query(tables)
        await own.rows('insert into fleet.control (name, format, settings) values ($1, $2, $3)', name, format, settings)
      }
      return await own.control()
    })
    if (found.format > format) throw refusal(`${shown} was written by a later release`, 'Update migrate')
    if (found.name === name) return database
    throw refusal(`${shown} belongs to the fleet ${found.name}, not to ${name}`, 'Give each fleet its own database')
  } catch (error) {
    await database[Symbol.asyncDispose]()
    if (error instanceof MigrateError) throw error
    throw new MigrateError(`${shown} can't be used: ${problemOf(error)}. Nothing was changed`, exitCodes.failed, {
      next: 'Check that PostgreSQL runs and has this database. To see one cluster without the database, run this on its worker: migrate status -i INVENTORY',
    })
  }
}
