import { afterAll, expect, test } from 'vitest'
import { expectState, settledState } from './support/cluster-state.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode } from './support/lab-access.ts'
import { mustMigrate } from './support/migrate.ts'

const name = 'real-etcd'
afterAll(() => takeDown(name))

test('three servers with etcd move and roll back', async () => {
  const lab = await quietLab({ name, servers: 3, agents: 0, say: console.log })
  expect((await onNode(lab, 's1', 'k3s kubectl get nodes')).match(/etcd/g)).toHaveLength(3)
  const before = await settledState(lab)
  await mustMigrate(lab, 'run', '--yes')
  await mustMigrate(lab, 'verify')
  await mustMigrate(lab, 'rollback', '--yes')
  await expectState(lab, before)
})
