/** What generated.test.ts can't see: the README's picture, and what the pages say of the code and the tests in their own words. */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import semver from 'semver'
import { expect, test } from 'vitest'
import { readResults } from '../../bench/gate/result.ts'
import { newestRelease } from '../../packaging/reference/gate.ts'
import { pictureFile, readPictured } from '../../packaging/reference/pictured.ts'
import { builtin } from '../../src/library/steps.ts'
import { wireguardTested } from '../../src/moves/in-place/checks.ts'
import { readRecord, recordFile } from '../slow/record.ts'
import { onNetwork } from '../support/on-network.ts'

const readme = readFileSync('README.md', 'utf8')

test('the picture is the one that its caption describes, from the minor version of the figures beside it or the one before', () => {
  const { pictureSha256, release } = readPictured()
  const again = 'see docs/releasing.md#the-picture'
  expect(createHash('sha256').update(readFileSync(pictureFile)).digest('hex'), again).toBe(pictureSha256)
  expect(
    semver.satisfies(newestRelease(readResults()), `<=${semver.major(release)}.${semver.minor(release) + 1}`),
    again,
  ).toBe(true)
})

test("the README's lines of a runbook are in the default one, in that order", () => {
  const [, excerpt] = /```ts\n(.*?)\n```/s.exec(readme)
  let rest = readFileSync('runbooks/k3s-flannel-to-cilium-in-place.ts', 'utf8')
  for (const line of excerpt.split('\n')) {
    expect(rest).toContain(line)
    rest = rest.slice(rest.indexOf(line) + line.length)
  }
})

test('the steps of the move by hand exist', () => {
  const [table] = /^\| by hand .*?\n\n/ms.exec(readFileSync('docs/steps.md', 'utf8'))
  const ids = table.split('\n').flatMap(
    (row) =>
      row
        .split('|')
        .at(-2)
        ?.match(/(?<=`)[a-z-]+(?=`)/g) ?? [],
  )
  expect(ids).toContain('etcd-snapshot')
  expect(ids.filter((id) => !Object.hasOwn(builtin, id))).toEqual([])
})

test('the README and the plan call WireGuard untested for exactly as long as it has no pass', () => {
  const hasPass = readRecord(recordFile)['gate/wireguard']?.result === 'passed'
  expect(/WireGuard is untested/.test(readme)).toBe(!hasPass)
  expect(wireguardTested(onNetwork('wireguard-native'))).toHaveLength(hasPass ? 0 : 1)
})
