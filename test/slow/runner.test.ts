import { globSync, mkdtempDisposableSync, readdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import semver from 'semver'
import { expect, test } from 'vitest'
import { toolVersion } from '../../src/base/version.ts'
import { previousRelease, stories } from '../core/stories.ts'
import { choose, slowTests } from './catalog.ts'
import { readRecord, recordFile, runsOf, whyDue, writeEntry } from './record.ts'
import { outcomeOf } from './run.ts'

const pass = { result: 'passed', commit: '0123abcd', release: '0.10.0', startedAt: '2026-01-01T00:00:00Z', tookMs: 1 }
const namesOf = (tests) => tests.map(({ name }) => name)

test('the record holds only tests that exist', () => {
  expect(namesOf(slowTests)).toEqual(expect.arrayContaining(Object.keys(readRecord(recordFile))))
})

test('each file of a slow test is in the list, with its risk or as a story', () => {
  expect(new Set(slowTests.flatMap(({ file }) => file ?? []))).toEqual(
    new Set(globSync('test/**/*.{real,drill}.test.ts')),
  )
})

test('by their records, the slow tests take at most eight hours', () => {
  const hours = Object.values(readRecord(recordFile)).reduce((sum, { tookMs }) => sum + tookMs / 3_600_000, 0)
  expect(hours).toBeLessThanOrEqual(8)
})

test.each(Object.entries(stories))('each part of %s begins where the one before it ends', (_name, { parts }) => {
  expect([...parts.map(({ from }) => from), undefined]).toEqual([undefined, ...parts.map(({ to }) => to)])
})

test('the previous release of the core is of the minor release before this one', () => {
  expect(semver.minor(previousRelease.version), 'edit test/core/stories.ts').toBe(semver.minor(toolVersion()) - 1)
})

test('a name chooses one test, a kind or a story all of its tests, and a mistake none', () => {
  expect(namesOf(choose(['core/runbooks/all-at-once']))).toEqual(['core/runbooks/all-at-once'])
  expect(choose(['gate/usual', 'gate'])).toEqual(slowTests.filter(({ kind }) => kind === 'gate'))
  expect(choose([])).toEqual(slowTests)
  expect(choose(['core/in-place', 'core/runbooks'])).toEqual(choose(['core']))
  expect(() => choose(['real/restore', 'restore'])).toThrow('there is no slow test restore')
})

test.each([
  [undefined, pass, undefined],
  [undefined, pass, ['0123abcdef']],
  [undefined, { ...pass, release: '0.9.0' }, ['0123abcdef']],
  ['passed, but not since the given commit', pass, ['fedcba3210']],
  [undefined, { ...pass, code: 'now' }, undefined],
  ['passed on other product code', { ...pass, code: 'before' }, undefined],
  ['passed on other product code', { ...pass, code: 'before' }, ['0123abcdef']],
  ['never run', undefined, undefined],
  ['failed: a case', { ...pass, result: 'failed', reason: 'a case' }, undefined],
  ['not run: no KVM', { ...pass, result: 'not run', reason: 'no KVM' }, undefined],
  ['passed with changes that were not committed', { ...pass, commit: '0123abcd-dirty' }, undefined],
  ['passed in 0.9.0, which is older than 0.10.0', { ...pass, release: '0.9.0' }, undefined],
])('why a test is due: %s', (why, entry, commits) => {
  expect(whyDue(entry, { release: '0.10.0', code: 'now', commits })).toBe(why)
})

test.each([
  [0, ['passed'], { result: 'passed' }],
  [0, ['passed', 'skipped'], { result: 'passed', skipped: ['case 1'] }],
  [0, ['skipped'], { result: 'not run', reason: 'every case was skipped' }],
  [0, [], { result: 'not run', reason: 'every case was skipped' }],
  [1, ['passed', 'failed'], { result: 'failed', reason: 'case 1' }],
  [1, ['passed'], { result: 'failed', reason: 'vitest exited with 1 before or after the cases' }],
])('exit code %i with the cases %j', (code, statuses, outcome) => {
  const cases = statuses.map((status, index) => ({ status, fullName: `case ${index}` }))
  expect(outcomeOf(code, cases)).toEqual(outcome)
})

test("a result replaces that test's last one and no other, and the earlier runs stay counted", () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'record-'))
  const file = join(folder.path, 'record.json')
  const failure = { ...pass, result: 'failed', reason: 'a case' }
  writeFileSync(file, JSON.stringify({ a: failure, b: failure }))
  writeEntry(file, 'a', pass)
  expect(readRecord(file)).toEqual({ a: { ...pass, earlier: [failure] }, b: failure })
  writeEntry(file, 'a', { ...pass, result: 'not run', reason: 'no KVM' })
  writeEntry(file, 'a', failure)
  expect(runsOf(readRecord(file).a).map(({ result }) => result)).toEqual(['failed', 'passed', 'failed'])
  expect(readdirSync(folder.path)).toEqual(['record.json'])
})

test('a test that does not run again stays failed, with the newest reason beside it', () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'record-'))
  const file = join(folder.path, 'record.json')
  const failure = { ...pass, result: 'failed', reason: 'a case' }
  const notRun = (reason) => ({ ...pass, commit: 'fedcba32', result: 'not run', reason })
  writeFileSync(file, JSON.stringify({ a: failure, b: { ...failure, remark: 'no idle CPU' } }))
  for (const reason of ['no KVM', 'too slow'])
    for (const name of ['a', 'b', 'c']) writeEntry(file, name, notRun(reason))
  const record = readRecord(file)
  expect(record).toEqual({
    a: { ...failure, remark: 'Not run again: too slow' },
    b: { ...failure, remark: 'no idle CPU. Not run again: too slow' },
    c: notRun('too slow'),
  })
  expect(whyDue(record.a, { release: '0.10.0' })).toBe('failed: a case (Not run again: too slow)')
})
