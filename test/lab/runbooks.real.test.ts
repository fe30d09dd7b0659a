import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Lab } from '../../src/lab/lab.ts'
import { settledState } from './support/cluster-state.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { migrateUntil, mustMigrate } from './support/migrate.ts'

// What else can be done with a cluster on Cilium, until it is back on flannel: the tests build on each other, in this order.
const name = 'real-more'
let lab: Lab
let onFlannel: readonly string[]
let onCilium: readonly string[]

beforeAll(async () => {
  lab = await quietLab({ name, servers: 1, agents: 1 })
  onFlannel = await reach()
  await mustMigrate(lab, 'run', '--yes')
  onCilium = await reach()
})
afterAll(() => takeDown(name))

/** Without NodePorts: whom a policy sees behind one depends on the network (docs/traffic.md). */
const reach = async () => ((await settledState(lab)).reach ?? []).filter((line) => !line.includes(' > nodeport:'))

test('routing-mode-change is killed and resumed, and cilium-revert-to-vxlan takes it back', async () => {
  const native = ['--runbook', 'routing-mode-change', '--to', 'native']
  await migrateUntil(lab, 'task.afterApply:agents', 'run', '--yes', ...native)
  await mustMigrate(lab, 'resume', '--yes')
  expect(await reach()).toEqual(onCilium)
  expect(await mustMigrate(lab, 'plan', ...native)).toMatch(/Nothing to do/)
  await mustMigrate(lab, 'run', '--yes', '--runbook', 'cilium-revert-to-vxlan')
  expect(await reach()).toEqual(onCilium)
})

test('cilium-to-flannel is killed and resumed, and everyone reaches whom they reached on flannel', async () => {
  await migrateUntil(lab, 'task.afterApply:pods', 'run', '--yes', '--runbook', 'cilium-to-flannel')
  await mustMigrate(lab, 'resume', '--yes')
  expect(await reach()).toEqual(onFlannel)
  expect(await mustMigrate(lab, 'plan')).not.toMatch(/Nothing to do/)
})
