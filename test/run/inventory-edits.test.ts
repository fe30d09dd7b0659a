import { expect, test } from 'vitest'
import { withPlannedNodes } from '../../src/run/inventory-edits.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

test('a node that was listed after the plan is kept apart, however often the nodes are fitted', () => {
  const file = { facts: someFacts(), plan: { inventoryDigest: 'digest' } }
  const newer = { ...someInventory.nodes[0], name: 'newer', role: 'agent' }
  const once = withPlannedNodes({ ...someInventory, nodes: [...someInventory.nodes, newer] }, file)
  expect(once.nodes.map(({ name }) => name)).not.toContain('newer')
  expect(once.added).toContainEqual(newer)
  expect(withPlannedNodes(once, file)).toEqual(once)
})
