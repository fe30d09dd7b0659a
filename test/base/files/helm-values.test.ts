import { expect, test } from 'vitest'
import { parseYaml, yamlText } from '../../../src/base/yaml-text.ts'
import { parseInventory } from '../../../src/inventory/parse.ts'
import { settingsWithoutSecrets, valuesWithoutSecrets } from '../../../src/model/facts/secrets.ts'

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
  expect(valuesWithoutSecrets('mode: 0644\nenabled: yes\npassword: canary\n')).toMatch(/^mode: 420\nenabled: true\n/)
})

test.each<unknown>(
  [
    ['sh', '-c', 'curl -u admin:canary https://x.example'],
    ['sh', '-c', 'curl -fsSu "admin:canary" https://x.example'],
    ['curl', '--user', 'admin:canary', 'https://x.example'],
    ['-H', 'Authorization: Basic canary'],
    ['--header=Cookie: session=canary'],
    ['mysql -u root -pcanary'],
    ['mysql', '-u', 'root', '-pcanary'],
    ['sshpass', '-p', 'canary', 'ssh'],
    ['redis-cli', '-h', 'db', '-a', 'canary'],
    ['echo canary | docker login --password-stdin'],
    ['git clone https://canary@git.example/x'],
    { headers: { Authorization: 'Token canary' } },
  ].map((command) => [command]),
)('a password in a command is masked: %j', (command) => {
  expect(JSON.stringify(settingsWithoutSecrets({ command }))).not.toContain('canary')
})

test('commands without one stay readable', () => {
  const settings = { a: ['sh', '-c', 'mkdir -p /x && sort -u /y'], b: ['curl', '-s', 'http://127.0.0.1:9879/healthz'] }
  expect(settingsWithoutSecrets(settings)).toEqual(settings)
})
