/** `migrate fleet worker`: one executor of DBOS, with its own queue and the folders of its clusters. */
import { randomUUID } from 'node:crypto'
import { statSync } from 'node:fs'
import { hostname } from 'node:os'
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { DBOS } from '@dbos-inc/dbos-sdk'
import { exitCodes, MigrateError, openCluster } from '../index.ts'
import {
  application,
  type Database,
  nowMs,
  openDatabase,
  poolOf,
  problemOf,
  queueOf,
  rolloutQueue,
} from './database.ts'
import { type FleetFile, readFleetFile } from './file.ts'
import { type Control, isUp, type Outcome, refusal, type Worker } from './model.ts'
import { untilOpenMs } from './windows.ts'
import { held, NotYet, storable, type Ticket, work } from './work.ts'
import { type Host, pollMs, registerWorkflows } from './workflows.ts'

export interface WorkerOptions {
  file: string
  /** Its executor id. */
  name: string
  concurrency: number
  stateDir?: string | undefined
  /** Lets the clusters reach a place to rest, then ends. */
  stop: AbortSignal
  /** Ends at once. */
  abort: AbortSignal
  say(line: string): void
}

const beatMs = 1000

/** What a worker knows. A job asks only this, so it goes on while the database is gone. */
class Running implements Host {
  readonly database: Database
  readonly options: WorkerOptions
  readonly process = { host: hostname(), pid: process.pid, id: randomUUID() }
  readonly steps = new Map<string, string>()
  readonly workflows: Host['workflows'] = new Set()
  readonly dead = new AbortController()
  workers: Worker[] = []
  /** Why another process has its work now. */
  replaced: string | null = null
  jobs = 0
  #control: Control | null = null
  #fleet: { file: FleetFile; changedMs: number }
  #problem: string | null = null
  #stranded: string[] = []

  constructor(database: Database, file: FleetFile, options: WorkerOptions) {
    this.#fleet = { file, changedMs: 0 }
    this.database = database
    this.options = options
  }

  get isEnding(): boolean {
    return this.options.stop.aborted || this.replaced !== null
  }

  see(control: Control): void {
    if (control.nowMs >= (this.#control?.nowMs ?? 0)) this.#control = control
  }

  complain(error: unknown): void {
    if (this.#problem === null)
      this.options.say(`waiting for the database: ${problemOf(error)}. Runs in progress continue`)
    this.#problem = problemOf(error)
  }

  async during(job: () => Promise<void>): Promise<void> {
    this.jobs++
    if (this.isEnding) return await this.#leavePending()
    await job().finally(() => this.jobs--)
  }

  /**
   * Only this machine's own file says which inventories and which code are loaded, never the database. An edit that is
   * half done fails no run.
   */
  fleet(isPlanning: boolean): FleetFile {
    try {
      const changedMs = statSync(this.options.file).mtimeMs
      if (this.#fleet.changedMs !== changedMs) this.#fleet = { file: readFleetFile(this.options.file), changedMs }
    } catch (error) {
      if (isPlanning) throw error
    }
    return this.#fleet.file
  }

  async work(ticket: Ticket, tries: { made: number; most: number }): Promise<Outcome> {
    const { name } = ticket.member
    try {
      const outcome = this.replaced === null ? await this.#try(ticket, tries) : {}
      // Its heir reads the journal, and says how the cluster stands.
      if (this.replaced !== null || this.options.abort.aborted) return await this.#leavePending()
      const why = outcome.state === 'held' ? ` (${outcome.cause}): ${outcome.reason?.split('\n')[0]}` : ''
      this.options.say(`${name}: ${ticket.action}: ${outcome.state ?? 'as before'}${why}`)
      return outcome
    } catch (error) {
      if (!(error instanceof NotYet)) return held(ticket.action === 'plan' ? 'blocked' : 'failed', problemOf(error))
      this.options.say(`${name}: try ${tries.made} of ${tries.most} failed: ${error.message.split('\n')[0]}`)
      if (this.isEnding) return await this.#leavePending()
      throw error
    } finally {
      this.steps.delete(name)
    }
  }

  /**
   * Leaves a job to the next start or the heir. It must not settle before the process exits: DBOS would record a result or an
   * error as final. Its own error for a lost job frees the job's slot, and this worker would then take its whole queue.
   */
  #leavePending(): Promise<never> {
    this.jobs--
    return new Promise(() => {})
  }

  async #try(ticket: Ticket, tries: { made: number; most: number }): Promise<Outcome> {
    const { name, inventory, hours } = ticket.member
    const { file, stateDir, abort, say } = this.options
    const { inventories, folder, planning } = this.fleet(ticket.action === 'plan')
    if (!inventories.has(inventory)) return held('blocked', `${file} on this worker does not list ${inventory}`)
    const onNote = (note: string): void => say(`${name}: note: ${storable(note)}`)
    const cluster = openCluster(resolve(folder, inventory), { onNote, ...(stateDir && { stateDir }) })
    const found = cluster.describe().name
    if (found !== name) return held('blocked', `${inventory} on this worker is for the cluster ${found}`)
    const site = {
      name: this.options.name,
      cluster,
      planning,
      abort: AbortSignal.any([abort, this.dead.signal]),
      mustRest: () => this.isEnding || this.#control?.state !== 'running' || untilOpenMs(hours, Date.now()) > 0,
      // The lock of a container has more words after the host's name.
      isDead: (lock: { host: string; pid: number }) =>
        this.workers
          .flatMap(({ isDead, processes }) => (isDead ? processes : []))
          .some(({ host, pid }) => pid === lock.pid && host === lock.host.split(',')[0]),
      onStep: (stepId: string) => void this.steps.set(name, stepId),
    }
    return await work(ticket, site, tries)
  }

  async look(): Promise<void> {
    this.see(await this.database.control())
    this.workers = await this.database.workers()
    const self = this.workers.find(({ name }) => name === this.options.name)
    if (self?.processes.at(-1)?.id !== this.process.id) this.replaced ??= 'another worker has started under this name'
    if (self?.heir) this.replaced = `${self.heir} has taken over from this worker`
    if (self?.isDead) this.dead.abort()
  }

  /** Says that it is up, learns of a pause, and takes the workflows of the workers whose heir it is. */
  async beat(): Promise<void> {
    await this.look()
    if (this.#problem !== null) this.options.say('the database answers again')
    this.#problem = null
    if (this.replaced !== null) return
    const { name } = this.options
    const steps = Object.fromEntries(this.steps)
    const seen = this.isEnding ? 'null' : nowMs
    await this.database.rows(`update fleet.workers set "seenMs" = ${seen}, steps = $2 where name = $1`, name, steps)
    // Again and again: a rollout that is recovered may still put a job into the old queue.
    for (const gone of this.workers.filter(({ heir }) => heir === name))
      await adopt({ queueName: queueOf(gone.name), status: ['ENQUEUED', 'PENDING'] }, queueOf(name))
    // A rollout needs no folder, so one worker moves it on without being asked. DBOS fences off its former executor.
    const { up = [], down = [] } = Object.groupBy(this.workers, (one) =>
      isUp(one, this.#control?.nowMs ?? 0) ? 'up' : 'down',
    )
    if (up[0]?.name === name && down.length > 0)
      await adopt({ queueName: rolloutQueue, executorId: down.map((one) => one.name), status: 'PENDING' }, rolloutQueue)
  }

  /**
   * If the database fails just as it confirms that this worker has taken a workflow, that is pending here and runs nowhere.
   * DBOS would recover it only at the next start. Two looks tell it from one that is about to begin.
   */
  async recoverStranded(): Promise<void> {
    const pending = await listed({ executorId: this.options.name, status: 'PENDING' })
    const running = new Set([...this.workflows].map(({ id }) => id))
    const idle = pending.filter(({ workflowID }) => !running.has(workflowID) && !this.isEnding)
    for (const { workflowID, queueName = rolloutQueue } of idle)
      if (this.#stranded.includes(workflowID)) await DBOS.resumeWorkflow(workflowID, { queueName })
    this.#stranded = idle.map(({ workflowID }) => workflowID)
    // A rollout that ended in an error would leave the fleet running with nobody at work. One too many does no harm.
    const { state, turn } = await this.database.control()
    if (state !== 'running') return
    const rollouts = await listed({ workflowName: 'rollout', status: ['ENQUEUED', 'PENDING'] })
    const another = { workflowName: 'rollout', queueName: rolloutQueue, appVersion: application.version }
    if (rollouts.length === 0) await DBOS.enqueueWorkflowWithOptions(another, turn)
  }
}

type Which = Parameters<typeof DBOS.listWorkflows>[0]
const listed = (which: Which) => DBOS.listWorkflows({ ...which, loadInput: false, loadOutput: false })

async function adopt(which: Which, queueName: string): Promise<void> {
  const ids = (await listed(which)).map(({ workflowID }) => workflowID)
  if (ids.length > 0) await DBOS.resumeWorkflows(ids, { queueName })
}

/**
 * Workers that start together on an empty database deadlock in the migrations of DBOS. These build indexes concurrently, which
 * waits for every open query: so also for one that waits for a lock.
 */
async function launchAlone({ pool }: Database): Promise<void> {
  const client = await pool.connect()
  const take = `select pg_try_advisory_lock(hashtext('cni-migrate launch')) as "isTaken"`
  try {
    while (!(await client.query(take)).rows[0].isTaken) await sleep(pollMs)
    await DBOS.launch()
  } finally {
    client.release(true)
  }
}

/** Resolves when it was asked to stop and its clusters rest. The process must then exit: workflows that wait never end. */
export async function runWorker(options: WorkerOptions): Promise<void> {
  const { name, concurrency, say } = options
  const fleet = readFleetFile(options.file)
  const database = await openDatabase(fleet)
  const worker = new Running(database, fleet, options)
  const entered = await database.rows(
    `insert into fleet.workers as w (name, processes) values ($1, $2)
     on conflict (name) do update set processes = w.processes || $2 where w.heir is null returning name`,
    name,
    JSON.stringify([worker.process]),
  )
  if (entered.length === 0)
    throw refusal(`another worker has taken over from ${name}`, 'Start this worker under a new name: --name NAME')
  await worker.look()
  registerWorkflows(worker)
  const quiet = (): void => {}
  DBOS.setConfig({
    name: application.name,
    applicationVersion: application.version,
    executorID: name,
    enablePatching: true,

    systemDatabasePool: poolOf(database.url, { max: 10 }),
    listenQueues: [queueOf(name), rolloutQueue],
    useListenNotify: false,
    // Its warnings are about retries and lost connections. The worker says these once, in its own words.
    logger: { debug: quiet, info: quiet, warn: quiet, error: (error) => say(`DBOS: ${problemOf(error)}`) },
  })
  await launchAlone(database)
  const polled = { minPollingIntervalMs: pollMs, onConflict: 'always_update' } as const
  await DBOS.registerQueue(queueOf(name), { ...polled, workerConcurrency: concurrency })
  await DBOS.registerQueue(rolloutQueue, { onConflict: 'always_update' })
  await worker.beat()
  say(`worker ${name} of the fleet ${fleet.name} is up, for work on ${concurrency} clusters at a time`)
  options.stop.addEventListener('abort', () =>
    say(`this worker exits when its runs on ${worker.jobs} clusters have stopped. To exit at once: Ctrl-C`),
  )
  const every = async (ms: number, task: () => Promise<void>): Promise<never> => {
    for (;;)
      await sleep(ms)
        .then(task)
        .catch((error) => worker.complain(error))
  }
  void every(beatMs, () => worker.beat())
  void every(10 * beatMs, () => worker.recoverStranded())
  while (!options.abort.aborted && !(worker.isEnding && worker.jobs === 0)) await sleep(pollMs)
  if (worker.replaced !== null)
    throw new MigrateError(worker.replaced, exitCodes.blocked, { next: 'To see the workers: migrate fleet status' })
  await Promise.race([worker.beat().catch(quiet), sleep(beatMs)])
}
