import { expect, test } from 'vitest'
import type { KubeObject } from '../../../src/access/kube/api.ts'
import { FailedError } from '../../../src/base/errors.ts'
import { ciliumNodeConfig } from '../../../src/moves/pod-restart/node-config.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'

/** An API that knows the kind from the third request on: Cilium's operator creates it. */
function anApi() {
  const nodes = new NodesApi()
  const objects: KubeObject[] = []
  let calls = 0
  const kube = {
    get: async () => {
      if (++calls < 3) throw new FailedError('no kind CiliumNodeConfig')
      return objects[0] ?? null
    },
    create: async (object: KubeObject) => void objects.push(object),
    delete: async () => void objects.pop(),
  }
  return { objects, world: Object.assign(nodes.world, { kube }), facts: nodes.facts }
}

test('waits for its kind, creates one object, and undo deletes it', async () => {
  const { world, objects, facts } = anApi()
  const said: string[] = []
  const task = { ...noting(new Map()), say: (line: string) => void said.push(line) }
  const change = ciliumNodeConfig.diff(facts, 'cluster', { there: true, portmap: true })
  if (change === null) throw new Error('no change')
  await ciliumNodeConfig.apply(world, 'cluster', change, task)
  expect(said.length).toBe(2)
  await ciliumNodeConfig.apply(world, 'cluster', change, task)
  await ciliumNodeConfig.verify(world, 'cluster', change, task)
  expect(objects).toMatchObject([
    {
      apiVersion: 'cilium.io/v2',
      metadata: { namespace: 'kube-system' },
      spec: { defaults: { 'cni-chaining-mode': 'portmap', 'custom-cni-conf': 'false', 'cni-exclusive': 'true' } },
    },
  ])
  if ('run' in ciliumNodeConfig.undo) await ciliumNodeConfig.undo.run(world, 'cluster', change, task)
  expect(objects).toEqual([])
  await expect(ciliumNodeConfig.verify(world, 'cluster', change, task)).rejects.toThrow(/does not exist/)
})
