import { afterAll, beforeAll, expect, test } from 'vitest'
import { z } from 'zod'
import type { Lab } from '../../src/lab/lab.ts'
import { settledState } from './support/cluster-state.ts'
import { quietLab, takeDown } from './support/fresh-lab.ts'
import { onNode, serverOf } from './support/lab-access.ts'
import { migrateUntil, mustMigrate } from './support/migrate.ts'

// Node by node, on the smallest cluster with every kind of wave. In between, a node is drained by hand, as the plan suggests.
const name = 'drained'
const live = ['--runbook', 'k3s-flannel-to-cilium-live', '--policies', 'open']
let lab: Lab

beforeAll(async () => {
  lab = await quietLab({ name, servers: 1, agents: 2 })
  await settledState(lab)
})
afterAll(() => takeDown(name))

const podList = z.object({
  items: z.array(
    z.looseObject({
      metadata: z.looseObject({
        namespace: z.string(),
        name: z.string(),
        ownerReferences: z.array(z.looseObject({ kind: z.string() })).default([]),
      }),
      spec: z.looseObject({ nodeName: z.string().optional() }),
    }),
  ),
})

async function podsOn(node: string): Promise<z.infer<typeof podList>['items']> {
  const { items } = podList.parse(JSON.parse(await onNode(lab, serverOf(lab), 'k3s kubectl get pods -A -o json')))
  return items.filter(({ spec }) => spec.nodeName === node)
}

/** What `kubectl drain --ignore-daemonsets` does with the pods of ReplicaSets that have no budget; the stand-in of kubectl cannot. */
async function drain(node: string): Promise<string[]> {
  const isMovable = ({ metadata }: { metadata: { ownerReferences: { kind: string }[] } }) =>
    metadata.ownerReferences.some(({ kind }) => kind === 'ReplicaSet')
  const evicted = (await podsOn(node)).filter(isMovable).map(({ metadata }) => metadata)
  const calls = evicted.map(({ namespace, name: pod }) => `k3s kubectl -n ${namespace} delete pod ${pod}`)
  await onNode(lab, serverOf(lab), `set -e\n${calls.join('\n')}`)
  const gone = new Set(evicted.map(({ name: pod }) => pod))
  await expect
    .poll(async () => (await podsOn(node)).filter(({ metadata }) => gone.has(metadata.name)), { interval: 1_000 })
    .toEqual([])
  return [...gone]
}

test('a node that was drained by hand is moved with the pods that stayed on it', async () => {
  await migrateUntil(lab, 'step.afterCheckpoint:on-cilium-1', 'run', ...live, '--yes')
  expect((await drain('a1')).length).toBeGreaterThan(0)
  expect((await podsOn('a1')).length).toBeGreaterThan(0)
  expect(await mustMigrate(lab, 'resume', '--yes')).toMatch(/one of their pods no longer exists/)
  expect(await mustMigrate(lab, 'plan', ...live)).toMatch(/Nothing to do/)
})

test('the move node by node is rolled back from its end', async () => {
  await mustMigrate(lab, 'rollback', '--yes')
  for (const node of lab.nodes) {
    const links = await onNode(lab, node.name, 'ip -brief link')
    expect(links).toContain('flannel.1')
    expect(links).not.toContain('cilium')
  }
})
