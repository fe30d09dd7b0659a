import { globSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { releases } from '../../../src/base/releases.ts'
import { series } from '../../../src/cluster/cilium/release-table.ts'
import { linuxFor } from '../../../src/cluster/cilium/releases.ts'

test.each([
  ['1.19.8', true],
  ['1.19.7', false],
  ['v1.20.0', true],
  ['1.19.8-rc.1', true],
  ['latest', false],
])('%s is among the releases from 1.19.8 on: %s', (version, isAmong) => {
  expect(releases('>=1.19.8')(version)).toBe(isAmong)
})

test('a message names the first release as people do', () => {
  expect(['>=1.20.0', '>=1.19.8', '1.20.x'].map((range) => releases(range).first)).toEqual(['1.20', '1.19.8', '1.20'])
})

test('the series follow each other without a gap, the newest first', () => {
  const minors = series.map(({ newest }) => Number(newest.split('.')[1]))
  expect(minors).toEqual(minors.map((_, at) => (minors[0] ?? 0) - at))
})

test('a release outside the table needs the kernel of the newest series, or an old one', () => {
  expect(linuxFor('1.99.0-pre.0')).toBe(series[0].linux)
  expect(['1.18.0-rc.1', '1.17.6', '1.15.3'].map((one) => linuxFor(one).kernel)).toEqual(['5.10.0', '5.4.0', '4.19.57'])
})

/** A text that is only a version or a range from 1.13 to 1.29. Later numbers are of Kubernetes. */
const versionsIn = (source: string): string[] =>
  source.match(/['`][<>=~^]*1\.(1[3-9]|2\d)(\.[\dx]+)?( [^'`]*)?['`]/g) ?? []

test('only the tables compare a version of Cilium with a number', () => {
  expect(versionsIn("lt(v, '1.18.0') || is(v, '>=1.19 <1.21') || lt(kubelet, '1.35.0')")).toHaveLength(2)
  const files = globSync('{src,runbooks}/**/*.ts').filter((file) => !file.startsWith('src/cluster/k3s/'))
  const withoutExamples = (file) => readFileSync(file, 'utf8').replaceAll(/^ {2}examples: .*?^\}/gms, '')
  expect(files.filter((file) => versionsIn(withoutExamples(file)).length > 0).sort()).toEqual([
    'src/cluster/cilium/release-table.ts',
    'src/cluster/values/retired-keys.ts',
    // A stand-in for a version that the release does not name.
    'src/evidence/diagnosis/nodes-cut-off.ts',
    // The example for the manual.
    'src/inventory/schema.ts',
  ])
})
