/** A fleet of simulated clusters in a folder, with its database. Workers and commands are the real program. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { stringify } from 'yaml'
import { Database } from '../../../src/fleet/database.ts'
import { type FleetStatus, readStatus } from '../../../src/fleet/status.ts'
import { type Happening, happen } from './history.ts'
import { startPostgres } from './postgres.ts'

const here = (path: string): string => fileURLToPath(new URL(path, import.meta.url))
export const mainFile = here('../../../src/cli/main.js')

export interface Shop extends NonNullable<Happening['nature']> {
  name: string
  hasAgent?: boolean
  hangs?: boolean
  /** More keys of its entry in fleet.yaml. */
  entry?: object
}

export const shopName = (index: number): string => `shop-${String(index + 1).padStart(4, '0')}`

export async function until(what: string, holds: () => unknown, limitMs = 600_000): Promise<void> {
  const endMs = Date.now() + limitMs
  while (!(await holds())) {
    if (Date.now() > endMs) throw new Error(`it did not happen in time: ${what}`)
    await sleep(150)
  }
}

export interface Started {
  child: ChildProcess
  stdout: string
  stderr: string
  /** The exit code. */
  ended: Promise<number | null>
}

export function makeShop(inventory: string, { name, hasAgent, hangs = false, entry: _, ...nature }: Shop): void {
  const agent = hasAgent ? '  - { name: a1, role: agent, address: 192.168.77.12 }\n' : ''
  const nodes = `nodes:\n  - { name: s1, role: server, address: 192.168.77.11 }\n${agent}`
  mkdirSync(dirname(inventory))
  writeFileSync(inventory, `cluster: { name: ${name} }\n${nodes}cilium: { version: 1.19.6, podCidr: keep }\n`)
  happen(inventory, { nature, hangs })
}

/** @param settings the keys of fleet.yaml */
export async function simulatedFleet(shops: readonly Shop[], settings: object, runbook = here('./runbook.ts')) {
  const postgres = await startPostgres()
  const folder = mkdtempSync(join(tmpdir(), 'fleet-'))
  const inventoryOf = (name: string): string => join(folder, name, 'inventory.yaml')
  for (const shop of shops) makeShop(inventoryOf(shop.name), shop)
  copyFileSync(runbook, join(folder, 'runbook.ts'))
  const configure = (more: object): void => {
    const clusters = shops.map(({ name, entry }) => ({ inventory: `${name}/inventory.yaml`, ...entry }))
    const fleet = { name: 'shops', database: postgres.url, runbook: './runbook.ts', ...settings, ...more, clusters }
    writeFileSync(join(folder, 'fleet.yaml'), stringify(fleet, { aliasDuplicateObjects: false }))
  }
  configure({})
  const database = new Database(postgres.url)
  const all: Started[] = []
  const kill = (): void => {
    for (const { child } of all) child.kill('SIGKILL')
  }
  const abandon = (): void => {
    kill()
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  }
  process.on('exit', abandon)

  let release = here('../../..')
  function start(...args: string[]): Started {
    const hooks =
      args[1] === 'worker' || args[0] !== 'fleet' ? ['--import', join(release, 'test/fleet/support/hooks.ts')] : []
    const env = {
      ...process.env,
      MIGRATE_DATABASE_URL: '',
      NODE_COMPILE_CACHE: here('../../../node_modules/.cache/fleet'),
    }
    const child = spawn(process.execPath, [...hooks, join(release, 'src/cli/main.js'), ...args], { cwd: folder, env })
    const started: Started = { child, stdout: '', stderr: '', ended: once(child, 'close').then(([code]) => code) }
    for (const stream of ['stdout', 'stderr'] as const) {
      child[stream].setEncoding('utf8').on('data', (text) => {
        started[stream] += text
      })
    }
    all.push(started)
    return started
  }

  return {
    folder,
    postgres,
    database,
    inventoryOf,
    configure,
    start,
    /** Commands and workers come from this checkout from now on. Without one: from today's. */
    useRelease(dir = here('../../..')): void {
      release = dir
    },
    /** `migrate fleet …` to its end. */
    async fleet(...args: string[]) {
      const started = start('fleet', ...args)
      return { code: await started.ended, stdout: started.stdout, stderr: started.stderr }
    },
    async worker(name: string, ...args: string[]): Promise<Started> {
      const started = start('fleet', 'worker', '--name', name, ...args)
      await until(`${name} is up`, () => {
        if (started.child.exitCode !== null) throw new Error(`${name} has ended: ${started.stderr}`)
        return started.stdout.includes(' is up')
      })
      return started
    },
    /** What `status --json` prints, without the start of a process. */
    status: (): Promise<FleetStatus> => readStatus(database, { names: [], labels: {} }),
    async [Symbol.asyncDispose]() {
      kill()
      process.off('exit', abandon)
      await Promise.all(all.map(({ ended }) => ended))
      await database[Symbol.asyncDispose]()
      await postgres[Symbol.asyncDispose]()
      rmSync(folder, { recursive: true })
    },
  }
}

export type SimulatedFleet = Awaited<ReturnType<typeof simulatedFleet>>
