import { expect, test } from 'vitest'
import { openNodes } from '../../src/access/nodes.ts'
import { createRedactor } from '../../src/access/ssh/secrets.ts'
import { helmsOf } from '../../src/run/kept-download.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

test("a server of the plan that has left the inventory is not asked for K3s' helm", () => {
  const facts = someFacts()
  for (const node of Object.values(facts.nodes)) node.images = ['docker.io/rancher/klipper-helm:v0.9.8']
  const inventory = { ...someInventory, nodes: someInventory.nodes.filter(({ name }) => name !== 's1') }
  const nodes = openNodes(inventory, { secrets: {}, redactor: createRedactor(), mode: 'read', note: () => {} })
  expect(helmsOf(facts, nodes).at(-1).where).toContain('s2')
})
