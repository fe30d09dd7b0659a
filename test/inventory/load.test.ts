import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, expect, test } from 'vitest'
import { loadInventory } from '../../src/inventory/load.ts'
import { defaultLabName, labDir, planNodes } from '../../src/lab/layout.ts'

const folder = mkdtempSync(join(tmpdir(), 'inventory-'))
afterAll(() => rmSync(folder, { recursive: true }))

let count = 0
function write(text: string): string {
  const file = join(folder, `i${count++}.yaml`)
  writeFileSync(file, text)
  return file
}

const body = `
nodes:
  - {name: s1, role: server, address: 192.168.1.11}
  - {name: s2, role: server, address: 192.168.1.12, ssh: {port: 2222, identityFile: keys/b}}
  - {name: a1, role: agent, address: 192.168.1.21}
cilium: {version: 1.18.6, chart: {path: charts/cilium.tgz}}
`
const text = `cluster: {name: home}
ssh: {user: admin, port: 22, identityFile: ~/.ssh/a, knownHostsFile: known}
${body}`

test('ssh settings are merged, paths are absolute, the lifeboat is the last server', () => {
  const inventory = loadInventory(write(text), { checkFiles: false })
  expect(inventory.lifeboat).toBe('s2')
  expect(inventory.stateDir).toBe(join(folder, '.migrate'))
  expect(inventory.cilium.chart).toEqual({ path: join(folder, 'charts/cilium.tgz'), sha256: null })
  expect(inventory.nodes[0]?.ssh).toEqual({
    user: 'admin',
    port: 22,
    identityFile: join(homedir(), '.ssh/a'),
    knownHostsFile: [join(folder, 'known')],
  })
  expect(inventory.nodes[1]?.ssh).toMatchObject({ user: 'admin', port: 2222, identityFile: join(folder, 'keys/b') })
})

test.each([
  ['the first agent', text, 'a1'],
  ['the first server that is not the lifeboat, without agents', text.replace('role: agent', 'role: server'), 's1'],
  ['the only node', text.replace(/ {2}- \{name: [sa][12], role: \w+, address: \S+12.*\n|.*name: a1.*\n/g, ''), 's1'],
])('the canary is %s', (_which, inventory, canary) => {
  expect(loadInventory(write(inventory), { checkFiles: false }).canary).toBe(canary)
})

test('errors about missing files name the line and key that mention them', () => {
  const file = write(text)
  expect(() => loadInventory(file, { checkFiles: true })).toThrow(
    `${file}:2:70 ssh.knownHostsFile: ${join(folder, 'known')} cannot be read: no such file`,
  )
})

test('the digest covers what a plan depends on, not who runs it from where', () => {
  const load = (content: string) => loadInventory(write(content), { checkFiles: false }).digests[0]
  const mine = load(text)
  expect(load(`# a comment\n${text.replace('user: admin', 'user: root')}\nstateDir: /elsewhere\n`)).toBe(mine)
  expect(load(text.replace('1.18.6', '1.18.7'))).not.toBe(mine)
  expect(load(text.replace('192.168.1.21', '192.168.1.22'))).not.toBe(mine)
})

test('a missing inventory, or a folder, is refused', () => {
  expect(() => loadInventory(join(folder, 'none.yaml'), { checkFiles: false })).toThrow(/cannot be read: no such file/)
  expect(() => loadInventory(folder, { checkFiles: false })).toThrow(/is not a file/)
})

test('the example loads', () => {
  const example = fileURLToPath(new URL('../../inventory/example.yaml', import.meta.url))
  expect(loadInventory(example, { checkFiles: true }).cluster.name).toBe('home')
})

test('lab.yaml describes the practice cluster', () => {
  const lab = loadInventory(fileURLToPath(new URL('../../inventory/lab.yaml', import.meta.url)), { checkFiles: false })
  expect(lab.nodes.map(({ name, role, address }) => ({ name, role, address }))).toEqual(planNodes(3, 1))
  expect(lab.nodes[0]?.ssh.identityFile).toBe(`${labDir(defaultLabName)}/id_ed25519`)
})
