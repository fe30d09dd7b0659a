import { expect, test } from 'vitest'
import { moveChecks } from '../../runbooks/shared.ts'
import { clusterFamilies, nodeFamilies } from '../../src/collect/schema.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'
import { found, on } from './spoiled.ts'

test('a cluster as it should be: nothing is told', () => {
  expect(found(() => undefined)).toEqual([])
})

test('what was not read is never fine', () => {
  const told = found((facts) => {
    for (const node of Object.values(facts.nodes))
      for (const family of ['kernel', 'firewall', 'upkeep'] as const) delete node[family]
    delete facts.obstacles
    delete facts.paths
  })
  const titles = new Set(told.filter(({ level }) => level === 'unknown').map(({ title }) => title))
  expect(titles.size).toBeGreaterThanOrEqual(14)
})

/** The families of a node's facts that a check touches on a healthy cluster. */
function familiesUsedBy(check): string[] {
  const used = new Set()
  const watched = (facts) => new Proxy(facts, { get: (all, key) => used.add(key) && all[key] })
  const facts = someFacts()
  for (const [name, node] of Object.entries(facts.nodes)) facts.nodes[name] = watched(node)
  check(facts, {}, {})
  return nodeFamilies.filter((family) => used.has(family))
}

test('every check reads again what it looks at on nodes, so it sees a repair while it waits', () => {
  const gates = moveChecks({ besideFlannel: true }).map((gate) =>
    gate({ inventory: someInventory, facts: someFacts() }),
  )
  expect(gates.map(({ id }) => id)).toHaveLength(17)
  const families: readonly string[] = [...nodeFamilies, ...clusterFamilies, 'baseline']
  for (const { reads } of gates) for (const family of reads) expect(families).toContain(family)
  // `unit` tells servers from agents, which does not change.
  const unread = gates.flatMap(({ id, reads, check }) =>
    familiesUsedBy(check).flatMap((family) => (family === 'unit' || reads.includes(family) ? [] : `${id}: ${family}`)),
  )
  expect(unread).toEqual([])
})

test('what could not be told and would only warn does not stand in the way', () => {
  const unsure = found(
    on('s1', (node) => {
      node.upkeep.units = { ...node.upkeep.units, 'rancher-system-agent.service': undefined }
    }),
  )
  expect(unsure.map(({ level, atWorst }) => [level, atWorst])).toEqual([['unknown', 'warns']])
})

test('the dead Node of a renamed host is to be deleted: the inventory would refuse its address', () => {
  const told = found(({ kube: { nodes } }) => {
    nodes.push(...nodes.slice(-1).map((node) => ({ ...node, name: 'old', ready: false })))
  })
  expect(told).toMatchObject([{ target: 'old', fix: expect.stringMatching(/: kubectl delete node old$/) }])
})
