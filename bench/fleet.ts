/**
 * Measures a fleet of simulated clusters on two workers: planning time, a worker's memory, the load on the database, and what
 * the fleet adds to the clusters' own time, and to the library's for the largest wave. Run it with: npx node bench/fleet.ts [CLUSTERS...]
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { makeShop, type SimulatedFleet, shopName, simulatedFleet } from '../test/fleet/support/fleet.ts'
import { historyOf } from '../test/fleet/support/history.ts'

/** About what a real move in place takes on one server. The fleet's cost for a wave is fixed, so a longer move makes its share smaller. */
const changeMs = 120_000
const largest = 500

/** With its children that have ended. */
function coreSeconds(pid: number | string | undefined): number {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? []
    return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0) / 100
  } catch {
    // A connection that has just ended.
    return 0
  }
}

const childrenOf = (pid: number): string[] =>
  readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ')
const peakMb = (pid: number | undefined): number =>
  Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024
const sum = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0)

async function timedSeconds(fleet: SimulatedFleet, ...args: string[]): Promise<number> {
  const startMs = Date.now()
  const { code, stdout, stderr } = await fleet.fleet(...args)
  if (code !== 0) throw new Error(`migrate fleet ${args.join(' ')}: exit code ${code}\n${stdout}${stderr}`)
  return (Date.now() - startMs) / 1000
}

/** A wave of new clusters, moved by two processes that have the library and no fleet. */
async function aloneSeconds({ folder, inventoryOf }: SimulatedFleet, count: number): Promise<number> {
  const names = Array.from({ length: count }, (_, index) => `alone-${index}`)
  for (const name of names) makeShop(inventoryOf(name), { name, changeMs })
  const execArgv = ['--import', join(import.meta.dirname, '../test/fleet/support/hooks.ts')]
  const children = [0, 1].map((half) => {
    const inventories = names.filter((_, index) => index % 2 === half).map(inventoryOf)
    return fork(join(import.meta.dirname, 'support/wave-alone.ts'), inventories, { cwd: folder, execArgv })
  })
  const answers = (): Promise<unknown> => Promise.all(children.map((child) => once(child, 'message')))
  for (const child of children) child.on('exit', (code) => code === 0 || process.exit(1))
  await answers()
  const startMs = Date.now()
  for (const child of children) child.send('move')
  await answers()
  return (Date.now() - startMs) / 1000
}

async function measure(count: number): Promise<Record<string, number>> {
  const shops = Array.from({ length: count }, (_, index) => ({ name: shopName(index), changeMs }))
  const runbook = join(import.meta.dirname, 'support/one-change.js')
  await using fleet = await simulatedFleet(shops, { waves: { largest, verifyFor: '0s' } }, runbook)
  const workers = await Promise.all(['w1', 'w2'].map((name) => fleet.worker(name, '--concurrency', `${largest / 2}`)))
  const pids = workers.map(({ child }) => child.pid)
  const [start] = await fleet.database.rows<{ lsn: string }>('select pg_current_wal_lsn() as lsn')
  const idleSeconds = sum(pids.map(coreSeconds))
  const planSeconds = await timedSeconds(fleet, 'plan')
  const planCoreSeconds = sum(pids.map(coreSeconds)) - idleSeconds
  console.error(`${count} clusters planned in ${planSeconds} s`)
  await timedSeconds(fleet, 'approve', (await fleet.status()).groups[0]?.id ?? '', '--yes')
  const runMs = Date.now()
  const runSeconds = await timedSeconds(fleet, 'run')
  const { clusters, counts } = await fleet.status()
  if (counts.moved !== count) throw new Error(`not all have moved: ${JSON.stringify(counts)}`)

  // A cluster's own time: from the first connection of its drift check to the end of the last of its run.
  const spanOf = ({ name }: { name: string }): { fromMs: number; toMs: number } => {
    const connections = historyOf(fleet.inventoryOf(name)).filter(({ openedMs = 0 }) => openedMs > runMs)
    return { fromMs: connections[0]?.openedMs ?? 0, toMs: connections.at(-1)?.atMs ?? 0 }
  }
  const waves = [...Map.groupBy(clusters, ({ wave }) => wave).values()].map((wave) => wave.map(spanOf))
  const own = sum(waves.map((wave) => Math.max(...wave.map(({ fromMs, toMs }) => toMs - fromMs)))) / 1000
  const ends = waves.map((wave) => Math.max(...wave.map(({ toMs }) => toMs)))
  const size = Math.max(...waves.map(({ length }) => length))
  // From the end of the wave before, so that the gap between the two counts.
  const ofSize = ends.flatMap((endMs, at) => (waves[at]?.length === size ? endMs - (ends[at - 1] ?? runMs) : []))
  const waveSeconds = sum(ofSize) / ofSize.length / 1000
  const [load] = await fleet.database.rows<Record<string, number>>(
    `select xact_commit::float8 as transactions, (tup_inserted + tup_updated)::float8 as "rows written",
       (pg_wal_lsn_diff(pg_current_wal_lsn(), $1) / 1e6)::float8 as "WAL, MB",
       (pg_database_size(datname) / 1e6)::float8 as "database, MB"
     from pg_stat_database where datname = current_database()`,
    start?.lsn,
  )
  const postgres = fleet.postgres.pid()
  const figures = {
    'plan, s': planSeconds,
    "plan, workers' core s": planCoreSeconds,
    'run, s': runSeconds,
    waves: waves.length,
    "the waves' slowest clusters, s": own,
    'the fleet adds, %': (100 * (runSeconds - own)) / own,
    "run, workers' core s": sum(pids.map(coreSeconds)) - idleSeconds - planCoreSeconds,
    'peak of a worker, MB': Math.max(...pids.map(peakMb)),
    "PostgreSQL's core s": sum([postgres, ...childrenOf(postgres)].map(coreSeconds)),
    ...load,
    'status with the page, s': await timedSeconds(fleet, 'status', '--html', 'fleet.html'),
  }
  const alone = await aloneSeconds(fleet, size)
  const compared = {
    'the largest wave, clusters': size,
    'in the fleet, s': waveSeconds,
    'by the library alone, s': alone,
    'the fleet adds to that, %': (100 * (waveSeconds - alone)) / alone,
  }
  return Object.fromEntries(
    Object.entries({ ...figures, ...compared }).map(([name, figure]) => [name, Math.round(figure * 10) / 10]),
  )
}

process.on('SIGINT', () => process.exit(130))
for (const count of process.argv.length > 2 ? process.argv.slice(2).map(Number) : [500, 5000]) {
  console.log(`${count} clusters`)
  console.table(await measure(count))
}
