/** Runs that earlier releases began, and this one ends. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Lab } from '../../src/lab/lab.ts'
import { checkOut } from '../support/earlier-release.ts'
import { type ClusterState, expectState, settledState } from './support/cluster-state.ts'
import { editInventory } from './support/edit-inventory.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { killed, mustMigrate, planOf } from './support/migrate.ts'

const name = 'update'
let lab: Lab
let before: ClusterState

beforeAll(async () => {
  // 0.1.0 knows no other datastore.
  lab = await quietLab({ name, servers: 1, agents: 1, datastore: 'etcd' })
  // The earlier releases know no such key, and their runs need no acceptance.
  editInventory(lab, (inventory) => inventory.delete('accept'))
  before = await settledState(lab)
})
afterAll(() => takeDown(name))

const releases = [
  ['35bf5ba', 'src/cli/main.ts'],
  ['e328a44', 'src/cli/main.js'],
  ['19fe9a13', 'src/cli/main.js'],
] as const

/** Each takes minutes. test/stored has the runs of all releases, without nodes. */
const chosen = process.env.ALL_RELEASES ? releases : releases.slice(-1)

test.for(chosen)('a run of %s, killed with K3s stopped, is resumed and rolled back', async ([commit, main]) => {
  // An earlier release can't read the journals that this one has written to.
  rmSync(join(lab.stateDir, '.migrate'), { recursive: true, force: true })
  const env = { MIGRATE_INVENTORY: lab.inventoryFile, MIGRATE_FAULT_POINT: 'task.afterApply:flags' }
  const old = await lab.run([process.execPath, join(await checkOut(commit), main), 'run', '--yes'], { env })
  expect(old.code, `${old.stdout}\n${old.stderr}`).toBe(killed)
  expect(await onNode(lab, 's1', 'systemctl show -P MainPID k3s')).toBe('0\n')

  const resumed = await mustMigrate(lab, 'resume', '--yes')
  expect(resumed).toMatch(/migrate 0\.\d+\.0 planned this run/)
  expect(resumed).toContain('the run is finished')
  expect((await planOf(lab)).steps).toEqual([])

  await mustMigrate(lab, 'rollback', '--yes')
  await expectState(lab, before)
})
