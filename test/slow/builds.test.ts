import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { buildName, buildsName, k3sClaim, localBuild } from './builds.ts'
import { readBuilds } from './read-builds.ts'

const k3s = (printed: string, described?: string) =>
  localBuild(k3sClaim(`k3s version ${printed}\ngo version go1.27\n`), described, 'REAL_K3S_BUILD')

test.each([
  ['v1.37.4+k3s1 (75430119)', 'v1.37.4+k3s1-0-g75430119132', '1.37.4 built from its tag'],
  ['v1.37.4+k3s1 (75430119)', 'v1.37.4+k3s1-0-g7543011-dirty', '1.37.4 built from its tag, with changes'],
  ['v1.37.4+k3s1 (75430119)', 'release', '1.37.4 as released'],
  ['v1.35.11+k3s1 (1f758ba9)', 'v1.35.9+k3s1-3-g1f758ba9b24', '1.35 built from the untagged commit 1f758ba9'],
])('a K3s that calls itself %s, from %s, is %s', (printed, described, name) => {
  expect(buildName(k3s(printed, described))).toBe(name)
})

test.each([
  [undefined, 'must say from which source'],
  ['v1.35.11+k3s1', 'must say from which source'],
  ['v1.35.11+k3s1-0-g0123abcd', 'but the build is of 1f758ba9'],
  ['v1.35.9+k3s1-0-g1f758ba9', 'but the build calls itself v1.35.11+k3s1'],
])('a local build with the source %s is refused', (described, problem) => {
  expect(() => k3s('v1.35.11+k3s1 (1f758ba9)', described)).toThrow(problem)
})

test('the program and the chart are asked, and only local files need their source named', async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'builds-'))
  const files = { binary: join(folder.path, 'k3s'), archives: [], chart: { version: '1.19.6' } }
  writeFileSync(files.binary, '#!/bin/sh\necho "k3s version v1.37.4+k3s1 (75430119)"\n')
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('REAL_K3S_BUILD', 'v1.37.4+k3s1-0-g75430119-dirty')
  vi.stubEnv('REAL_CILIUM_BUILD', undefined)
  expect(buildsName(await readBuilds(files, false))).toBe('K3s 1.37.4 as released and Cilium 1.19.6 as released')
  await expect(readBuilds(files, true)).rejects.toThrow('REAL_CILIUM_BUILD must say')
  vi.stubEnv('REAL_CILIUM_BUILD', '1.19.6-0-g9a898243')
  expect(await readBuilds(files, true)).toEqual({
    k3s: { tag: 'v1.37.4+k3s1', commit: '75430119', from: 'changed source' },
    cilium: { tag: 'v1.19.6', commit: '9a898243', from: 'source' },
  })
})
