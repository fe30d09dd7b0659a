import { watch } from 'node:fs'
import { readJournal } from '../engine/journal.ts'
import type { JournalEntry } from '../engine/records.ts'
import type { RunFiles, RunStore } from '../engine/run-store.ts'
import { isEnd } from '../report/journal-text.ts'
import { heldLock } from '../run/locks.ts'

/** A killed command writes no end. */
const lookEveryMs = 5_000

/**
 * The whole journal of a run now, again whenever it has changed, and every five seconds, until the run's command has ended or was
 * killed. It is only read.
 */
export async function* growing(store: RunStore, run: RunFiles): AsyncGenerator<readonly JournalEntry[]> {
  let changed = Promise.withResolvers<void>()
  const watcher = watch(run.dir, () => changed.resolve())
  const timer = setInterval(() => changed.resolve(), lookEveryMs)
  let known = 0
  try {
    for (;;) {
      // From here on, so that nothing is missed while the journal is read.
      changed = Promise.withResolvers<void>()
      const entries = await readJournal(run.journal)
      yield entries
      if (hasEnded(entries) || (entries.length === known && !(await isDriven(store, run.runId)))) return
      known = entries.length
      await changed.promise
    }
  } finally {
    clearInterval(timer)
    watcher.close()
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
