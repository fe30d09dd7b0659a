import { expect, test } from 'vitest'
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
