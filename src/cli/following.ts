import { setTimeout as sleep } from 'node:timers/promises'
import { readJournal } from '../engine/journal.ts'
import type { JournalEntry } from '../engine/records.ts'
import type { RunFiles, RunStore } from '../engine/run-store.ts'
import { isEnd } from '../report/journal-text.ts'
import { heldLock } from '../run/locks.ts'

/** The whole journal of a run, now and each second, until the run's command has ended or was killed. It is only read. */
export async function* growing(store: RunStore, run: RunFiles): AsyncGenerator<readonly JournalEntry[]> {
  let known = 0
  for (;;) {
    const entries = await readJournal(run.journal)
    yield entries
    // A killed command writes no end.
    if (hasEnded(entries) || (entries.length === known && !(await isDriven(store, run.runId)))) return
    known = entries.length
    await sleep(1000)
  }
}

/** Whether the run's command has ended. A killed one has not. */
export function hasEnded(journal: readonly JournalEntry[]): boolean {
  const last = journal.at(-1)
  return last !== undefined && isEnd(last)
}

/** Whether the command of this run may still be alive. */
export async function isDriven(store: RunStore, runId: string): Promise<boolean> {
  const lock = await heldLock(store)
  return lock?.owner.runId === runId && lock.mayBeAlive
}
