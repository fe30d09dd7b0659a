/** Debian's PostgreSQL in a folder of its own. It listens only on a socket there. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { mustRun } from '../../../src/base/program.ts'
import { installMissing } from '../../../src/lab/host.ts'

const programs = (): string | undefined => globSync('/usr/lib/postgresql/*/bin/initdb').map(dirname).sort().at(-1)

export const hasPostgres = (): boolean => programs() !== undefined

/** The package would create and start a server for the whole machine. A setting that stands while it installs prevents that. */
export async function installPostgres(say: (line: string) => void): Promise<void> {
  if (hasPostgres()) return
  if (process.getuid?.() !== 0 || !existsSync('/usr/bin/apt-get'))
    throw new Error("Debian's or Ubuntu's PostgreSQL is missing. Install it: sudo apt-get install postgresql")
  const setting = '/etc/postgresql-common/createcluster.d/cni-migrate.conf'
  mkdirSync(dirname(setting), { recursive: true })
  writeFileSync(setting, 'create_main_cluster = false\n')
  try {
    await installMissing([['postgresql', '']], 'a fleet needs a database', say)
  } finally {
    rmSync(setting)
  }
}

export interface Postgres extends AsyncDisposable {
  url: string
  pid(): number
  start(): Promise<void>
  /** As a crash does: the next start recovers from the log. */
  stop(): Promise<void>
  dump(): Promise<string>
}

export async function startPostgres(): Promise<Postgres> {
  await installPostgres(console.log)
  const folder = mkdtempSync(join(tmpdir(), 'fleet-db-'))
  const program = (name: string): string => join(programs() ?? '', name)
  // It refuses to run as root.
  const idOf = async (option: string) => Number(await mustRun(['id', option, 'postgres']))
  const user = process.getuid?.() === 0 ? { uid: await idOf('-u'), gid: await idOf('-g') } : null
  if (user !== null) chownSync(folder, user.uid, user.gid)
  const launch = (name: string, ...args: string[]) =>
    spawn(program(name), ['-D', join(folder, 'data'), ...args], {
      ...user,
      cwd: folder,
      env: { LC_ALL: 'C' },
      stdio: ['ignore', 'ignore', 'pipe'],
    })
  const made = launch('initdb', '-U', 'migrate', '-A', 'trust', '-E', 'UTF8', '--no-sync')
  made.stderr.pipe(process.stderr)
  if ((await once(made, 'exit'))[0] !== 0) throw new Error('initdb failed')
  let server: ReturnType<typeof launch> | undefined
  const start = (): Promise<void> =>
    new Promise((resolve, reject) => {
      let said = ''
      server = launch('postgres', '-k', folder, '-c', 'listen_addresses=')
      server.on('exit', () => reject(new Error(`PostgreSQL has ended: ${said}`)))
      server.stderr.on('data', (text) => {
        said = `${said}${text}`.slice(-2000)
        if (said.includes('ready to accept connections')) resolve()
      })
    })
  const kill = (): void => void server?.kill('SIGQUIT')
  const stop = async (): Promise<void> => {
    if (server?.exitCode === null && server.signalCode === null) await Promise.all([once(server, 'exit'), kill()])
  }
  const abandon = (): void => {
    kill()
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  }
  process.on('exit', abandon)
  await start()
  return {
    url: `postgres://migrate@localhost/postgres?host=${folder}`,
    pid: () => server?.pid ?? 0,
    start,
    stop,
    async dump() {
      const file = join(folder, 'dump.sql')
      await mustRun([program('pg_dump'), '-h', folder, '-U', 'migrate', '-f', file, 'postgres'])
      return readFileSync(file, 'utf8')
    },
    async [Symbol.asyncDispose]() {
      await stop()
      process.off('exit', abandon)
      rmSync(folder, { recursive: true })
    },
  }
}
