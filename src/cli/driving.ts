import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BlockedError } from '../base/errors.ts'
import { printedJson, visibleLines } from '../base/visible.ts'
import type { RunEnd } from '../engine/execute.ts'
import { FindingsError } from '../engine/gate-step.ts'
import { readJournal } from '../engine/journal.ts'
import { type Finding, isBlocking } from '../engine/model.ts'
import { processInterrupts, WorseError } from '../engine/operator.ts'
import type { RunFiles } from '../engine/run-store.ts'
import { foldState } from '../engine/state.ts'
import { podOutages } from '../evidence/outages/outages.ts'
import { waitingFile, waitsFor } from '../report/event-text.ts'
import { entriesOf } from '../report/findings-text.ts'
import { jsonRenderer } from '../report/json-renderer.ts'
import { leftOpenText } from '../report/left-open.ts'
import { type Live, liveRenderer } from '../report/live-renderer.ts'
import { nodeTable } from '../report/node-table.ts'
import { guidedOperator, unattendedOperator } from '../report/prompts.ts'
import type { Renderer } from '../report/renderer.ts'
import { plainRenderer } from '../report/renderer.ts'
import { type RunEnd as Ended, interruptedText, ownOutages, runEndText } from '../report/run-end.ts'
import { carryOut, type Job } from '../run/jobs.ts'
import { type ProbeGlance, probeGlance } from '../run/probe-glance.ts'
import type { CommonOptions } from './call.ts'
import { printLast } from './failure.ts'
import { readRunEnd, savedEvidence } from './files.ts'
import type { DriveFlags } from './options.ts'
import { previewOf } from './rollback-preview.ts'
import { personAt, promptAsk, type Terminal } from './terminal.ts'

/** Carries out a job, and shows its progress. Ctrl-C stops it. */
export async function drive(
  job: Job,
  { json, terminal }: CommonOptions,
  { yes, breakLock, verbose }: DriveFlags & { verbose?: true },
): Promise<RunEnd> {
  const { run } = job
  using interrupts = processInterrupts(process)
  let glance: ProbeGlance | undefined
  let lastTable = ''
  let rollbackPreview = async () => ({ text: '', costs: [] as string[] })
  const renderer = rendererFor(json, terminal, { until: job.until, verbose, probes: () => glance?.text() ?? null })
  const work: Job['work'] = async (context, person) => {
    await using own = probeGlance(context.world.nodes, context.idOnNodes ?? context.runId, Date.now)
    glance = own
    rollbackPreview = async () => {
      const rollback = { plan: job.plan, state: foldState(await readJournal(run.journal)), to: null }
      return await previewOf(context, rollback, { ...terminal, verbose: false, isAsked: true }).catch(refusalText)
    }
    return await job.work(context, person)
  }
  try {
    const write = (part: string) => process.stdout.write(part)
    const asking = { write, renderer, plan: job.plan, text: terminal, rollbackPreview: () => rollbackPreview() }
    const operator = yes ? unattendedOperator : guidedOperator({ ...asking, ask: promptAsk(interrupts.stop) })
    const result = await carryOut({ ...job, work }, personAt(terminal), {
      emit(event) {
        if (event.kind === 'gate-waiting') keepWaits(run, event.findings)
        if (event.kind === 'nodes-seen' && !json) lastTable = nodeTable(event.nodes, terminal, event.changes)
        renderer.handle(event)
      },
      operator,
      interrupts,
      ...(breakLock === undefined ? {} : { breakNonce: breakLock }),
    })
    renderer.close?.()
    const end = await endOf(job)
    write(json ? outagesJson(end) : runEndText(end, terminal.width))
    if (lastTable !== '') write(lastTable)
    return result
  } catch (error) {
    // Such a rollback has finished. Its error is the verdict, so the rest of its last lines follows.
    const interrupted = error instanceof WorseError && !json ? interruptedText(await endOf(job), terminal.width) : ''
    const rules = error instanceof FindingsError ? entriesOf(error.findings.filter(isBlocking)) : []
    throw printLast(error, `${rules.map((entry) => `  rule: ${entry}\n`).join('')}${interrupted}${lastTable}`)
  } finally {
    renderer.close?.()
    // A journal that can't be read must not hide the error that ended the run.
    const state = await readJournal(run.journal)
      .then(foldState)
      .catch(() => null)
    if (state !== null) process.stderr.write(leftOpenText(job.plan, state, terminal.width))
  }
}

/** All that a check waits for, because the screen shows only the first of it. */
function keepWaits({ logDir }: RunFiles, findings: readonly Finding[]): void {
  try {
    writeFileSync(join(logDir, waitingFile), `${waitsFor(findings).join('\n')}\n`, { mode: 0o600 })
  } catch {
    // It only helps to read. If the disk is full, the journal stops the run, and says so.
  }
}

/** At a run's question, a rollback that would refuse must not end the run. */
const refusalText = (error: unknown): Promise<never> | { text: string; costs: string[] } =>
  error instanceof BlockedError ? { text: `${visibleLines(error.message)}\n`, costs: [] } : Promise.reject(error)

function rendererFor(json: boolean, terminal: Terminal, live: Live): Renderer {
  const write = (text: string) => process.stdout.write(text)
  if (json) return jsonRenderer(write, Date.now)
  return terminal.live
    ? liveRenderer(process.stdout, Date.now, live)
    : plainRenderer(write, Date.now, live.until, live.verbose)
}

const endOf = async ({ inventory, file, run }: Job): Promise<Ended> =>
  await readRunEnd(inventory, run, file.plan, await savedEvidence(inventory))

/** Every outage, for programs. Empty: nothing was measured. */
function outagesJson(end: Ended): string {
  const { pairs, steps: outages } = ownOutages(end)
  if (outages.every(({ lasted, pairs }) => pairs === null && (lasted === null || lasted.length === 0))) return ''
  return printedJson({ kind: 'outages', outages, pods: podOutages(pairs) })
}
