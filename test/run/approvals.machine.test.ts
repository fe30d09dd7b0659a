import { mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustRun } from '../../src/base/program.ts'
import type { Approvals } from '../../src/inventory/schema.ts'
import { approve, approversOf, requireApprovals } from '../../src/run/approvals.ts'
import { planFixture } from '../report/plan-fixture.ts'

const folder = mkdtempSync(join(tmpdir(), 'approvals-'))
afterAll(() => rmSync(folder, { recursive: true }))
const path = join(folder, 'plan.json')
const key = (name: string) => join(folder, name)
let approvals: Approvals

beforeAll(async () => {
  const names = ['alice', 'bob', 'mallory']
  for (const name of names) await mustRun(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', key(name)])
  const publicKey = (name: string) =>
    readFileSync(`${key(name)}.pub`, 'utf8')
      .split(' ')
      .slice(0, 2)
      .join(' ')
  approvals = { keys: { alice: publicKey('alice'), bob: publicKey('bob') }, needed: 2 }
})

test('a plan runs when enough of the named people have signed it, and no other plan does', async () => {
  expect(await approve(path, planFixture, approvals, key('alice'))).toBe('alice')
  await expect(requireApprovals(path, planFixture, approvals)).rejects.toMatchObject({
    message: `${path} has 1 of 2 approvals. Nothing was changed`,
    context: { next: `Ask bob to run: migrate approve ${path}` },
  })
  // The signature of one person does not count as that of another.
  renameSync(`${path}.alice.sig`, `${path}.bob.sig`)
  expect(await approversOf(path, planFixture, approvals)).toEqual([])

  await approve(path, planFixture, approvals, key('alice'))
  await approve(path, planFixture, approvals, key('bob'))
  expect(await requireApprovals(path, planFixture, approvals)).toEqual(['alice', 'bob'])
  const other = { ...planFixture, steps: planFixture.steps.slice(1) }
  expect(await approversOf(path, other, approvals)).toEqual([])
})

test('a key that the inventory does not name is refused', async () => {
  await expect(approve(path, planFixture, approvals, key('mallory'))).rejects.toThrow(
    'the inventory does not list this key as one that may approve plans',
  )
})
