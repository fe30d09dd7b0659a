/** Two practice clusters move as a fleet, from the packed package. Each has a network of its own, and a worker in it. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { run } from '../../src/base/program.ts'
import { Database } from '../../src/fleet/database.ts'
import type { FleetStatus } from '../../src/fleet/status.ts'
import { until } from '../fleet/support/fleet.ts'
import { startPostgres } from '../fleet/support/postgres.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { npm, PATH } from './support/npm.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const names = ['fleet-north', 'fleet-south']

test('two practice clusters are planned, approved at once, and moved in two waves', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'installed-fleet-'))
  onTestFinished(async () => {
    for (const name of names) await takeDown(name)
    rmSync(folder, { recursive: true })
  })
  await npm(root, 'pack', '--pack-destination', folder)
  await npm(folder, 'install', '--prefix', folder, `./${readdirSync(folder)[0]}`)
  const migrate = join(folder, 'node_modules/.bin/migrate')
  const options = { cwd: folder, env: { PATH } }
  await using postgres = await startPostgres()
  await using database = new Database(postgres.url)
  const labs = await Promise.all(names.map((name) => quietLab({ name, servers: 1, agents: 0 })))
  const clusters = labs.map(({ name, inventoryFile }) => ({ inventory: inventoryFile, worker: name }))
  const fleet = { name: 'practice', database: postgres.url, waves: { verifyFor: '1s' }, clusters }
  writeFileSync(join(folder, 'fleet.yaml'), stringify(fleet))
  const typed = async (...args: string[]) => {
    const { code, stdout, stderr } = await run([migrate, 'fleet', ...args], options)
    console.log(`$ migrate fleet ${args.join(' ')}\n${stderr}${args.includes('--json') ? '' : stdout}`)
    expect(code, stdout + stderr).toBe(0)
    return stdout
  }
  const status = async (): Promise<FleetStatus> => JSON.parse(await typed('status', '--json'))

  await typed('status')
  const workers = labs.map((lab) => lab.run([migrate, 'fleet', 'worker', '--name', lab.name], options))
  try {
    const up = async () => (await database.workers()).filter(({ seenMs }) => seenMs !== null)
    await until('both workers are up', async () => (await up()).length === 2, 120_000)
    await typed('plan')
    const { groups } = await status()
    expect(groups.map((group) => group.clusters)).toEqual([names])
    await typed('approve', groups[0]?.id ?? '', '--yes')
    await typed('run')
    expect((await status()).clusters.map(({ state, wave }) => `${state} ${wave}`)).toEqual(['moved 1', 'moved 2'])
    const dump = await postgres.dump()
    for (const lab of labs) {
      const links = await onNode(lab, 's1', 'ip -brief link')
      expect([links.includes('cilium_host'), links.includes('flannel.1')]).toEqual([true, false])
      const token = (await onNode(lab, 's1', 'cat /var/lib/rancher/k3s/server/token')).trim()
      expect(dump).not.toContain(token.split(':').at(-1))
    }
  } finally {
    for (const { processes } of await database.workers()) for (const { pid } of processes) process.kill(pid, 'SIGKILL')
    await Promise.all(workers)
  }
})
