/** Flags whose values the facts hide, from a server's answer to the verdict. */
import { expect, test } from 'vitest'
import { datastoreOf } from '../../../src/cluster/datastore/kind.ts'
import { k3sFamily } from '../../../src/cluster/k3s/facts.ts'
import { sha256 } from '../../../src/engine/json.ts'
import { Sections } from '../../../src/model/facts/sections.ts'
import { beforeRestart, judged } from '../../support/rules.ts'
import { someFacts } from '../../support/some-facts.ts'

const unit = '/etc/systemd/system/k3s.service'
const [variables, config] = [`${unit}.env`, '/etc/rancher/k3s/config.yaml']

/** @param started the arguments in K3s' annotation. @param written the files that are newer than its start */
function server({ args = '', files = {}, written = [], started = ['--datastore-endpoint', '********'] }) {
  const show = [
    `ExecStart={ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s server ${args} ; ignore_errors=no }`,
    `FragmentPath=${unit}`,
    `EnvironmentFiles=${variables} (ignore_errors=yes)`,
    ...['MainPID=1', 'Result=success', 'ActiveState=active', 'SubState=running', 'UnitFileState=enabled'],
  ]
  const texts = Object.entries({ [unit]: `ExecStart=/usr/local/bin/k3s server ${args}\n`, ...files })
  const answers = {
    'k3s.unit': 'k3s.service',
    'k3s.show': show.join('\n'),
    'k3s.files': texts.map(([path, text]) => `${path}\0${600} 0 0 ${sha256(text)}\0${btoa(text)}\0`).join(''),
    'k3s.written': written.join('\n'),
    'k3s.config': config,
    'k3s.version': 'k3s version v1.34.4+k3s1',
  }
  const sections = Object.entries(answers).map(([name, text]) => [name, { code: 0, stdout: Buffer.from(text) }])
  const facts = someFacts()
  const { s1 } = facts.nodes
  s1.k3s = { ...k3sFamily.parse(new Sections(new Map(sections))), version: s1.k3s.version, cni: s1.k3s.cni }
  for (const node of Object.values(facts.nodes)) node.etcd = null
  facts.kube.nodes.find(({ name }) => name === 's1').annotations['k3s.io/node-args'] = JSON.stringify([
    'server',
    ...started,
  ])
  return facts
}
const names = (findings) => findings.flatMap(({ accept }) => accept ?? [])

test.each([
  { files: { [config]: 'datastore-endpoint: ""\n' } },
  { files: { [config]: 'datastore-endpoint:\ntoken: &a s3cret\nagent-token: *a\n' } },
  { files: { [config]: '{"datastore-endpoint": "", token: s3cret}' } },
  { files: { [config]: 'datastore-endpoint: postgres://s3cret', [`${config}.d/a.yaml`]: "datastore-endpoint: ''" } },
  { args: '--datastore-endpoint= --token s3cret' },
  // As systemd shows an empty word.
  { args: '--datastore-endpoint  --token s3cret' },
  { args: `--datastore-endpoint \${DB} --token s3cret`, files: { [variables]: 'DB=\n' } },
])('an empty address means SQLite, and is no edit: %j', (given) => {
  const facts = server({ ...given, written: [unit, config] })
  facts.nodes.s1.etcd = { initialized: false, sqliteSizeBytes: 4096 }
  expect(datastoreOf(facts)).toBe('sqlite')
  expect(names(beforeRestart(facts))).toEqual([])
  expect(JSON.stringify(facts.nodes.s1.k3s)).not.toContain('s3cret')
})

test('an unsupported flag counts only with a value', () => {
  const others = (text: string) => server({ files: { [config]: text } }).nodes.s1.k3s.otherFlags.map(({ name }) => name)
  expect(others('vpn-auth: ""\ncontainer-runtime-endpoint:\n')).toEqual([])
  expect(others('vpn-auth: name=tailscale\n')).toEqual(['vpn-auth'])
})

test.each([
  [config, { files: { [config]: 'datastore-endpoint: postgres://s3cret' } }],
  [unit, { args: '--datastore-endpoint=postgres://s3cret' }],
  [variables, { files: { [variables]: 'K3S_DATASTORE_ENDPOINT=postgres://s3cret' } }],
  [variables, { args: '--datastore-endpoint $DB', files: { [variables]: 'DB=postgres://s3cret' } }],
])('a restart may apply another address if %s is newer than the start (%#)', (path, given) => {
  const other = `${config}.d/names.yaml`
  const files = { ...given.files, [other]: '# datastore-endpoint is elsewhere\ntls-san: a.example' }
  const found = (written: string[]) => beforeRestart(server({ ...given, files, written }))
  expect(names(found([other]))).toEqual([])
  expect(names(found([other, path]))).toEqual([`file-applied:${path}`])
  expect(JSON.stringify(found([path]))).not.toContain('s3cret')
})

test("the run's own edit of a unit with the address is no edit of the address, but one after its restart may be", () => {
  const withBackend = (backend: string, running: string) =>
    server({
      args: `--datastore-endpoint=postgres://db --flannel-backend=${backend}`,
      written: [unit],
      started: ['--datastore-endpoint', '********', '--flannel-backend', running],
    })
  const change = { files: [{ path: unit, edits: [{ key: 'flannel-backend', value: 'none' }] }] }
  const run = { facts: withBackend('vxlan', 'vxlan'), made: [{ operation: 'k3s.flags', target: 's1', change }] }
  const blocks = (facts) => names(judged(['restarts-k3s'], facts, run)).includes(`file-applied:${unit}`)
  expect(blocks(withBackend('none', 'vxlan')), 'before the restart').toBe(false)
  expect(blocks(withBackend('vxlan', 'vxlan')), 'undone before the restart').toBe(false)
  expect(blocks(withBackend('none', 'none'))).toBe(true)
})
