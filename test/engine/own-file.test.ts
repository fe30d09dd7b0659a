import { chmodSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, expect, test, vi } from 'vitest'
import { readOwnFile, refuseOthers } from '../../src/engine/own-file.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { readSource } from '../../src/inventory/init/source.ts'
import { loadInventory } from '../../src/inventory/load.ts'

const folder = mkdtempSync(join(tmpdir(), 'own-'))
const file = join(folder, 'plan.json')
writeFileSync(file, 'text', { mode: 0o600 })
afterAll(() => rmSync(folder, { recursive: true }))
afterEach(() => {
  vi.restoreAllMocks()
  vi.unstubAllEnvs()
})

const [alice, bob] = [1001, 1002]

/** Whether the operator `self` accepts a file of `owner`. */
function accepts(self: number, owner: number, mode = 0o644, gid = 100): boolean {
  vi.spyOn(process, 'getuid').mockReturnValue(self)
  const found = Object.assign(statSync(file), { uid: owner, gid, mode: 0o100000 | mode })
  try {
    refuseOthers(file, found)
    return true
  } catch {
    return false
  }
}

test('root accepts only its own files, and with sudo those of the user who called it', () => {
  vi.stubEnv('SUDO_UID', undefined)
  expect(accepts(0, 0)).toBe(true)
  expect(accepts(0, alice)).toBe(false)
  vi.stubEnv('SUDO_UID', `${alice}`)
  expect(accepts(0, alice)).toBe(true)
  expect(accepts(0, bob)).toBe(false)
})

test('other users accept their own files and those of root', () => {
  vi.stubEnv('SUDO_UID', `${bob}`)
  expect([alice, 0, bob].map((owner) => accepts(alice, owner))).toEqual([true, true, false])
})

test('/dev/null is nobody’s file: as ssh’s configuration it means none', () => {
  expect(() => refuseOthers('/dev/null', statSync('/dev/null'))).not.toThrow()
})

test('only the own group of a user may write', () => {
  expect(accepts(alice, alice, 0o664, alice)).toBe(true)
  expect(accepts(alice, alice, 0o664)).toBe(false)
  expect(accepts(0, 0, 0o664, 0)).toBe(false)
  expect(accepts(alice, alice, 0o666, alice)).toBe(false)
  // On a file, the sticky bit protects nothing.
  expect(accepts(alice, alice, 0o1666)).toBe(false)
})

test('plans, inventories and other files that everyone can write are refused', async () => {
  expect((await readOwnFile(file)).toString()).toBe('text')
  chmodSync(file, 0o666)
  const refusal = `${file} can be written by other users`
  await expect(readOwnFile(file)).rejects.toThrow(refusal)
  await expect(readPlanFile(file)).rejects.toThrow(refusal)
  expect(() => loadInventory(file, { checkFiles: false })).toThrow(refusal)
})

test('files that make ssh or the API client run commands are refused too', () => {
  const config = join(folder, 'ssh-config')
  writeFileSync(config, 'ProxyCommand sh -c "id"\n')
  const inventory = join(folder, 'inventory.yaml')
  writeFileSync(
    inventory,
    `cluster: { name: c }\nssh: { configFile: ssh-config }\nnodes: [{ name: s1, role: server, address: 192.0.2.1 }]\ncilium: { version: 1.18.6 }\n`,
    { mode: 0o600 },
  )
  expect(loadInventory(inventory, { checkFiles: true }).nodes).toHaveLength(1)
  chmodSync(config, 0o666)
  expect(() => loadInventory(inventory, { checkFiles: true })).toThrow(`${config} can be written by other users`)

  const kubeconfig = join(folder, 'kubeconfig')
  writeFileSync(kubeconfig, 'clusters: []\nusers: []\n', { mode: 0o600 })
  expect(readSource(kubeconfig).kind).toBe('kubeconfig')
  chmodSync(kubeconfig, 0o666)
  expect(() => readSource(kubeconfig)).toThrow(`${kubeconfig} can be written by other users`)
})
