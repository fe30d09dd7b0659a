/** The owner changes Cilium in K3s' own way. */
import { beforeAll, expect, test } from 'vitest'
import { chartConfigKey } from './cluster/cilium.ts'
import { rest } from './owner/deeds.ts'
import type { Site } from './owner/site.ts'
import { flannelSite } from './sick/sites.ts'

const moved = flannelSite(1, false)
beforeAll(async () => expect(await moved.type('run')).toBeNull())

async function configure(site: Site, valuesContent: string, failurePolicy = 'reinstall') {
  const metadata = { name: 'cilium', namespace: 'kube-system' }
  const spec = { valuesContent, failurePolicy }
  site.state.objects[chartConfigKey] = { apiVersion: 'helm.cattle.io/v1', kind: 'HelmChartConfig', metadata, spec }
  await rest(site)
  return site
}
const metrics = 'prometheus: {enabled: true}'

test('no move begins under its values', async () => {
  const { plan } = await (await configure(flannelSite(1, false), metrics)).plan()
  expect(plan.findings.filter(({ level }) => level === 'blocks')).toMatchObject([{ id: 'cilium-chart-config' }])
})

test('a rollback refuses to drop its WireGuard', async () => {
  const site = await configure(moved.fork(), 'encryption: {enabled: true, type: wireguard}')
  expect(await site.type('rollback')).toMatch(/HelmChartConfig .* has set .*encryption.enabled.*unencrypted/)
  expect(site.state.nodes.s1.runs.flannel).toBe(false)
})

test('its failure policy does not close the way to flannel', async () => {
  const site = await configure(moved.fork(), metrics)
  expect(await site.type('rollback')).toBeNull()
  expect([site.state.nodes.s1.runs.flannel, site.state.cilium.release]).toEqual([true, null])
})

test('a stage is rolled back only when a failure would leave Cilium installed', async () => {
  const site = await configure(moved.fork(), metrics, 'abort')
  site.inventory = { ...site.inventory, cilium: { ...site.inventory.cilium, hubble: true } }
  expect(await site.type('run')).toBeNull()
  await configure(site, metrics)
  expect(await site.exit('rollback')).toEqual({ code: 3, error: expect.stringContaining('failurePolicy: reinstall') })
  await configure(site, metrics, 'abort')
  expect(await site.type('rollback')).toBeNull()
})

test('one that comes between two stages stops the run, but not its rollback to flannel', async () => {
  const site = flannelSite(1, true)
  expect(await site.type('run --until services')).toBeNull()
  await configure(site, metrics)
  expect(await site.type('resume')).toContain('failurePolicy: reinstall')
  expect(await site.type('rollback')).toBeNull()
  expect([site.state.nodes.s1.runs.flannel, site.state.cilium.release]).toEqual([true, null])
})
