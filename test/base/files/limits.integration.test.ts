import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { z } from 'zod'
import { readSaved } from '../../../src/base/files/read.ts'
import { untilFirstIssue } from '../../../src/base/nesting.ts'
import { readSource } from '../../../src/inventory/init/source.ts'
import { parseInventory } from '../../../src/inventory/parse.ts'

const folder = mkdtempSync(join(tmpdir(), 'limits-'))
afterAll(() => rmSync(folder, { recursive: true }))
function saved(content: string): string {
  writeFileSync(join(folder, 'file'), content)
  return join(folder, 'file')
}
const many = (count: number, one: (at: number) => string) => Array.from({ length: count }, (_, at) => one(at)).join('')

test('an inventory of 1,000 nodes that share their settings by an alias opens', () => {
  const nodes = many(999, (at) => `  - {name: n${at}, role: agent, address: n${at}.k3s.example.org, ssh: *ssh}\n`)
  const text = `cluster: {name: c}\ncilium: {version: 1.18.6, podCidr: 10.0.0.0/12}\nnodes:\n  - {name: s, role: server, address: s, ssh: &ssh {user: pi}}\n${nodes}`
  expect(parseInventory(Buffer.from(text), 'i.yaml').nodes.at(999)?.ssh).toEqual({ user: 'pi' })
})

test.each([
  ['ranges that multiply', () => 'n[1:999].[1:999].[1:999]\n', '20,000 entries of hosts'],
  ['a range that used to be cut short', () => 'n[1:99999]\n', '20,000 entries of hosts'],
  ['groups', () => many(2001, (at) => `[g${at}]\n`), '2,000 groups'],
  [
    'groups within groups',
    () => `[g0]\nn[1:999]\n${many(999, (at) => `[g${at + 1}:children]\ng${at}\n`)}`,
    '500,000 memberships',
  ],
  ['lines', () => `a: 1${'\n'.repeat(100_001)}`, '100,000 lines'],
  ['nesting', () => `a: ${'['.repeat(100_000)}`, '100 levels'],
  ['nesting by aliases', () => `a0: &a0 []\n${many(101, (at) => `a${at + 1}: &a${at + 1} [*a${at}]\n`)}`, '100 levels'],
  ['a long text, many times', () => `a: &a ${'x'.repeat(100_000)}\nb: [${'*a,'.repeat(101)}]`, '10,000,000 characters'],
])('past a limit: %s', (_name, text, limit) => {
  expect(() => readSource(saved(text()))).toThrow(`is too large: it has more than ${limit}`)
})

test('signs inside of the texts of JSON are not counted', () => {
  const text = JSON.stringify(['\\', `"${'['.repeat(200)}`])
  expect(readSaved(saved(text)).toString()).toBe(text)
  expect(() => readSaved(saved(`["\\\\",${'['.repeat(200)}`))).toThrow('100 levels')
})

test('zod ends a list at its first wrong item', () => {
  const { error } = z.array(z.object({ name: z.string() })).safeParse([{}, {}, {}], untilFirstIssue)
  expect(error?.issues).toHaveLength(1)
})
