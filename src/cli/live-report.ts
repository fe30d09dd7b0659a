import { asCalled } from '../base/called.ts'
import { InputError } from '../base/errors.ts'
import { readJournal } from '../engine/journal.ts'
import type { JournalEntry } from '../engine/records.ts'
import type { RunFiles, RunStore } from '../engine/run-store.ts'
import { livePage, liveSections } from '../report/html/live-page.ts'
import { printResult } from './call.ts'
import { growing, hasEnded, isDriven } from './following.ts'
import { servePage } from './page-server.ts'

/** Serves a page about a run until the run's command ends. It only reads the journal: the run does not notice. */
export async function reportLive(store: RunStore, run: RunFiles, json: boolean): Promise<void> {
  const { plan } = await run.plan()
  const about = { runId: run.runId, plan }
  const draw = async (journal: readonly JournalEntry[]) => {
    const isRunning = !hasEnded(journal) && (await isDriven(store, run.runId))
    return asCalled(
      liveSections({ ...about, journal, pairs: [], beforehand: [], nowMs: isRunning ? Date.now() : null }),
    )
  }
  const begun = await readJournal(run.journal)
  if (begun.length === 0 || hasEnded(begun))
    throw new InputError(`run ${run.runId} is not in progress, so there is nothing to show live`, {
      next: 'To write its report: migrate report',
    })

  let sections = await draw(begun)
  const server = await servePage(() => asCalled(livePage(about, sections)))
  printResult(json, { kind: 'live', runId: run.runId, address: server.address }, () => [
    `Open this address in a browser on this machine. It works until the run ends:\n  ${server.address}`,
  ])
  try {
    for await (const journal of growing(store, run)) {
      sections = await draw(journal)
      server.send(sections)
    }
  } finally {
    await server.close()
  }
}
