/** The two ways in which npm installs, each outside the clone, against a practice cluster. A git address gives the last commit. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { toolVersion } from '../../src/base/version.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { type ClusterState, expectState, settledState } from './support/cluster-state.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { npm, PATH } from './support/npm.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'installed-'))
const name = 'installed'
let lab: Lab
let before: ClusterState

beforeAll(async () => {
  lab = await quietLab({ name, servers: 1, agents: 0 })
  before = await settledState(lab)
})
afterAll(async () => {
  await takeDown(name)
  rmSync(folder, { recursive: true })
})

const ways: Record<string, (dir: string) => Promise<string>> = {
  async git(dir) {
    await npm(dir, 'install', '--prefix', dir, `git+file://${root}`)
    return join(dir, 'node_modules/.bin')
  },
  async pack(dir) {
    await npm(root, 'pack', '--pack-destination', dir)
    await npm(dir, 'install', '--global', '--prefix', dir, `./${readdirSync(dir)[0]}`)
    return join(dir, 'bin')
  },
}

test.each(Object.entries(ways))('installed by %s, it plans, runs and rolls back', async (way, install) => {
  const dir = join(folder, way)
  mkdirSync(dir)
  const bin = await install(dir)
  const typed = async (program: string, ...args: string[]) => {
    const env = { PATH, MIGRATE_INVENTORY: lab.inventoryFile }
    const { code, stdout, stderr } = await lab.run([join(bin, program), ...args], { cwd: dir, env })
    expect(code, `${program} ${args.join(' ')}\n${stdout.slice(-3000)}\n${stderr}`).toBe(0)
    return stdout
  }
  expect(await typed('cni-migrate', '--version')).toBe(`${toolVersion()}\n`)
  await typed('migrate', 'plan', '-o', 'plan.json')
  expect(await typed('migrate', 'run', 'plan.json', '--yes')).toContain('the run is finished')
  await typed('cni-migrate', 'rollback', '--yes')
  await expectState(lab, before)
})
