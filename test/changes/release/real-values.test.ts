import { expect, test } from 'vitest'
import { parse } from 'yaml'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { realValues } from '../../../src/changes/release/real-values.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { memoryBackups } from '../../support/memory-backups.ts'
import { someInventory } from '../../support/some-facts.ts'

const written = '# ours\nbpf: { masquerade: yes } # see the wiki\nroutingMode: tunnel\n'

/** A cluster whose HelmChart object has these values. */
function worldWith(chart: { values: string }): World {
  const spec = () => ({ valuesContent: chart.values, version: '1.18.0' })
  const kube: Partial<KubeApi> = {
    get: async ({ kind, apiVersion }, name) =>
      kind === 'HelmChart' ? { apiVersion, kind, metadata: { name }, spec: spec() } : null,
  }
  return { inventory: someInventory, kube, backups: memoryBackups() } as unknown as World
}

test('what a plan hides in a comment from migrate, but not from helm, is not sent', async () => {
  const planned = 'bpf: { masquerade: yes }\nroutingMode: native # a\u0085image: {override: evil}\u0085# b\n'
  expect(await realValues(worldWith({ values: written }), planned)).toBe(
    '# ours\nbpf: { masquerade: yes } # see the wiki\nroutingMode: native\n',
  )
})

test('values mean what helm takes them to mean', async () => {
  const sent = await realValues(worldWith({ values: 'mode: 0644\na: 1\n' }), 'mode: 0644\na: 2\nb: on\n')
  expect(sent).toBe('mode: 0644\na: 2\nb: true\n')
})

test('a rollback sends what the chart had, as it was written', async () => {
  const chart = { values: written }
  const world = worldWith(chart)
  chart.values = await realValues(world, 'bpf: { masquerade: yes }\nroutingMode: native\n')
  expect(parse(chart.values)).toMatchObject({ routingMode: 'native' })
  expect(await realValues(world, JSON.stringify(parse(written)))).toBe(written)
})
