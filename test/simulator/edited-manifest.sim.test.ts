/** An edit that a restart of K3s would undo survives a run with `--yes`, and its rollback. */
import { expect, test } from 'vitest'
import { inventoryOf } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import { Site } from './owner/site.ts'
import { Simulation } from './simulation.ts'

function edited(scenario, values?: object): Site {
  const plain = inventoryOf(scenario)
  const wanted = values && { file: 'values.yaml', values, lines: {}, release: {} }
  const site = new Site(new Simulation(makeCluster(scenario, 1)), { ...plain, cilium: { ...plain.cilium, wanted } })
  site.state.nodes.s1.manifest = { isEdited: true, isSkipped: false }
  return site
}

async function keepsTheEdit(site: Site, line: string): Promise<void> {
  const { starts } = site.state.nodes.s1.unit
  expect(await site.type(line), line).toBeNull()
  expect(site.state.nodes.s1.unit.starts, line).toBeGreaterThan(starts)
  expect(site.state.nodes.s1.manifest, line).toEqual({ isEdited: true, isSkipped: false })
}

const small = { ...inPlace, servers: 1, agents: 1 }

test.each([
  ['the default move', small],
  ['the move that restarts pods', { ...small, order: 'staged' }],
])('%s', async (_, scenario) => {
  const site = edited(scenario)
  await keepsTheEdit(site, 'run')
  await keepsTheEdit(site, 'rollback')
})

test('a later run that replaces kube-proxy', async () => {
  const site = edited(small)
  await keepsTheEdit(site, 'run')
  const { inventory } = edited(small, {
    kubeProxyReplacement: true,
    envoy: { enabled: false },
    hubble: { enabled: false },
  })
  site.inventory = { ...inventory, digests: ['with values'] }
  await keepsTheEdit(site, 'run')
  await keepsTheEdit(site.fork(), 'rollback')
  await keepsTheEdit(site, 'rollback --to flannel')
})

test('an edit in the trial stops the commit', async () => {
  const site = edited(small)
  site.state.nodes.s1.manifest.isEdited = false
  expect(await site.type('run --until trial')).toBeNull()
  site.state.nodes.s1.manifest.isEdited = true
  expect(await site.type('resume')).toContain('"manifest-applied:coredns.yaml"')
  expect(site.state.nodes.s1.manifest.isEdited).toBe(true)
  site.inventory = { ...site.inventory, accept: [...site.inventory.accept, 'manifest-applied:coredns.yaml'] }
  site.runs[0].of = { ...site.runs[0].of, inventory: site.inventory }
  expect(await site.type('resume')).toBeNull()
})
