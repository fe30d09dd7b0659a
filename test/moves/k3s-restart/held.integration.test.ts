/** The scripts that hold and release K3s' start, on a folder like K3s' own. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { archivesFamily } from '../../../src/cluster/k3s/archives.ts'
import { isOurSkip, skipText } from '../../../src/cluster/k3s/manifests.ts'
import { sha256 } from '../../../src/engine/json.ts'
import { about, answered } from '../../collect/sections.ts'

let data: string
const manifest = (name: string) => join(data, 'server/manifests', name)
const listed = () => ['server/manifests', 'agent/images'].flatMap((folder) => readdirSync(join(data, folder))).sort()
const age = (name: string, seconds: number) => {
  const then = new Date(Date.now() - seconds * 1000)
  utimesSync(manifest(name), then, then)
}
const logs = (line: string) =>
  writeFileSync(join(data, 'bin/journalctl'), `#!/bin/sh\necho '${line}'\n`, { mode: 0o755 })
const run = (script: string, ...orders: string[]) =>
  execFileSync('sh', [`src/moves/k3s-restart/${script}.sh`, data, skipText, ...orders], {
    env: { PATH: `${data}/bin:${process.env.PATH}` },
    encoding: 'utf8',
  })
const hold = () => run('hold', 'copy=traefik.yaml', 'copy=gone.yaml', 'skip=traefik.yaml', 'skip=mine.yaml', 'cache')
const before = ['images.tar', 'mine.yaml.skip', 'rolebindings.yaml', 'traefik.yaml']

beforeEach(() => {
  data = mkdtempSync(join(tmpdir(), 'held-'))
  for (const folder of ['server/manifests', 'agent/images', 'bin']) mkdirSync(join(data, folder), { recursive: true })
  writeFileSync(join(data, 'agent/images/images.tar'), '')
  for (const name of ['mine.yaml.skip', 'rolebindings.yaml']) writeFileSync(manifest(name), '')
  writeFileSync(manifest('traefik.yaml'), 'edited')
  age('rolebindings.yaml', 3600)
  logs('')
})
afterEach(() => rmSync(data, { recursive: true }))

test("an edited file comes back once K3s has applied its manifests, and only the owner's files are left", () => {
  hold()
  const skip = { path: 'traefik.yaml.skip', sha256: sha256(readFileSync(manifest('traefik.yaml.skip'))), modifiedMs: 0 }
  expect(isOurSkip(skip)).toBe(true)
  expect(listed()).toContain('.cache.json')
  age('traefik.yaml.cni-migrate', 600)
  // K3s starts.
  for (const name of ['traefik.yaml', 'rolebindings.yaml']) writeFileSync(manifest(name), 'packaged')
  hold()
  expect(run('release')).toBe('starting\n')
  for (const name of ['traefik.yaml', 'rolebindings.yaml']) age(name, 120)
  logs('level=error msg="Failed to process config: no webhook"')
  expect(run('release')).toBe('failing\n')
  expect(listed()).toContain('traefik.yaml.skip')
  logs('')
  expect([run('release'), run('release')]).toEqual(['', ''])
  expect(readFileSync(manifest('traefik.yaml'), 'utf8')).toBe('edited')
  expect(listed()).toEqual(before)
})

test("without a restart, the owner's later edit stays, and so does their own cache", () => {
  writeFileSync(join(data, 'agent/images/.cache.json'), '')
  hold()
  writeFileSync(manifest('traefik.yaml'), 'edited again')
  expect(run('release')).toBe('')
  expect(readFileSync(manifest('traefik.yaml'), 'utf8')).toBe('edited again')
  expect(listed()).toEqual(['.cache.json', ...before])
})

test('an edit that is newer than the restart is not replaced by the copy', () => {
  hold()
  age('traefik.yaml.cni-migrate', 600)
  age('rolebindings.yaml', 120)
  writeFileSync(manifest('traefik.yaml'), 'edited again')
  expect(run('release')).toBe('')
  expect(readFileSync(manifest('traefik.yaml'), 'utf8')).toBe('edited again')
  expect(listed()).toEqual(before)
})

test('the facts show large archives, and when K3s has remembered them', () => {
  const read = () => {
    const text = `k3s_data=$1; emit() { shift; "$@"; }\n${archivesFamily.script}`
    return archivesFamily.parse(
      answered({ 'archives.files': execFileSync('sh', ['-c', text, 'sh', data], { encoding: 'utf8' }) }),
      about,
    )
  }
  writeFileSync(join(data, 'agent/images/more.tar.zst'), '12345')
  const dated = (seconds: number) => utimesSync(join(data, 'agent/images/more.tar.zst'), seconds, seconds)
  utimesSync(join(data, 'agent/images/images.tar'), 1e9, 1e9)
  dated(1e9)
  expect(read()).toMatchObject({ sizeBytes: 5, hasWholeSeconds: true })
  dated(1e9 + 0.25)
  writeFileSync(join(data, 'agent/images/list.txt'), 'an image')
  expect(read()).toEqual({ sizeBytes: 5, isCached: false, isHeld: false })
  hold()
  expect(read()).toMatchObject({ isCached: false, isHeld: true })
  writeFileSync(join(data, 'agent/images/.cache.json'), '{"more.tar.zst":{"size":5}}')
  expect(read()).toEqual({ sizeBytes: 5, isCached: true, isHeld: true })
})
