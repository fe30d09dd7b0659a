import { expect, test } from 'vitest'
import { runningVersion } from '../../src/cli/lab-k3s.ts'

const clusterWith = (...versions: string[]) => ({
  list: async () =>
    versions.map((kubeletVersion, index) => ({
      apiVersion: 'v1',
      kind: 'Node',
      metadata: { name: `s${index + 1}` },
      spec: {},
      status: { nodeInfo: { kubeletVersion } },
    })),
})

test('a lab is like a cluster whose nodes run one released version', async () => {
  expect(await runningVersion(clusterWith('v1.34.4+k3s1', 'v1.34.4+k3s1'), 'home')).toBe('v1.34.4+k3s1')
  await expect(runningVersion(clusterWith('v1.34.4+k3s1', 'v1.33.1+k3s1'), 'home')).rejects.toThrow(
    'the nodes of home run different versions of K3s: v1.34.4+k3s1, v1.33.1+k3s1',
  )
  await expect(runningVersion(clusterWith('v1.34.4+own-build'), 'home')).rejects.toThrow(
    /not a release that can be downloaded/,
  )
})
