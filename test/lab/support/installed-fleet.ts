/** Practice clusters as a fleet, with the packed package. Each has a network of its own, and a worker in it. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { stringify } from 'yaml'
import { type Ended, run } from '../../../src/base/program.ts'
import { Database } from '../../../src/fleet/database.ts'
import type { FleetStatus } from '../../../src/fleet/status.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import { until } from '../../fleet/support/fleet.ts'
import { startPostgres } from '../../fleet/support/postgres.ts'
import { onNode } from './lab-access.ts'
import { installPackage, PATH } from './npm.ts'

/** Workers, database and folder end with the test. @param waves as in fleet.yaml */
export async function installedFleet(labs: readonly Lab[], waves: object) {
  const folder = mkdtempSync(join(tmpdir(), 'installed-fleet-'))
  const postgres = await startPostgres()
  const database = new Database(postgres.url)
  const running = new Map<string, Promise<Ended>>()
  onTestFinished(async () => {
    for (const { name, processes } of running.size > 0 ? await database.workers() : [])
      for (const { pid } of running.has(name) ? processes.slice(-1) : []) process.kill(pid, 'SIGKILL')
    await Promise.all(running.values())
    await database[Symbol.asyncDispose]()
    await postgres[Symbol.asyncDispose]()
    rmSync(folder, { recursive: true })
  })
  const migrate = join(await installPackage(folder), 'migrate')
  const clusters = labs.map(({ name, inventoryFile }) => ({ inventory: inventoryFile, worker: name }))
  writeFileSync(join(folder, 'fleet.yaml'), stringify({ name: 'practice', database: postgres.url, waves, clusters }))

  /** `migrate fleet …`, which must succeed. */
  async function typed(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await run([migrate, 'fleet', ...args], { cwd: folder, env: { PATH } })
    console.log(`$ migrate fleet ${args.join(' ')}\n${stderr}${args.includes('--json') ? '' : stdout}`)
    expect(code, stdout + stderr).toBe(0)
    return stdout
  }
  const status = async (): Promise<FleetStatus> => JSON.parse(await typed('status', '--json'))
  await typed('status')

  return {
    typed,
    status,
    database,
    /** Resolves when it is up. `killAt`: the fault point that kills it. */
    async worker(lab: Lab, killAt?: string): Promise<{ ended: Promise<Ended> }> {
      const options = { cwd: folder, env: { PATH, MIGRATE_FAULT_POINT: killAt } }
      const startMs = Date.now()
      const ended = lab.run([migrate, 'fleet', 'worker', '--name', lab.name], options).then((result) => {
        running.delete(lab.name)
        console.log(`the worker ${lab.name} has ended:\n${result.stdout}${result.stderr}`)
        return result
      })
      running.set(lab.name, ended)
      const isUp = async () =>
        (await database.workers()).some(({ name, seenMs }) => name === lab.name && (seenMs ?? 0) > startMs)
      await until(`the worker ${lab.name} is up`, isUp, 120_000)
      return { ended }
    },
    /** All plans must be one group. */
    async planAndApprove(): Promise<void> {
      await typed('plan')
      const { groups } = await status()
      expect(groups.map((group) => group.clusters)).toEqual([labs.map(({ name }) => name)])
      await typed('approve', groups[0]?.id ?? '', '--yes')
    },
    /** In two waves, and with no token in the database. */
    async expectMoved(): Promise<void> {
      expect((await status()).clusters.map(({ state, wave }) => `${state} ${wave}`)).toEqual(['moved 1', 'moved 2'])
      const dump = await postgres.dump()
      for (const lab of labs) {
        expect(await networksOf(lab)).toEqual(['cilium_host'])
        const token = (await onNode(lab, 's1', 'cat /var/lib/rancher/k3s/server/token')).trim()
        expect(dump).not.toContain(token.split(':').at(-1))
      }
    },
  }
}

/** Which of Cilium's and flannel's links the server has. */
export async function networksOf(lab: Lab): Promise<string[]> {
  const links = await onNode(lab, 's1', 'ip -brief link')
  return ['cilium_host', 'flannel.1'].filter((link) => links.includes(link))
}
