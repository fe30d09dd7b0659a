import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { InputError } from '../../src/base/errors.ts'
import { sha256 } from '../../src/engine/json.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { inventorySchema } from '../../src/inventory/schema.ts'
import { parseFault } from '../../src/lab/faults.ts'
import { projectKit, readKit } from '../../src/lab/kit.ts'
import { planNodes } from '../../src/lab/layout.ts'
import { checkRealK3s } from '../../src/lab/real-k3s.ts'
import { ciliumFrom, defaultCilium, writeInventory } from '../../src/lab/state.ts'

const scratch = () => mkdtempSync(join(tmpdir(), 'lab-inputs-'))

const digests = { agent: 'sha256:a', operator: 'sha256:b' }

test('the inventory of a lab is valid', () => {
  const dir = scratch()
  writeInventory(dir, 'lab', planNodes(3, 1), defaultCilium)
  const inventory = inventorySchema.parse(parse(readFileSync(join(dir, 'inventory.yaml'), 'utf8')))
  expect(inventory.nodes.map((node) => node.role)).toEqual(['server', 'server', 'server', 'agent'])
  expect(inventory.ssh.knownHostsFile).toBe('known_hosts')
})

test('the inventory of a lab with a real Cilium names a copy of its chart', () => {
  const dir = scratch()
  const path = join(dir, 'downloaded.tgz')
  writeFileSync(path, 'a chart')
  const capabilities = { ciliumAgent: ['NET_ADMIN', 'SYS_RESOURCE'] }
  const written = (sysResource: boolean, imported: string[] = []) => {
    const chart = {
      path,
      version: '1.18.6',
      capabilities,
      images: Object.values(digests).map((digest) => ({ digest })),
    }
    writeInventory(dir, 'lab', planNodes(1, 0), ciliumFrom(dir, chart, { sysResource, imported }))
    return loadInventory(join(dir, 'inventory.yaml'), { checkFiles: false }).cilium
  }
  const cilium = written(true)
  expect(cilium).toMatchObject({ version: '1.18.6', chart: { sha256: sha256('a chart') } })
  expect(cilium.values).toEqual({ image: { useDigest: false }, operator: { image: { useDigest: false } } })
  expect(written(true, [digests.agent]).values).toEqual({ operator: { image: { useDigest: false } } })
  expect(written(false).values).toMatchObject({ securityContext: { capabilities: { ciliumAgent: ['NET_ADMIN'] } } })
})

test('a fault has a known name, and a value or the default', () => {
  expect(parseFault('reject-gap')).toEqual({ name: 'reject-gap', value: '2' })
  expect(parseFault('reject-gap=5')).toEqual({ name: 'reject-gap', value: '5' })
  expect(parseFault('cilium-crash=link-down')).toEqual({ name: 'cilium-crash', value: 'link-down' })
  for (const text of ['', 'toString', '../etc/passwd', 'reject-gap2'])
    expect(() => parseFault(text)).toThrow(InputError)
})

test('a real K3s needs a program file and a folder with archives', () => {
  const dir = scratch()
  const binary = join(dir, 'k3s')
  expect(() => checkRealK3s(binary, dir)).toThrow(/does not exist/)
  writeFileSync(binary, '')
  expect(() => checkRealK3s(dir, dir)).toThrow(/expected a file/)
  expect(() => checkRealK3s(binary, join(dir, 'none'))).toThrow(/expected a folder/)
  expect(() => checkRealK3s(binary, dir)).toThrow(/no image archives/)
  const archive = join(dir, 'k3s-airgap-images-amd64.tar.zst')
  writeFileSync(archive, '')
  expect(checkRealK3s(binary, dir)).toEqual({ binary, archives: [archive] })
})

test('a clone has a kit, which shares the clone with the nodes', () => {
  expect(projectKit()?.shares).toBe(join(import.meta.dirname, '../..'))
})

test('a wrong kit.json is named with its key', () => {
  const dir = scratch()
  const { folder: _, ...kit } = projectKit() ?? {}
  const read = (text: string) => () => {
    writeFileSync(join(dir, 'kit.json'), text)
    readKit(dir)
  }
  expect(read('{')).toThrow(InputError)
  expect(read(JSON.stringify({ ...kit, datastores: ['mysql'] }))).toThrow(/kit\.json: .*datastores/s)
  expect(read(JSON.stringify({ ...kit, program: 'none' }))).toThrow(/kit\.json: program: .*none does not exist/)
})
