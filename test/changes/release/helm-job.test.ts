import { expect, test } from 'vitest'
import type { KubeApi } from '../../../src/access/kube/api.ts'
import { letHelmJobStart } from '../../../src/changes/release/helm-job.ts'

test("a waiting helm Job tolerates the servers' taints and cordons, but not a server that is down", async () => {
  const own = { key: 'CriticalAddonsOnly', operator: 'Exists' }
  const waiting = { metadata: { name: 'waiting' }, spec: { tolerations: [own] } }
  const taints = (...keys: string[]) => ({ spec: { taints: keys.map((key) => ({ key, effect: 'NoSchedule' })) } })
  const servers = [
    taints('node.kubernetes.io/unschedulable', 'node.cilium.io/agent-not-ready', 'CriticalAddonsOnly'),
    taints('node.kubernetes.io/unreachable', 'node.cilium.io/agent-not-ready'),
  ]
  const patched: string[] = []
  const kube = {
    list: async ({ kind }: { kind: string }) =>
      kind === 'Node' ? servers : [waiting, { metadata: { name: 'done' }, spec: { nodeName: 's1' } }],
    async patch(_kind: unknown, name: string, _namespace: string, patch: object) {
      patched.push(name)
      Object.assign(waiting, patch)
    },
  } as unknown as KubeApi
  await letHelmJobStart(kube)
  await letHelmJobStart(kube)
  expect(patched).toEqual(['waiting'])
  expect(waiting.spec.tolerations).toEqual([
    own,
    { key: 'node.kubernetes.io/unschedulable', operator: 'Exists' },
    { key: 'node.cilium.io/agent-not-ready', operator: 'Exists' },
  ])
})
