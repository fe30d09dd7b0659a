import { expect, test } from 'vitest'
import type { Command } from '../../../src/access/ssh/node.ts'
import { ciliumRollback } from '../../../src/changes/cleanup/cilium.ts'
import { sysctlsRollback } from '../../../src/changes/cleanup/sysctls.ts'
import type { TaskContext, Undo } from '../../../src/engine/model.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { runbookOf } from '../../../src/run/chosen-runbook.ts'
import { FakeGuards } from '../../support/fake-guards.ts'
import { noKubeProxy, onFlannel, wanting } from '../../support/hosts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const facts = onFlannel(({ kernel }) =>
  Object.assign(kernel?.sysctls ?? {}, {
    'net.ipv4.conf.all.rp_filter': '2',
    'net.ipv4.ip_local_reserved_ports': '8080',
    'net.core.default_qdisc': 'fq_codel',
  }),
)

/** What each request restore-sysctls is given. */
async function restored<Change>(undo: Undo<World, Change>, change: Change, cilium = {}): Promise<string[][]> {
  const calls: string[][] = []
  const run = async ({ argv, stdin }: Command) => {
    if (argv.includes('restore-sysctls')) calls.push(JSON.parse(String(stdin)).saved)
    return { kind: 'exited', code: 0, stdout: '{}', stderr: '' }
  }
  const clean: Facts = someFacts()
  for (const node of Object.values(clean.nodes))
    Object.assign(node.netfilter, { ipsets: '', rulesets: { ...node.netfilter.rulesets, 'ip-nft': null } })
  const guards = new FakeGuards()
  const inventory = { ...someInventory, cilium: { ...someInventory.cilium, ...cilium } }
  const nodes = { get: (name: string) => ({ name, run }) }
  const world = { guards, clock: guards.clock, inventory, nodes, look: async () => clean } as unknown as World
  const task = { signal: new AbortController().signal, remainingMs: () => 60_000, progress() {} }
  if (!('run' in undo)) throw new Error('no undo')
  await undo.run(world, 'a1', change, task as unknown as TaskContext)
  return calls
}

test("the move's rollback restores what its agents set", async () => {
  const change = ciliumRollback.diff(facts, 'a1', undefined) ?? { remember: { existed: [] } }
  expect(await restored(ciliumRollback.undo, change)).toEqual([['net.ipv4.conf.all.rp_filter 2']])
  expect(await restored(ciliumRollback.undo, change, { kubeProxyReplacement: true })).toEqual([
    ['net.ipv4.conf.all.rp_filter 2', 'net.ipv4.ip_local_reserved_ports 8080'],
  ])
})

test("a stage's rollback restores only what that stage adds: Cilium goes on needing the rest", async () => {
  const { operation } = sysctlsRollback({}, noKubeProxy)
  expect(await restored(operation.undo, operation.diff(facts, 'a1'))).toEqual([
    ['net.ipv4.ip_local_reserved_ports 8080'],
  ])
})

test('the rollback of an earlier release, which saved none, restores none', async () => {
  expect(await restored(ciliumRollback.undo, { remember: { existed: [] } })).toEqual([])
  const { operation } = sysctlsRollback({}, noKubeProxy)
  expect(await restored(operation.undo, operation.diff(someFacts(), 'a1'))).toEqual([])
})

test('only stages that set sysctls have the step, and a rollback reaches it after their agents', () => {
  const { inventory } = wanting({ ...noKubeProxy, bandwidthManager: { enabled: true } }, facts)
  const ids = runbookOf('your-cilium', inventory)
    .phases({}, facts)
    .flatMap(({ steps }) => steps.filter(({ when }) => when?.(facts) !== false).map(({ id }) => id))
  expect(ids.flatMap((id, at) => (id.endsWith('sysctls-back') ? [id, ids[at + 1]] : []))).toEqual([
    'services-sysctls-back',
    'services-agents-back',
    'bandwidth-sysctls-back',
    'bandwidth-agents-back',
  ])
})
