import { expect, test } from 'vitest'
import type { JournalEntry, JournalRecord } from '../../src/engine/records.ts'
import { foldState } from '../../src/engine/state.ts'
import { lockName } from '../../src/evidence/diagnosis/controlled-test.ts'
import { statusText } from '../../src/report/status-text.ts'
import { planFixture } from './plan-fixture.ts'

function stateOf(records: readonly JournalRecord[]) {
  const entries = records.map((record, seq): JournalEntry => {
    return { seq, time: '2026-11-21T22:00:00.000Z', prev: '0'.repeat(64), ...record }
  })
  return foldState(entries)
}

const undo = { how: 'K3s is started again' }
const begun: JournalRecord = {
  kind: 'run-started',
  runId: 'r2',
  planId: planFixture.id,
  planDigest: 'a'.repeat(64),
  runbook: planFixture.runbook,
  params: {},
  operator: 'alice@laptop',
}
const half = stateOf([
  begun,
  { kind: 'checkpoint', stepId: 'check-etcd' },
  { kind: 'intent', taskId: 't0', stepId: 'backup', target: 's1', change: {}, undo },
  { kind: 'done', taskId: 't0', stepId: 'backup', target: 's1', intent: 2 },
  { kind: 'checkpoint', stepId: 'backup' },
  { kind: 'checkpoint', stepId: 'check-backup' },
  { kind: 'step-started', stepId: 'stop-agents' },
  { kind: 'intent', taskId: 't1', stepId: 'stop-agents', target: 'a1', change: {}, undo },
  { kind: 'stopped', reason: 'the connection to a1 was lost' },
])
const noted = stateOf([
  begun,
  { kind: 'intent', taskId: 't1', stepId: 'stop-agents', target: 'a1', change: {}, undo },
  { kind: 'noted', stepId: 'stop-agents', target: 'a1', key: 'a1 7', message: 'a1: its guard fired \u001b[2J' },
])
const finished = stateOf([{ ...begun, runId: 'r1' }, { kind: 'run-finished' }])

const lock = {
  nonce: 'n-1',
  runId: 'r2',
  cluster: 'home',
  user: 'alice',
  host: 'laptop',
  pid: 7,
  bootId: 'b',
  since: '2026-11-21T22:00:00.000Z',
}

test('status: each run with its state, what you can do, the checkpoints, and who holds the lock', () => {
  const runs = [
    { runId: 'r2', dir: '/r2', state: half },
    { runId: 'r1', dir: '/r1', state: finished },
  ]
  const text = statusText('home', runs, { owner: lock, mayBeAlive: true }, 80, { verbose: true })
  expect(text.split('\n').slice(0, 6)).toEqual([
    'Run r2, started 2026-11-21 22:00:00 UTC',
    '  state            unfinished, 1 task with unknown result (migrate resume first',
    '                   checks what was done): the connection to a1 was lost',
    '  last checkpoint  check-backup',
    '  you can          migrate resume',
    '                   migrate rollback',
  ])
  expect(text).toMatch(/Run r1, .*\n +state +finished/)
  expect(text.split('\n').filter((line) => line.length > 80)).toEqual([])
  expect(text, 'only those that lead to different places').toMatch(/--to STEP\n {2}backup\n/)
  expect(text).toContain('Locked by alice@laptop (process 7)')
  expect(text).toMatch(/nonce\s+n-1/)
})

test('status: a run without stages says only where to find its checkpoints', () => {
  const text = statusText('home', [{ runId: 'r2', dir: '/r2', state: half }], null, 80)
  expect(text).toMatch(/\n\nTo list all checkpoints: migrate status --verbose\n$/)
  expect(text).not.toContain('--to STEP')
})

test('status: the lock that a killed controlled test left, and how to release it', () => {
  const text = statusText('home', [], { owner: { ...lock, runId: lockName }, mayBeAlive: false }, 200)
  expect(text).toContain('home has no run on this machine')
  expect(text).toMatch(/Locked by alice@laptop .*migrate diagnose --restore.*That process has ended/)
})

test('status: notes of the unfinished run', () => {
  const text = statusText('home', [{ runId: 'r2', dir: '/r2', state: noted }], null, 160)
  expect(text).toContain('  2026-11-21 22:00:00 UTC a1: its guard fired \\x1b[2J\n')
})

test('a move in place is in the trial until its commit changes something', () => {
  const text = (...later: JournalRecord[]) => {
    const state = stateOf([begun, { kind: 'checkpoint', stepId: 'trial' }, ...later])
    return statusText('home', [{ runId: 'r2', dir: '/runs/r2', state }], null, 80)
  }
  expect(text()).toMatch(
    /in the trial: the pods use Cilium.*migrate resume +ends the trial.*migrate rollback --to before-switch +switches back/s,
  )
  expect(text({ kind: 'intent', taskId: 't0', stepId: 'flags', target: 's1', change: {}, undo })).toContain(
    'unfinished',
  )
})

test('after a switch back it says who carries the pods, until the run goes on', () => {
  const text = (...later: JournalRecord[]) => {
    const passed = ['proved', 'switch', 'trial'].map((stepId) => ({ kind: 'checkpoint', stepId }))
    const state = stateOf([begun, ...passed, { kind: 'rollback-started', to: 'proved' }, ...later])
    return statusText('home', [{ runId: 'r2', dir: '/runs/r2', state }], null, 120)
  }
  const back = { kind: 'rollback-finished', to: 'proved' }
  expect(text(back)).toMatch(
    /unfinished: switched back, so the pods use flannel.*checkpoint +before-switch.*resume --until trial +switches/s,
  )
  expect(text()).not.toContain('the pods use flannel')
  expect(text(back, { kind: 'step-started', stepId: 'switch' })).not.toContain('the pods use flannel')
})
