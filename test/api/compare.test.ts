import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { driftOf, outlineOf } from '../../src/api/compare.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { choose, planFrom } from '../../src/run/planning.ts'

const home = loadInventory('examples/home/inventory.yaml', { checkFiles: false })
const saved = readFileSync('examples/home/facts.json', 'utf8')

async function planned(edit = (text: string) => text, cilium = {}) {
  const inventory = JSON.parse(edit(JSON.stringify({ ...home, cilium: { ...home.cilium, ...cilium } })))
  const facts = JSON.parse(edit(saved))
  const plan = planFrom(facts.facts ?? facts, inventory, await choose(inventory, undefined, {}))
  return { plan, outline: outlineOf(plan, inventory) }
}
const usual = await planned()

test('other names and addresses make the same outline', async () => {
  const other = await planned((text) => text.replaceAll('192.168.77.', '172.20.3.').replaceAll(/\ba1\b/g, 'till-7'))
  expect(other.plan.changesDigest).not.toBe(usual.plan.changesDigest)
  expect(other.outline).toEqual(usual.outline)
})

test('another value of Cilium is another outline, and a drift', async () => {
  const other = await planned(undefined, { tunnelPort: 8474 })
  expect(other.outline.filter((line) => !usual.outline.includes(line))).toContain('cilium-beside: + tunnelPort: 8474')
  expect(driftOf(usual.plan, other.plan)).toContain('cilium-beside on cluster differs: after.tunnelPort')
})

test('a check that blocks now is a drift, and a warning is none', () => {
  const withFinding = (level) => ({
    ...usual.plan,
    findings: [{ level, title: 't', target: 's1', detail: 'the disk is full' }],
  })
  expect(driftOf(usual.plan, withFinding('warns'))).toEqual([])
  expect(driftOf(usual.plan, withFinding('blocks'))).toEqual(['s1: the disk is full'])
})
