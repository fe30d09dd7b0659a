/** Runs that earlier releases began, and this one ends. They come from git's history, so a shallow clone can't run this. */
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { mustRun } from '../../src/base/program.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { type ClusterState, expectState, settledState } from './support/cluster-state.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { killed, mustMigrate, planOf } from './support/migrate.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
const name = 'update'
let lab: Lab
let before: ClusterState

beforeAll(async () => {
  // 0.1.0 knows no other datastore.
  lab = await quietLab({ name, servers: 1, agents: 1, datastore: 'etcd' })
  before = await settledState(lab)
})
afterAll(() => takeDown(name))

/** With today's dependencies, which include those of each release so far. */
async function checkOut(commit: string): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), 'release-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  await mustRun(['git', 'archive', '-o', join(dir, 'source.tar'), commit], { cwd: root })
  await mustRun(['tar', '-xf', 'source.tar'], { cwd: dir })
  symlinkSync(join(root, 'node_modules'), join(dir, 'node_modules'))
  return dir
}

test.each([
  ['35bf5ba', 'src/cli/main.ts'],
  ['e328a44', 'src/cli/main.js'],
])('a run of %s, killed with K3s stopped, is resumed to its end and rolled back', async (commit, main) => {
  // An earlier release can't read the journals that this one has written to.
  rmSync(join(lab.stateDir, '.migrate'), { recursive: true, force: true })
  const env = { MIGRATE_INVENTORY: lab.inventoryFile, MIGRATE_FAULT_POINT: 'task.afterApply:flags' }
  const old = await lab.run([process.execPath, join(await checkOut(commit), main), 'run', '--yes'], { env })
  expect(old.code, `${old.stdout}\n${old.stderr}`).toBe(killed)
  expect(await onNode(lab, 's1', 'systemctl show -P MainPID k3s')).toBe('0\n')

  const resumed = await mustMigrate(lab, 'resume', '--yes')
  expect(resumed).toContain('migrate 0.1.0 planned this run')
  expect(resumed).toContain('the run is finished')
  expect((await planOf(lab)).steps).toEqual([])

  await mustMigrate(lab, 'rollback', '--yes')
  await expectState(lab, before)
})
