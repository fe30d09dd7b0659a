/** In a terminal, a run that harms block asks about each of them, and writes its names into the inventory. */
import { visibleLines } from '../base/visible.ts'
import type { RunEnd } from '../engine/execute.ts'
import { FindingsError } from '../engine/gate-step.ts'
import { readJournal } from '../engine/journal.ts'
import { type Finding, isBlocking } from '../engine/model.ts'
import { foldState } from '../engine/state.ts'
import { addToAccept } from '../inventory/add-to-accept.ts'
import { acceptsHarms } from '../report/prompts.ts'
import { type Job, resumeJob } from '../run/jobs.ts'
import { type CommonOptions, inventoryOfRuns } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'
import { personAt, promptAsk } from './terminal.ts'

/** Whether the person has accepted all that blocks. It asks nothing if a blocker would remain, and `--yes` accepts nothing. */
export async function acceptAll(
  head: string,
  findings: readonly Finding[],
  { inventoryFile: file, terminal }: CommonOptions,
  { yes }: DriveFlags,
): Promise<boolean> {
  const harms = findings.filter(isBlocking)
  if (yes || harms.length === 0 || harms.some(({ accept }) => accept === undefined)) return false
  const write = (text: string) => process.stdout.write(text)
  write(`\n${visibleLines(head)}\n`)
  if (!(await acceptsHarms(harms, { ask: promptAsk(), write, file, text: terminal }))) return false
  await addToAccept(file, [...new Set(harms.flatMap(({ accept = [] }) => accept))])
  return true
}

/** As `drive`, on the way forward. */
export async function driveAsking(job: Job, options: CommonOptions, flags: DriveFlags): Promise<RunEnd> {
  try {
    return await drive(job, options, flags)
  } catch (error) {
    if (!(error instanceof FindingsError) || flags.yes) throw error
    // A run may also have ended in a rollback, or have undone a stage that failed.
    const { direction, finished, steps } = foldState(await readJournal(job.run.journal))
    const goesOn =
      direction === 'forward' && finished === null && steps.get(error.context.step ?? '')?.status !== 'undone'
    if (!goesOn || !(await acceptAll(error.head, error.findings, options, flags))) throw error
    const { breakLock: _, ...rest } = flags
    const next = await resumeJob(inventoryOfRuns(options, true), personAt(options.terminal), { until: job.until })
    return await driveAsking(next, options, rest)
  }
}
