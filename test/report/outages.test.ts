import { expect, test } from 'vitest'
import type { JournalEntry, JournalRecord } from '../../src/engine/records.ts'
import { outagesOf } from '../../src/evidence/outages/outages.ts'
import { interruptedBeforehand, interruptions, stepOutages } from '../../src/report/outages.ts'
import { someEvidence, someSeries } from '../evidence/baseline/some-evidence.ts'
import { planFixture } from './plan-fixture.ts'

const t0 = Date.UTC(2026, 10, 21, 22)
const started = (stepId: string, second: number): JournalEntry => ({
  seq: 0,
  prev: '0'.repeat(64),
  kind: 'step-started',
  time: new Date(t0 + second * 1000).toISOString(),
  stepId,
})
const undoing = (stepId: string, second: number): JournalEntry => ({
  seq: 0,
  prev: '0'.repeat(64),
  kind: 'undo-intent',
  taskId: 't',
  target: 's1',
  intent: 0,
  time: new Date(t0 + second * 1000).toISOString(),
  stepId,
})
const journal = [started('stop-servers', 0), started('set-flags', 10), started('recreate-pods', 20)]

/** Two attempts per second for 30 s. They fail between `from` and `to`, in seconds. */
function attempts(id: string, from: number, to: number) {
  return Array.from({ length: 60 }, (_, n) => ({
    id,
    atMs: t0 + n * 500,
    durationMs: 5,
    said: null,
    firstByteMs: null,
    outcome: n * 0.5 >= from && n * 0.5 < to ? ('timeout' as const) : ('ok' as const),
  }))
}

test('an outage belongs to the step in which it began. Pairs that also failed before the run are marked', () => {
  const pairs = outagesOf([...attempts('a>b:80', 21, 26), ...attempts('a>c:80', 12, 13), ...attempts('c>b:80', 25, 25)])
  const rows = stepOutages(planFixture, journal, pairs, ['a>b:80'])
  expect(rows.map(({ stepId, expectedMs, pairs }) => [stepId, expectedMs, pairs])).toEqual([
    ['stop-servers', 40_000, []],
    ['set-flags', 0, [{ pair: 'a>c:80', ms: 1000, failedAttempts: 2, beforehand: false }]],
    ['recreate-pods', 7000, [{ pair: 'a>b:80', ms: 5000, failedAttempts: 10, beforehand: true }]],
  ])
})

test('outages during a rollback come after the steps', () => {
  const pairs = outagesOf([...attempts('a>b:80', 12, 13), ...attempts('a>c:80', 21, 23)])
  const back = [...journal.slice(0, 2), undoing('set-flags', 20), undoing('stop-servers', 25)]
  const rows = stepOutages(planFixture, back, pairs, []).filter((row) => row.pairs?.length)
  expect(rows.map(({ stepId, pairs: own }) => [stepId, own])).toEqual([
    ['set-flags', [{ pair: 'a>b:80', ms: 1000, failedAttempts: 2, beforehand: false }]],
    ['undoing set-flags', [{ pair: 'a>c:80', ms: 2000, failedAttempts: 4, beforehand: false }]],
  ])
})

test('not measured is null, not an empty list', () => {
  expect(stepOutages(planFixture, journal, [], []).map((row) => row.pairs)).toEqual([null, null])
})

test('failed connections to the API belong to the step that announced its outage', () => {
  const lasts = { targets: 1, until: 'settled', wayBack: { from: 'start', until: 'whole' } }
  const steps = planFixture.steps.map((step) =>
    step.stepId === 'stop-servers' ? { ...step, outage: { what: 'the API', expectedMs: 40_000, lasts } } : step,
  )
  const intent: JournalEntry = {
    seq: 1,
    prev: '0'.repeat(64),
    kind: 'intent',
    taskId: 't',
    stepId: 'stop-servers',
    target: 's1',
    change: null,
    undo: { how: 'so' },
    time: new Date(t0 + 5_000).toISOString(),
  }
  const pairs = outagesOf([
    ...attempts('a>service:default/kubernetes:443', 12, 14),
    ...attempts('a>service:default/web:80', 12, 14),
  ])
  const rows = stepOutages({ ...planFixture, steps }, [intent, ...journal.slice(1)], pairs, []).filter(
    ({ pairs: own }) => own?.length,
  )
  expect(rows.map(({ stepId, pairs: own }) => [stepId, own])).toEqual([
    ['stop-servers', [{ pair: 'a>service:default/kubernetes:443', ms: 2000, failedAttempts: 4, beforehand: false }]],
    ['set-flags', [{ pair: 'a>service:default/web:80', ms: 2000, failedAttempts: 4, beforehand: false }]],
  ])
})

const span = { targets: 2, until: 'settled', wayBack: { from: 'start', until: 'whole' } }

/** One entry per second. */
const oneEachSecond = (...records: JournalRecord[]): JournalEntry[] =>
  records.map((record, seq) => ({ seq, time: new Date(seq * 1000).toISOString(), prev: '0'.repeat(64), ...record }))
const intent = (stepId: string, target: string): JournalRecord => ({
  kind: 'intent',
  taskId: `${stepId}_${target}`,
  stepId,
  target,
  change: null,
  undo: { how: 'so' },
})
const done = (stepId: string, target: string, of: number): JournalRecord => ({
  kind: 'done',
  taskId: `${stepId}_${target}`,
  stepId,
  target,
  intent: of,
})
const undo = (stepId: string, target: string, of: number): JournalRecord => ({
  kind: 'undo-intent',
  taskId: 'u',
  stepId,
  target,
  intent: of,
})
const undone = (stepId: string, target: string, of: number): JournalRecord => ({
  kind: 'undone',
  taskId: 'u',
  stepId,
  target,
  intent: of,
})
const passed: JournalRecord = { kind: 'gate-passed', stepId: 'settled', findings: [] }
const seen = (...records: JournalRecord[]) =>
  interruptions('stop', span, oneEachSecond(...records)).map(({ startMs, endMs, wayBack }) => [startMs, endMs, wayBack])

test('an interruption lasts from the intent for the second target to the check', () => {
  const forward = [intent('stop', 'a'), done('stop', 'a', 0), intent('stop', 'b'), done('stop', 'b', 2)]
  expect(seen(...forward)).toEqual([[2000, null, false]])
  expect(seen(...forward, intent('stop', 'c'), intent('start', 'a'), passed)).toEqual([[2000, 6000, false]])
})

test('two attempts on one target count as one target', () => {
  expect(seen(intent('stop', 'a'), intent('stop', 'a'), passed)).toEqual([])
})

test('the pause after a kill counts', () => {
  expect(
    seen(intent('stop', 'a'), intent('stop', 'b'), { kind: 'resumed', operator: 'o' }, intent('stop', 'b'), passed),
  ).toEqual([[1000, 4000, false]])
})

test('a rollback from the end is a second interruption', () => {
  expect(
    seen(
      intent('whole', 'cluster'),
      intent('stop', 'a'),
      intent('stop', 'b'),
      passed,
      undo('start', 'a', 9),
      undo('start', 'b', 9),
      undone('start', 'a', 9),
      undo('whole', 'cluster', 0),
      undone('whole', 'cluster', 0),
    ),
  ).toEqual([
    [2000, 3000, false],
    [5000, 8000, true],
  ])
})

test('a rollback from the middle continues the same interruption', () => {
  expect(
    seen(
      intent('whole', 'cluster'),
      intent('stop', 'a'),
      intent('stop', 'b'),
      undo('start', 'a', 9),
      undo('start', 'b', 9),
      undone('stop', 'b', 2),
      undone('whole', 'cluster', 0),
    ),
  ).toEqual([[2000, 6000, false]])
})

const tried = (to: string, outcome: 'ok' | 'timeout') => ({
  from: 'a/cli',
  to,
  address: '10.42.0.9',
  port: 80,
  outcome,
  durationMs: 3,
})

test('failed before the run, by a baseline: pairs that failed sometimes, not denied pairs or pairs that never worked', () => {
  const baseline = someEvidence([
    someSeries('a/cli>b/by-turns:8080', '...xx...'),
    someSeries('a/cli>b/fine:8080', '........'),
    someSeries('a/cli>b/never:8080', 'tttttttt'),
    someSeries('a/cli>b/denied:8080', '...x....', false),
  ])
  expect(interruptedBeforehand(null, baseline)).toEqual(['a/cli>b/by-turns:8080'])
})

test("failed before the run, by the run's own record", () => {
  const before = { reachability: [tried('b/web', 'ok'), tried('b/api', 'timeout')] }
  expect(interruptedBeforehand(before, null)).toEqual(['a/cli>b/api:80'])
})

test('failed before the run: unknown without measurements', () => {
  expect(interruptedBeforehand(null, null)).toEqual([])
})
