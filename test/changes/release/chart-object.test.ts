import { expect, test } from 'vitest'
import type { KubeApi, KubeObject } from '../../../src/access/kube/api.ts'
import { installerOf } from '../../../src/changes/release/installers.ts'
import { keptByHelm } from '../../../src/cluster/values/safeguards.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { memoryBackups } from '../../support/memory-backups.ts'

test("K3s' helm controller is reminded of the HelmChart object when its Job has uninstalled Cilium, not before", async () => {
  const clock = new ToyClock()
  const startedMs = clock.nowMs()
  const hasSucceeded = () => clock.nowMs() >= startedMs + 20_000
  let chart: KubeObject | null = {
    apiVersion: 'helm.cattle.io/v1',
    kind: 'HelmChart',
    metadata: { name: 'cilium' },
    spec: { bootstrap: true },
  }
  const remindedMs: number[] = []
  const deleted: string[] = []
  const kube: Partial<KubeApi> = {
    async get({ kind }, name) {
      if (kind === 'HelmChart') return chart
      if (kind === 'Secret') return null
      if (kind === 'Namespace') return { apiVersion: 'v1', kind, metadata: { name, annotations: keptByHelm } }
      expect(`${kind} ${name}`).toBe('Job helm-delete-cilium')
      const status = hasSucceeded() ? { succeeded: 1 } : {}
      return { apiVersion: 'batch/v1', kind, metadata: { name }, status }
    },
    list: async () => [],
    delete: async ({ kind }, name) => void deleted.push(`${kind} ${name}`),
    async patch() {
      if (chart === null) throw new Error('patched after it was gone')
      remindedMs.push(clock.nowMs() - startedMs)
      const now = chart
      if (hasSucceeded()) chart = null
      return now
    },
  }
  await installerOf({ kube, clock, backups: memoryBackups() } as unknown as World, 'helm-chart-object').remove(
    noting(new Map()),
  )
  expect(chart).toBeNull()
  expect(deleted).toEqual(['HelmChart cilium', 'Namespace cilium-secrets'])
  expect(remindedMs).toHaveLength(1)
  // The controller needs 3 s to delete the object. A change in that time makes it uninstall again.
  expect(remindedMs[0]).toBeGreaterThan(23_000)
  expect(clock.nowMs() - startedMs).toBeLessThan(30_000)
})
