import { expect, test } from 'vitest'
import { nodeCordoned } from '../../../src/cluster/pods/node-cordoned.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'

const task = noting(new Map())

test.each([true, false])('cordoned: %s, checked in the API, and undone', async (wanted) => {
  const api = new NodesApi()
  api.node('s2').unschedulable = !wanted
  const change = nodeCordoned.diff(api.facts, 's2', wanted)
  expect(change).toEqual({ cordoned: wanted })
  if (change === null) return
  const predicted = nodeCordoned.predict(api.facts, 's2', change)
  await nodeCordoned.apply(api.world, 's2', change, task)
  await nodeCordoned.verify(api.world, 's2', change, task)
  expect(api.facts).toEqual(predicted)
  if ('run' in nodeCordoned.undo) await nodeCordoned.undo.run(api.world, 's2', change, task)
  expect(api.node('s2').unschedulable).toBe(!wanted)
  await expect(nodeCordoned.verify(api.world, 's2', change, task)).rejects.toThrow(/s2 is not (cordoned|schedulable)/)
})

test('no change for a node that is cordoned already, or that does not exist', () => {
  const { facts } = new NodesApi()
  expect(nodeCordoned.diff(facts, 's2', false)).toBeNull()
  expect(nodeCordoned.diff(facts, 'gone', true)).toBeNull()
})

test('without an answer of the API, nothing is verified', async () => {
  const api = new NodesApi()
  Object.assign(api.facts.kube, { reachable: false, error: 'refused', nodes: [] })
  await expect(nodeCordoned.verify(api.world, 's2', { cordoned: true }, task)).rejects.toThrow(/refused/)
})
