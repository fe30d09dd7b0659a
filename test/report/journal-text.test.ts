import { expect, test } from 'vitest'
import type { Plan } from '../../src/engine/model.ts'
import type { JournalEntry, JournalRecord } from '../../src/engine/records.ts'
import { isEnd, journalLine } from '../../src/report/journal-text.ts'

const plan = { steps: [{ stepId: 'flags', title: 'Switch flannel off' }] } as unknown as Plan
const entry = (record: JournalRecord): JournalEntry => ({
  seq: 0,
  prev: '',
  time: '2026-12-22T21:05:07.123Z',
  ...record,
})
const task = { taskId: 't', stepId: 'flags', target: 's1', intent: 1 }

test.each<[JournalRecord, string | null]>([
  [{ kind: 'step-started', stepId: 'flags' }, '21:05:07  Switch flannel off (flags)'],
  [{ kind: 'done', ...task }, '21:05:07    s1: done'],
  [
    { kind: 'failed', ...task, error: 'no \u001b[2J', inDoubt: false },
    '21:05:07    s1: Switch flannel off: failed: no \\x1b[2J',
  ],
  [{ kind: 'undone', ...task }, '21:05:07    s1: flags is undone'],
  [{ kind: 'checkpoint', stepId: 'flags' }, null],
])('%o', (record, line) => {
  expect(journalLine(plan, entry(record))).toBe(line)
})

test('following ends where a command has ended', () => {
  expect(isEnd(entry({ kind: 'stopped', reason: 'Ctrl-C' }))).toBe(true)
  expect(isEnd(entry({ kind: 'resumed', operator: 'me' }))).toBe(false)
})
