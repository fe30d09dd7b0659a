import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { inventoryDigests } from '../../src/inventory/digest.ts'
import { loadInventory } from '../../src/inventory/load.ts'

const file = fileURLToPath(new URL('../fixtures/stored/inventories/full.yaml', import.meta.url))
const text = readFileSync(file, 'utf8')
const changed = (from: string, to: string) => {
  expect(text).toContain(from)
  return inventoryDigests(text.replace(from, to), 'chart')
}
const unchanged = inventoryDigests(text, 'chart')

// Each was computed by the release that it names. Never change one: people's runs hold such digests.
test.each([
  ['0.2.0', 'd477e9651075adb4e1988e024db3388aa925072dfea21c216b5be142fd8b0541'],
  ['0.1.0 (e328a44)', 'db273cd3c3522a523d133ecbc2a61ca7ba8dda87adeb021c27d3e6f0179fc0c9'],
  ['0.1.0 (35bf5ba)', '71eda60574618d769ff4d3b84ce3b5d2cc8e88d1f2c8958ed7b466ba11176491'],
])('the digest that %s gave an inventory with a chart file and every kind of secret is known', (_release, digest) => {
  expect(loadInventory(file, { checkFiles: false }).digests).toContain(digest)
})

test.each([
  ['an address', '192.168.1.12', '192.168.1.14'],
  ['the lifeboat', 'lifeboat: s1', 'lifeboat: s2'],
  ['a setting', 'hubble: true', 'hubble: false'],
  ['a key that 0.1.0 got late', 'hubble: true', 'hubble: true\n  correctPolicies: true'],
  ['a value', 'replicas: 1', 'replicas: 2'],
  ['a probe', 'example.org:443', 'example.org:80'],
])('an inventory with a change of %s has none of its digests', (_what, from, to) => {
  expect(changed(from, to).filter((digest) => unchanged.includes(digest))).toEqual([])
})

test('another chart file, or a value that helm reads differently, is a change', () => {
  expect(inventoryDigests(text, 'other')[0]).not.toBe(unchanged[0])
  expect(changed('replicas: 1', 'replicas: 644')[0]).not.toBe(changed('replicas: 1', 'replicas: 0644')[0])
  expect(changed('replicas: 1', 'replicas: yes')[0]).not.toBe(changed('replicas: 1', 'replicas: "yes"')[0])
})

test('comments, quotes, line ends and the way to the nodes are no change', () => {
  expect(changed('ssh: {user: admin}', '# mine\nssh: {user: root}')).toEqual(unchanged)
  expect(changed('install: helm', 'install: "helm"')).toEqual(unchanged)
  expect(inventoryDigests(text.replaceAll('\n', '\r\n'), 'chart')).toEqual(unchanged)
})
