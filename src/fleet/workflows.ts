/**
 * The three workflows. Queues, sleeps, retries and recovery are those of DBOS. A change to the order of their steps needs
 * `DBOS.patch`: a worker must recover the workflows of every earlier release.
 */
import { DBOS } from '@dbos-inc/dbos-sdk'
import { type Change, type Database, queueOf, type Scope } from './database.ts'
import { abandon, begin, claimPlans, decide, enqueue, type Job, record } from './ledger.ts'
import type { Control, Outcome } from './model.ts'
import { NotYet, type Ticket } from './work.ts'

/** The worker that runs them. */
export interface Host {
  database: Database
  /** Those that run in this process. One that DBOS has fenced off may share its id with its successor. */
  workflows: Set<{ id: string | undefined }>
  /** Gets the fleet's row each time that it was read. */
  see(control: Control): void
  complain(error: unknown): void
  /** One try. @throws NotYet */
  work(ticket: Ticket, tries: { made: number; most: number }): Promise<Outcome>
  /** Resolves with `job`. A worker that ends waits for it. */
  during(job: () => Promise<void>): Promise<void>
}

/** Each look at a queue or a result adds up to this much to a wave. */
export const pollMs = 200

export function registerWorkflows(host: Host): void {
  /** Waits for a database that is gone, for as long as it takes. */
  const change = <Result>(name: string, write: Change<Result>, scope?: Scope): Promise<Result> =>
    DBOS.runStep(
      () =>
        host.database.change((tables, control) => {
          host.see(control)
          return write(tables, control)
        }, scope),
      {
        name,
        retriesAllowed: true,
        maxAttempts: Number.MAX_SAFE_INTEGER,
        intervalSeconds: 1,
        backoffRate: 1,
        shouldRetry(error) {
          host.complain(error)
          return true
        },
      },
    )

  function work(ticket: Ticket): Promise<Outcome> {
    const { reconnectForMs } = ticket.settings
    const gapMs = Math.min(30_000, Math.max(100, reconnectForMs / 10))
    const most = 1 + Math.ceil(reconnectForMs / gapMs)
    return DBOS.runStep(() => host.work(ticket, { made: DBOS.stepStatus?.currentAttempt ?? most, most }), {
      name: ticket.action,
      retriesAllowed: true,
      maxAttempts: most,
      intervalSeconds: gapMs / 1000,
      backoffRate: 1,
      shouldRetry: (error) => error instanceof NotYet,
    })
  }

  function register<Input>(name: string, body: (input: Input) => Promise<void>): (input: Input) => Promise<void> {
    const listed = async (input: Input): Promise<void> => {
      const execution = { id: DBOS.workflowID }
      host.workflows.add(execution)
      await body(input).finally(() => host.workflows.delete(execution))
    }
    return DBOS.registerWorkflow(listed, { name })
  }

  const job = register('job', (id: string) =>
    host.during(async () => {
      let ticket = await change('begin', (tables, control) => begin(tables, control, id), 'cluster')
      while (ticket !== null) {
        const { action } = ticket
        const outcome = await work(ticket)
        const goOn: Change<Ticket | null> = async (tables, control) => {
          await record(tables, control, id, action, outcome)
          return await begin(tables, control, id)
        }
        // Only a cluster that is held can stop the fleet.
        ticket = await change('record', goOn, outcome.state === 'held' ? 'fleet' : 'cluster')
      }
    }),
  )

  /** A workflow's id is its claim on the cluster, and DBOS starts an id only once. */
  async function carryOut(jobs: readonly Job[]): Promise<void> {
    if (jobs.length === 0) return
    if (await DBOS.patch('enqueue-at-once')) await change('enqueue', (tables) => enqueue(tables, jobs))
    // A workflow that 0.5.0 began has a step for each job.
    else
      for (const { id, worker } of jobs)
        await DBOS.startWorkflow(job, { workflowID: id, queueName: queueOf(worker) })(id)
    const handles = jobs.map(({ id }) => DBOS.retrieveWorkflow(id))
    // Each look costs the database a row for every job that is left.
    await DBOS.waitAll(handles, { pollingIntervalMs: Math.max(pollMs, jobs.length) })
    await change('abandon', (tables) => abandon(tables, jobs))
  }

  register('plan', async (names: string[]) => {
    await carryOut(await change('claim', (tables, control) => claimPlans(tables, control, names)))
  })

  register('rollout', async (turn: number) => {
    for (;;) {
      const next = await change('decide', (tables, control) => decide(tables, control, turn))
      if (next === 'end') return
      await ('jobs' in next ? carryOut(next.jobs) : DBOS.sleep(Math.ceil(next.waitMs)))
    }
  })
}
