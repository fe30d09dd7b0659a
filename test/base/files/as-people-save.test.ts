import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { loadFacts } from '../../../src/cli/files.ts'
import { readSource } from '../../../src/inventory/init/source.ts'
import { loadInventory } from '../../../src/inventory/load.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

const folder = mkdtempSync(join(tmpdir(), 'files-'))
afterAll(() => rmSync(folder, { recursive: true }))

function saved(name: string, content: string | Uint8Array): string {
  mkdirSync(dirname(join(folder, name)), { recursive: true })
  writeFileSync(join(folder, name), content)
  return join(folder, name)
}
const load = (content: string | Uint8Array) => loadInventory(saved('i.yaml', content), { checkFiles: false })

const inventory = `# Küche
cluster:
  name: home
nodes:
  - { name: s1, role: server, address: 192.0.2.11 }
cilium:
  version: 1.18.6
  values:
    script: |
      one
      two
`
const ini = '[server]\ns1 ansible_host=192.0.2.11\n[agent]\na1 ansible_host=192.0.2.21\n[all:vars]\nansible_user=pi\n'
const yaml = `all:
  children:
    server:
      hosts:
        s1:
          ansible_host: 192.0.2.11
        s2:
          ansible_host: 192.0.2.12
          ansible_port: 2222
    agent:
      hosts:
        192.0.2.21:
        192.0.2.22:
  vars:
    ansible_user: pi
`
const kubeconfig = 'apiVersion: v1\nkind: Config\nclusters: []\nusers: []\n'

const crlf = (text: string) => text.replaceAll('\n', '\r\n')
describe.each<[string, (text: string) => string | Uint8Array]>([
  ['UTF-8 with a mark', (text) => `\ufeff${text}`],
  ['two marks', (text) => `\ufeff\ufeff${text}`],
  ['CR LF', crlf],
  ['CR CR LF', (text) => crlf(crlf(text))],
  ['CR', (text) => text.replaceAll('\n', '\r')],
  ["PowerShell's >", (text) => Buffer.from(`\ufeff${crlf(text)}`, 'utf16le')],
  ['UTF-16, big end first', (text) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16()],
  ['UTF-16 without a mark', (text) => Buffer.from(text, 'utf16le')],
])('saved as %s', (_name, save) => {
  test('an inventory is the same, with the same digests', () => {
    expect(load(save(inventory))).toEqual(load(inventory))
  })
  test.each([ini, yaml, kubeconfig])('what init reads is the same: %#', (text) => {
    expect(readSource(saved('hosts', save(text)))).toEqual(readSource(saved('hosts', text)))
  })
  test('facts are the same', async () => {
    const facts = { ...someFacts(), cluster: someInventory.cluster.name }
    expect(await loadFacts(saved('facts.json', save(JSON.stringify(facts, null, 2))), someInventory)).toEqual(facts)
  })
})

describe('an inventory', () => {
  test('with a fence of Markdown is told so', () => {
    expect(() => load(`${inventory}\`\`\`\n`)).toThrow(/:12:1 this line is Markdown/)
  })
  test('may end with ---', () => {
    expect(load(`---\n${inventory}---\n`)).toEqual(load(inventory))
  })
  test('in Latin-1 is refused at its line', () => {
    expect(() => load(Buffer.from(`\n${inventory}`, 'latin1'))).toThrow(/i\.yaml:2 the line is not UTF-8/)
  })
  test.each(['192.168.11', '192.168.1.256', '192.168.01.11', '3232235787', '0x7f.1', '1.2.3.4.5'])(
    '%s is no address',
    (text) => {
      expect(() => load(inventory.replace('192.0.2.11', `"${text}"`))).toThrow(/:5:\d+ nodes\[0\]\.address/)
      expect(() => readSource(text)).toThrow(/neither a file nor an address/)
    },
  )
  test.each(['$HOME/runs', '%USERPROFILE%/runs', '~alice/runs'])('%s is no folder', (text) => {
    expect(() => load(`${inventory}stateDir: "${text}"\n`)).toThrow(/:12:11 stateDir: .*not expanded/)
  })
  test('keeps a folder with such a name that exists: it may hold runs', () => {
    mkdirSync(join(folder, '$OLD'))
    expect(load(`${inventory}stateDir: $OLD\n`).stateDir).toBe(join(folder, '$OLD'))
  })
})

describe('init makes up no host and drops none', () => {
  const moved = (line: string, by: number) =>
    yaml.replace(new RegExp(`^( *)${line}`, 'm'), (_all, blanks) => ' '.repeat(blanks.length + by) + line)
  test.each([
    ['a tab', yaml.replace('          ansible_host', '\tansible_host'), /hosts:6:1 the line is indented with a tab/],
    ['one blank too few', moved('s2:', -1), /hosts:7:\d+ not valid YAML/],
    ['a variable among hosts', moved('ansible_port', -2), /hosts:9:9 .*ansible_port: expected the name of a host/],
    ['a host among variables', moved('192.0.2.22', 2), /hosts:13:11 .*looks like a host/],
    ['a host beside hosts', moved('192.0.2.22', -2), /hosts:13:7 .*expected hosts, children or vars/],
    ['vars among groups', moved('vars', 2).replace('  ansible_user', '    ansible_user'), /hosts:14:5 /],
    ['a no-break space', yaml.replace('host: ', 'host:\u00a0'), /hosts:6 a no-break space/],
    ['a fence of Markdown', `\`\`\`yaml\n${yaml}\`\`\`\n`, /hosts:1\b/],
    ['a host twice', yaml.replace('s2:', 's1:'), /hosts:7:9 s1: this key appears twice/],
    ['a second document', `${yaml}---\nmore:\n  hosts:\n    a3:\n`, /hosts:16:1 a second YAML document/],
    ['a kubeconfig with a tab', `${kubeconfig}contexts:\n\t- name: x\n`, /hosts:6:1 .*tab/],
    ['a section that is not closed', ini.replace('[agent]', '[agent'), /hosts:3 expected \[group\]/],
    ['a section of an unknown kind', ini.replace(':vars', ':var'), /hosts:5 expected \[group\]/],
    ['a variable without its section', ini.replace('[all:vars]\n', ''), /hosts:5 expected a host/],
    ['blanks around =', ini.replace('host=', 'host = '), /hosts:2 expected one host a line/],
    ['a quote that is not closed', ini.replace('host=', 'host="'), /hosts:2 a quote is not closed/],
    ['a range that runs backwards', '[all]\nn[9:1]\n', /hosts:2 expected a host, or a range/],
    ['/etc/hosts', '192.0.2.11 s1\n', /hosts:1 expected one host a line/],
    ['half an address', ini.replace('192.0.2.11', '192.0.11'), /s1: "192.0.11" is neither an IP address/],
  ])('%s', (_name, text, error) => {
    expect(() => readSource(saved('hosts', text))).toThrow(error)
  })

  test('a mistake in group_vars is named, and files that Ansible skips are skipped', () => {
    const hosts = saved('site/hosts', '[k3s]\ns1\n')
    saved('site/group_vars/k3s/README.md', 'a: b: c')
    saved('site/group_vars/k3s/ssh.yml~', 'ansible_user: old')
    expect(readSource(hosts)).toMatchObject({ hosts: [{ ssh: expect.not.objectContaining({ user: 'old' }) }] })
    saved('site/group_vars/all.yml', 'a:\n\tansible_user: pi\n')
    expect(() => readSource(hosts)).toThrow(/all\.yml:2:1 .*tab/)
  })
})
