import { expect, test } from 'vitest'
import { parseYaml, yamlText } from '../../../src/base/yaml-text.ts'
import { parseInventory } from '../../../src/inventory/parse.ts'
import { valuesWithoutSecrets } from '../../../src/model/facts/secrets.ts'

const valuesOf = (text: string) =>
  parseInventory(
    Buffer.from(
      `cluster: {name: no}\nnodes: [{name: on, role: server, address: s1}]\ncilium:\n  version: 1.18.6\n  values: ${text}\n`,
    ),
    'i.yaml',
  ).cilium.values

// What `helm template` 4.2 prints for `toJson .Values`.
test.each<[string, unknown]>([
  ['0644', 420],
  ['-0644', -420],
  ['0O17', 15],
  ['089', 89],
  ['0X1f', 31],
  ['0b11', 3],
  ['1_000', 1000],
  ['1e3', 1000],
  ['1_0e3', 10_000],
  ['._5', '._5'],
  ['1:20', '1:20'],
  ['2026-01-02', '2026-01-02'],
  ['yes', true],
  ['Off', false],
  ['oFF', 'oFF'],
  ['"0644"', '0644'],
  ['!!str 0644', '0644'],
  ['{on: 1, 0644: 2}', { true: 1, 420: 2 }],
  ['{a: 1, <<: {a: 2}}', { a: 2 }],
  ['{<<: {a: 2}, a: 1}', { a: 1 }],
  ['{<<: [{a: 9}, {a: 2, c: 3}]}', { a: 9, c: 3 }],
])('%s means what helm takes it to mean', (text, value) => {
  expect(valuesOf(`{v: ${text}}`)).toEqual({ v: value })
  expect(parseYaml(`v: ${text}`)).toEqual({ v: value })
})

test.each(['0X1f', '0O17', '1_0e3', '0B11'])('the text %s is written in quotes', (text) => {
  expect(yamlText({ v: text })).toBe(`v: "${text}"\n`)
})

test('values in the cluster keep their meaning when a secret beside them is masked', () => {
  expect(valuesWithoutSecrets('MTU: 0644\nenabled: yes\npassword: canary\n')).toMatch(/^MTU: 420\nenabled: true\n/)
})
