import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { ranOnBuilds, roundTripProofs, slowTestTables } from '../../packaging/reference/slow-tests.ts'
import { closestTestText } from '../../src/cluster/cilium/tested.ts'
import { buildName, buildsName, k3sClaim, localBuild } from './builds.ts'
import { readBuilds } from './read-builds.ts'
import { readRecord, whyDue, writeEntry } from './record.ts'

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

describe('a test on two pairs of builds', () => {
  const name = 'real/round-trip'
  const on = (version: string, more = {}) => ({
    ...{ result: 'passed', commit: '0123abcd', release: '0.30.0', startedAt: '2027-01-09T00:00:00Z', tookMs: 1 },
    builds: {
      k3s: { tag: `v${version}+k3s1`, commit: '75430119', from: 'changed source' },
      cilium: { tag: 'v1.19.6', commit: '9a898243', from: 'source' },
    },
    ...more,
  })
  const failure = { result: 'failed', reason: 'a case' }

  function recorded(...entries) {
    using folder = mkdtempDisposableSync(join(tmpdir(), 'record-'))
    const file = join(folder.path, 'record.json')
    writeFileSync(file, '{}')
    for (const entry of entries) writeEntry(file, name, entry)
    return [{ name, entry: readRecord(file)[name] }]
  }
  const line = (results, k3s: string, release = '0.30.1') =>
    closestTestText({ k3s, cilium: '1.19.6', servers: 3, network: [] }, roundTripProofs(results, release))
  const row = (version: string, cells: string) =>
    `| ${version} built from its tag, with changes | 1.19.6 built from its tag | ${cells} |`

  test('has both passes in the manual, and the nearer one in a plan', () => {
    const results = recorded(on('1.37.4'), on('1.37.1'))
    for (const version of ['1.37.4', '1.37.1']) {
      expect(ranOnBuilds(results, '0.30.1')).toContain(row(version, '`real/round-trip` | none'))
      expect(line(results, `v${version}+k3s1`)).toBe(
        `closest to this cluster: 1 server, VXLAN, K3s ${version} built from its tag, with changes, and Cilium 1.19.6 built from its tag`,
      )
    }
    expect(roundTripProofs(results, '0.30.1').map(({ stages }) => stages)).toEqual([['move'], ['move']])
  })

  test('stays failed on the first pair until it passes there', () => {
    const runs = [on('1.37.4'), on('1.37.4', failure), on('1.37.1')]
    const results = recorded(...runs)
    expect(ranOnBuilds(results, '0.30.0')).toContain(row('1.37.4', 'none | `real/round-trip`'))
    expect(slowTestTables(results)).toContain('| `real/round-trip` | **failed** | 0.30.0 | 3 | 1 | a case |')
    expect(line(results, 'v1.37.4+k3s1')).toContain('K3s 1.37.1 ')
    expect(whyDue(results[0].entry, { release: '0.30.0' })).toMatch(/^failed on K3s 1\.37\.4 .*: a case$/)
    expect(whyDue(recorded(...runs, on('1.37.4'))[0].entry, { release: '0.30.0' })).toBeUndefined()
  })

  test.each([
    [{ commit: '0123abcd-dirty' }, '(with uncommitted changes)'],
    [{ skipped: ['the rollback'] }, '(with skipped cases)'],
    [{ release: '0.29.3' }, 'No test of `migrate` 0.30'],
  ])('proves no move with %j', (more, said) => {
    const results = recorded(on('1.37.4', more), on('1.37.1', more))
    expect(ranOnBuilds(results, '0.30.0')).toContain(said)
    expect(line(results, 'v1.37.4+k3s1')).toContain('no recorded move')
  })
})
