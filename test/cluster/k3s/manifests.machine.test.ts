import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { collect } from '../../../src/collect/collect.ts'
import { machine } from '../../collect/machine.ts'

const clock = { nowMs: Date.now, sleep: async () => {} }

async function manifestsOf(names: readonly string[], text = 'a secret') {
  const files = Object.fromEntries(names.map((name) => [`/var/lib/rancher/k3s/server/manifests/${name}`, text]))
  files['/var/lib/rancher/k3s/server/tls/server-ca.key'] = 'the key'
  const node = machine('s1', { files, programs: { systemctl: 'exit 0' } })
  return (await collect(node, ['manifests'], { address: '192.168.77.11', clock })).manifests
}

test('only the files that K3s applies are listed, with digests that need the key of the CA', async () => {
  const ignored = ['.hidden.yaml', 'notes.txt', 'apps/off.yaml', 'off.yaml.skip']
  const sha256 = createHash('sha256').update('the key').update('a secret').digest('hex')
  expect(await manifestsOf(['my apps.YML', 'apps/web.json', ...ignored])).toEqual([
    { path: 'apps/web.json', sha256, modifiedMs: expect.any(Number) },
    { path: 'my apps.YML', sha256, modifiedMs: expect.any(Number) },
  ])
})

test('a node without the folder has no manifests', async () => {
  expect(await manifestsOf([])).toEqual([])
})

test("a file that makes K3s skip its own manifest is listed in that manifest's place", async () => {
  const listed = await manifestsOf(['coredns.yaml', 'coredns.yaml.skip', 'auth-reader.yaml.skip'])
  expect(listed?.map(({ path }) => path)).toEqual(['auth-reader.yaml.skip', 'coredns.yaml.skip'])
})

test('the kinds that a file has several times are counted', async () => {
  const text = 'kind: Role\r\n---\nkind: "Role" # ours\n---\nkind: RoleBinding\nroleRef:\n  kind: RoleBinding\n'
  expect(await manifestsOf(['my apps.yaml'], text)).toMatchObject([{ repeats: [{ kind: 'Role', count: 2 }] }])
})
