import { lstat, mkdtempDisposable, readFile, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { addToAccept } from '../../src/inventory/add-to-accept.ts'
import { loadInventory } from '../../src/inventory/load.ts'

const inventory = `# Our cluster
cluster: { name: home }
nodes:
  - { name: s1, role: server, address: 192.0.2.1 } # in the attic
cilium: { version: 1.19.6 }
`
const names = ['* -> shop/web:80/tcp', 'firewall-rule:-A INPUT # x: y']

test.each([
  ['', []],
  ['accept: []\n', []],
  ['accept:\n  # for one night\n  - policies-paused\n', ['policies-paused']],
])('the names are added after %j, and comments, the mode and a link stay', async (ending, former) => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'accept-'))
  const [file, link] = ['real.yaml', 'inventory.yaml'].map((name) => join(folder.path, name))
  await writeFile(file, inventory + ending, { mode: 0o640 })
  await symlink(file, link)
  await addToAccept(link, names)
  const text = await readFile(file, 'utf8')
  expect(parse(text)).toEqual({ ...parse(inventory), accept: [...former, ...names] })
  for (const comment of (inventory + ending).match(/# .*/g)) expect(text).toContain(comment)
  expect([(await stat(file)).mode & 0o777, (await lstat(link)).isSymbolicLink()]).toEqual([0o640, true])
})

test('every other line stays as it is written, so helm reads the same values and the run can go on', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'accept-'))
  const file = join(folder.path, 'inventory.yaml')
  const written = `cluster: {name: home}
nodes:
- {name: s1, role: server, address: 192.0.2.1}
cilium:
    version: 1.19.6
    values:
        extraVolumes: [{name: own, configMap: {name: own, defaultMode: 0644}}]
`
  await writeFile(file, written, { mode: 0o600 })
  const before = loadInventory(file, { checkFiles: false })
  await addToAccept(file, names)
  expect(loadInventory(file, { checkFiles: false })).toEqual({ ...before, accept: names })
  expect((await readFile(file, 'utf8')).startsWith(written)).toBe(true)
})
