import { expect, test } from 'vitest'
import { clusterProblem } from '../../../src/cluster/k3s/cluster-health.ts'
import { isBlocking } from '../../../src/engine/model.ts'
import { plan } from '../../../src/engine/planner.ts'
import type { Inventory } from '../../../src/inventory/schema.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'
import { onSqlite } from '../../support/sqlite.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const planned = (facts: Facts, inventory: Inventory) =>
  plan(runbookOf('k3s-flannel-to-cilium', inventory), {}, facts, meta)
const backups = ({ steps }: ReturnType<typeof planned>) =>
  steps.map(({ stepId }) => stepId).filter((id) => /snapshot|-backup/.test(id))

const isKept = ({ name }: { name: string }) => name === 's1' || name === 'a1'
const small = { ...someInventory, nodes: someInventory.nodes.filter(isKept), lifeboat: 's1' }

function defaultInstall(): Facts {
  const facts = onSqlite(someFacts())
  facts.nodes = Object.fromEntries(Object.entries(facts.nodes).filter(([name]) => isKept({ name })))
  facts.kube.nodes = facts.kube.nodes.filter(isKept)
  facts.kube.pods = facts.kube.pods.filter(({ node }) => isKept({ name: node ?? '' }))
  return facts
}

function withDatabase(): Facts {
  const facts = onSqlite(someFacts())
  facts.kube.leases = someFacts().kube.leases
  for (const { k3s, etcd } of Object.values(facts.nodes))
    if (etcd) k3s.flags['datastore-endpoint'] = { value: '***', from: '/etc/rancher/k3s/config.yaml' }
  for (const { name, annotations } of facts.kube.nodes)
    if (facts.nodes[name].etcd) annotations['k3s.io/node-args'] = '["server","--datastore-endpoint","********"]'
  return facts
}

test('a server with SQLite and an agent get a plan with a backup, and no word of etcd', () => {
  const made = planned(defaultInstall(), small)
  expect(made.findings.filter(isBlocking)).toEqual([])
  expect(backups(made)).toEqual(['sqlite-backup'])
  expect(JSON.stringify([made.findings, made.steps]).match(/.{0,60}(etcd|quorum|leader).{0,20}/gi)).toBeNull()
})

test('with SQLite, a healthy cluster has no leases of controllers, but its API must answer', () => {
  const facts = defaultInstall()
  expect(clusterProblem(facts)).toBeNull()
  facts.kube.reachable = false
  expect(clusterProblem(facts)).toMatch(/the API does not answer/)
})

test('etcd gets its snapshot only', () => {
  expect(backups(planned(someFacts(), someInventory))).toEqual(['etcd-snapshot'])
})

test('an external database blocks until the inventory names a backup, which the plan then shows', () => {
  expect(planned(withDatabase(), someInventory).findings.filter(isBlocking)).toMatchObject([
    { fix: expect.stringContaining('k3s.databaseBackup') },
  ])
  const made = planned(withDatabase(), {
    ...someInventory,
    k3s: { harmlessFlags: [], databaseBackup: 'db1:/k3s.dump' },
  })
  expect(made.findings.filter(isBlocking)).toEqual([])
  expect(backups(made)).toEqual(['database-backup'])
  const step = (id: string) => made.steps.find(({ stepId }) => stepId === id)
  expect(step('database-backup')?.tasks[0]?.rendering.notes?.join()).toContain('db1:/k3s.dump')
  // Without a quorum, the API is down only when the last server has stopped.
  expect(step('stop-servers')?.outage?.lasts?.targets).toBe(3)
})
