/**
 * Measures how long `migrate resume` reads a journal with 100,000 records before it goes on (docs/measurements.md). Run it with:
 * npm run bench:journal. It exits with 1 when that takes more than 0.3 s.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openJournal } from '../src/engine/journal.ts'
import { sha256 } from '../src/engine/json.ts'
import type { JournalRecord } from '../src/engine/records.ts'
import { openRunStore } from '../src/engine/run-store.ts'
import { followState } from '../src/engine/state.ts'
import { systemClock } from '../src/run/connections.ts'
import { coreSeconds } from './support/core-seconds.ts'

const mostSeconds = 0.3
const [stepCount, nodeCount] = [50, 1_000]

/** A step that changes every node. */
function recordsOf(stepId: string): JournalRecord[] {
  const change = { path: '/etc/rancher/k3s/config.yaml', before: 'a'.repeat(64), after: 'b'.repeat(64) }
  const tasks = Array.from({ length: nodeCount }, (_, at) => ({ taskId: `${stepId}_n${at}`, stepId, target: `n${at}` }))
  return [
    ...tasks.map((task): JournalRecord => ({ kind: 'intent', ...task, change, undo: { how: 'restore the file' } })),
    ...tasks.map((task, at): JournalRecord => ({ kind: 'done', ...task, intent: at })),
  ]
}

let [prev, seq] = ['0'.repeat(64), 0]
const lines = Array.from({ length: stepCount }, (_, step) => recordsOf(`step-${step}`))
  .flat()
  .map((record) => {
    const intent = record.kind === 'done' ? { intent: seq - nodeCount } : {}
    const line = JSON.stringify({ seq: seq++, time: '2026-12-22T20:00:00.000Z', prev, ...record, ...intent })
    prev = sha256(line)
    return line
  })
const folder = mkdtempSync(join(tmpdir(), 'bench-'))
try {
  const store = await openRunStore(folder, 'bench')
  const dir = join(store.root, 'runs', 'one')
  mkdirSync(dir, { mode: 0o700 })
  writeFileSync(join(dir, 'journal.jsonl'), `${lines.join('\n')}\n`, { mode: 0o600 })
  // What no reader can do without.
  const leastSeconds = await coreSeconds(() => lines.map((line) => [JSON.parse(line), sha256(line)]))
  // As `resume`: it looks for the run, looks which runs have ended, and opens the journal.
  const seconds = await coreSeconds(async () => {
    await store.newestUnfinished()
    await store.runs()
    const { journal } = await openJournal((await store.openRun('one')).journal, systemClock)
    followState(journal.entries)()
  })
  process.stdout.write(`${lines.length} records: ${seconds.toFixed(2)} seconds of a core, at most ${mostSeconds}\n`)
  process.stdout.write(`JSON.parse and SHA-256 of each line, and nothing else: ${leastSeconds.toFixed(2)}\n`)
  if (seconds > mostSeconds) process.exitCode = 1
} finally {
  rmSync(folder, { recursive: true })
}
