import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { filesFor } from '../../src/cli/export.ts'
import { parseValuesFile } from '../../src/inventory/values-file/parse.ts'
import { someInventory } from '../support/some-facts.ts'

const release = { version: '1.19.4', values: 'a: 1\ntunnelPort: 8473\n' }
const renewed = { hubble: { tls: { auto: { method: 'cronJob' } } } }

/** For a person whose values file has this name and text. */
function exportOf(name: string, text: string, folder: string) {
  const home = mkdtempSync(join(tmpdir(), 'export-'))
  onTestFinished(() => rmSync(home, { recursive: true }))
  writeFileSync(join(home, name), text, { mode: 0o600 })
  const wanted = parseValuesFile(readFileSync(join(home, name)), name)
  const inventory = {
    ...someInventory,
    file: join(home, 'inventory.yaml'),
    cilium: { ...someInventory.cilium, wanted },
  }
  return filesFor(join(home, folder), inventory, release, 'https://helm.cilium.io')
}
const exported = (name: string, text: string, folder: string) => exportOf(name, text, folder).changing

test.each([
  ['cilium.yaml', 'out', 'cilium.yaml'],
  ['cilium.yaml', '.', 'your-cilium.yaml'],
  ['values.yaml', 'out', 'your-values.yaml'],
])('the copy of %s in the folder %s is %s', (name, folder, copy) => {
  expect(exported(name, 'a: 1\r\n', folder).at(-1)).toMatchObject({
    name: copy,
    text: "# For Cilium's chart 1.19.4\r\na: 1\r\n# Added by migrate: the tunnel runs on this port\r\ntunnelPort: 8473\r\n",
  })
})

test('the original is never written', () => {
  expect(() => exported('values.yaml', 'a: 1\n', '.')).toThrow('values.yaml is your own file')
  expect(exported('values.yaml', release.values, '.').map(({ name }) => name)).not.toContain('values.yaml')
})

const flux = (chart: string) => `kind: HelmRelease\nmetadata: {name: cilium}\nspec:\n  ${chart}\n  values: {a: 1}\n`

test.each([
  flux('chart: {spec: {chart: cilium}}'),
  flux('chart: {spec: {chart: cilium, version: 1.19.x}}'),
  'kind: Application\nspec:\n  source:\n    chart: cilium\n    targetRevision: 1.18.0\n',
  'kind: HelmChart\nmetadata: {name: cilium}\nspec:\n  chart: cilium\n',
])('the copy asks for exactly the installed chart: %j', (text) => {
  const copy = parseValuesFile(Buffer.from(exported('own.yaml', text, 'out').at(-1).text), 'own.yaml')
  const forArgo = text.includes('Application') && renewed
  expect([copy.release.version.text, copy.values]).toEqual(['1.19.4', { a: 1, tunnelPort: 8473, ...forArgo }])
})

test.each([
  flux('chartRef: {kind: OCIRepository, name: cilium}'),
  'kind: HelmChartConfig\nmetadata: {name: cilium}\nspec:\n  valuesContent: "a: 1"\n',
])('a kind without a key for the version gets a comment: %j', (text) => {
  const copy = exported('own.yaml', text, 'out').at(-1).text
  expect(copy).toMatch(/^# For Cilium's chart 1.19.4\n/)
  expect(copy).not.toContain('version:')
})

test("a value that the release lacks is named, unless it is the chart's default", () => {
  const remarks = (isOn: boolean) => exportOf('own.yaml', `a: 1\nhubble: {enabled: ${isOn}}\n`, 'out').remarks
  expect(remarks(true)).toEqual([])
  expect(remarks(false)).toEqual([expect.stringContaining('lacks these values of own.yaml: hubble.enabled')])
})
