import { expect, test } from 'vitest'
import type { World } from '../../../src/model/steps/world.ts'
import { cordonLeftBehind } from '../../../src/rollback/rounds/cordon.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'

test("a rollback lifts its own cordons and never the owner's, also on a node that it had left behind", async () => {
  const api = new NodesApi()
  const patch = async (_kind, name: string, _namespace, { metadata, spec }) => {
    const node = api.node(name)
    const annotations = Object.entries({ ...node.annotations, ...metadata.annotations })
    node.annotations = Object.fromEntries(annotations.filter(([, value]) => value !== null))
    node.unschedulable = spec.unschedulable === true
  }
  const world = { ...api.world, kube: { patch } } as unknown as World
  const cordonedWithout = async (...down: string[]) => {
    await cordonLeftBehind.undo.run(world, 'cluster', { remember: null }, { ...noting(new Map()), down })
    return api.facts.kube.nodes.flatMap(({ name, unschedulable }) => (unschedulable ? name : []))
  }

  for (const name of ['s1', 's2']) api.node(name).unschedulable = true
  expect(await cordonedWithout('s2', 'a1')).toEqual(['s1', 's2', 'a1'])
  expect(await cordonedWithout()).toEqual(['s1', 's2'])
})
