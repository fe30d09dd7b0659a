import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Lab, power } from '../../src/lab/lab.ts'
import { type ClusterState, expectState, settledState } from './support/cluster-state.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { mustMigrate } from './support/migrate.ts'
import { migrateWhile } from './support/migrate-while.ts'
import { everyNodeReady } from './support/nodes-ready.ts'

// Three servers: etcd keeps its quorum while one of them is off. The tests build on each other, in this order.
const name = 'real-off'
let lab: Lab
let before: ClusterState

beforeAll(async () => {
  lab = await quietLab({ name, servers: 3, agents: 0 })
  expect((await onNode(lab, 's1', 'k3s kubectl get nodes')).match(/etcd/g)).toHaveLength(3)
  before = await settledState(lab)
})
afterAll(() => takeDown(name))

/** `migrate` does not succeed, whether it stops by itself or is killed at the step's end. */
async function losingPower(args: readonly string[], stepId: string): Promise<void> {
  const { code, stdout } = await migrateWhile(lab, args, stepId, () => power(name, 's3', 'off'))
  expect(code, stdout.slice(-2_000)).not.toBe(0)
  await power(name, 's3', 'on')
  await everyNodeReady(lab, 's1')
}

test('a server loses its power while pods move, and once it is back a resume ends the run', async () => {
  await losingPower(['run', '--yes'], 'pods')
  await mustMigrate(lab, 'resume', '--yes')
  await mustMigrate(lab, 'verify')
})

test('it loses its power in the rollback too, and once it is back the next rollback restores everything', async () => {
  await losingPower(['rollback', '--yes'], 'policies-on')
  await mustMigrate(lab, 'rollback', '--yes')
  await expectState(lab, before)
})
