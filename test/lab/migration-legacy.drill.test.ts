import { readFileSync, writeFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { outagesOf, summarize } from '../../src/evidence/outages/outages.ts'
import type { Lab } from '../../src/lab/lab.ts'
import { type ClusterState, expectState, settledState } from './support/cluster-state.ts'
import { freshLab, takeDown } from './support/fresh-lab.ts'
import { attemptsOfNewestRun, migrate, mustMigrate, type PlanJson, planOf } from './support/migrate.ts'
import { expectPlanted, plant } from './support/planted.ts'
import { quietCronJob } from './support/workload.ts'

// The other order, on the port that flannel leaves to it, the other iptables, the flags in the other place, policies audited first.
const name = 'e2el'
const order = ['--order', 'flannel-first']
let lab: Lab
let planFile: string
let planted: Record<string, string[]>
let before: ClusterState
let firstPlan: PlanJson

beforeAll(async () => {
  lab = await freshLab({ name, servers: 1, agents: 1, iptables: 'legacy', k3sConfig: 'execstart' })
  const inventory = readFileSync(lab.inventoryFile, 'utf8')
  writeFileSync(
    lab.inventoryFile,
    inventory.replace(/^cilium:\n/m, 'cilium:\n  tunnelPort: 8472\n  auditPolicies: true\n'),
  )
  planFile = `${lab.stateDir}/plan.json`
  await quietCronJob(lab)
  planted = await plant(lab)
  before = await settledState(lab)
  firstPlan = await planOf(lab, ...order, '-o', planFile)
})
afterAll(() => takeDown(name))

test('a run that stops with K3s stopped says that the cluster is not safe, and so does status', async () => {
  const notSafe =
    /Do not leave the cluster in this state:\n +K3s is stopped on a1\..*\n +NetworkPolicies may not be enforced/
  const { code, stderr } = await migrate(lab, ['run', planFile, '--yes', '--until', 'stop-agents'])
  expect({ code, stderr }).toEqual({ code: exitCodes.stopped, stderr: expect.stringMatching(notSafe) })
  expect(await mustMigrate(lab, 'status')).toMatch(notSafe)
})

test('the order flannel-first on iptables-legacy, with the flags in ExecStart, changes nothing else and ends the move', async () => {
  await mustMigrate(lab, 'resume', '--yes')
  expect(await mustMigrate(lab, 'status')).not.toContain('Do not leave the cluster')
  await expectPlanted(lab, planted)
  const pairs = outagesOf(attemptsOfNewestRun(lab))
  const measured = summarize(pairs)
  expect(measured.working).toBeGreaterThanOrEqual(15)
  expect(measured.interrupted).toBeGreaterThan(5)
  expect(pairs.filter(({ outages }) => outages.at(-1)?.endMs === null)).toEqual([])
  expect(await mustMigrate(lab, 'plan', ...order)).toMatch(/Nothing to do/)
})

test('a rollback restores everything', async () => {
  await mustMigrate(lab, 'rollback', '--yes')
  await expectState(lab, before)
  await expectPlanted(lab, planted)
  expect((await planOf(lab, ...order)).changesDigest).toBe(firstPlan.changesDigest)
})
