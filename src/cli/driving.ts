import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BlockedError } from '../base/errors.ts'
import { printedJson, visibleLines } from '../base/visible.ts'
import type { RunEnd } from '../engine/execute.ts'
import { readJournal } from '../engine/journal.ts'
import type { Finding, Plan } from '../engine/model.ts'
import { type NodeRow, processInterrupts } from '../engine/operator.ts'
import type { RunFiles } from '../engine/run-store.ts'
import { foldState } from '../engine/state.ts'
import { readRecordedAttempts } from '../evidence/outages/outage-probe.ts'
import { outagesOf, podOutages } from '../evidence/outages/outages.ts'
import type { Inventory } from '../inventory/schema.ts'
import { waitingFile, waitsFor } from '../report/event-text.ts'
import { jsonRenderer } from '../report/json-renderer.ts'
import { leftOpenText } from '../report/left-open.ts'
import { type Live, liveRenderer } from '../report/live-renderer.ts'
import { nodeTable } from '../report/node-table.ts'
import { failedBefore, interruptedBeforehand, stepOutages } from '../report/outages.ts'
import { guidedOperator, unattendedOperator } from '../report/prompts.ts'
import type { Renderer } from '../report/renderer.ts'
import { plainRenderer } from '../report/renderer.ts'
import { runEndText } from '../report/run-end.ts'
import { carryOut, type Job } from '../run/jobs.ts'
import { probeFolder } from '../run/probe-folder.ts'
import { type ProbeGlance, probeGlance } from '../run/probe-glance.ts'
import type { CommonOptions } from './call.ts'
import { printLast } from './failure.ts'
import { baselineBefore, recordedFacts, savedEvidence } from './files.ts'
import type { DriveFlags } from './options.ts'
import { previewOf } from './rollback-preview.ts'
import { personAt, promptAsk, type Terminal } from './terminal.ts'

/** Carries out a job, and shows its progress. Ctrl-C stops it. */
export async function drive(
  job: Job,
  { json, terminal }: CommonOptions,
  { yes, breakLock, verbose }: DriveFlags & { verbose?: true },
): Promise<RunEnd> {
  const { inventory, run, file } = job
  using interrupts = processInterrupts(process)
  let glance: ProbeGlance | undefined
  let nodes: readonly NodeRow[] = []
  let rollbackPreview = async () => ''
  const renderer = rendererFor(json, terminal, { until: job.until, verbose, probes: () => glance?.text() ?? null })
  const work: Job['work'] = async (context, person) => {
    await using own = probeGlance(context.world.nodes, context.idOnNodes ?? context.runId, Date.now)
    glance = own
    rollbackPreview = async () => {
      const rollback = { plan: job.plan, state: foldState(await readJournal(run.journal)), to: null }
      return (await previewOf(context, rollback, { ...terminal, verbose: false, isAsked: true }).catch(refusalText))
        .text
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
        if (event.kind === 'nodes-seen' && !json) nodes = event.nodes
        renderer.handle(event)
      },
      operator,
      interrupts,
      ...(breakLock === undefined ? {} : { breakNonce: breakLock }),
    })
    await renderer.close()
    await showEnd(inventory, file.plan, run, json, terminal)
    if (nodes.length > 0) write(nodeTable(nodes, terminal))
    return result
  } catch (error) {
    throw nodes.length > 0 ? printLast(error, nodeTable(nodes, terminal)) : error
  } finally {
    await renderer.close()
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
const refusalText = (error: unknown): Promise<never> | { text: string } =>
  error instanceof BlockedError ? { text: `${visibleLines(error.message)}\n` } : Promise.reject(error)

function rendererFor(json: boolean, terminal: Terminal, live: Live): Renderer {
  const write = (text: string) => process.stdout.write(text)
  if (json) return jsonRenderer(write, Date.now)
  return terminal.live
    ? liveRenderer(process.stdout, Date.now, live)
    : plainRenderer(write, Date.now, live.until, live.verbose)
}

/** Prints what was interrupted: a few lines for people, every outage for programs. */
async function showEnd(inventory: Inventory, plan: Plan, run: RunFiles, json: boolean, { width }: Terminal) {
  const journal = await readJournal(run.journal)
  const baseline = baselineBefore(await savedEvidence(inventory), Date.parse(journal[0]?.time ?? ''))
  const before = await recordedFacts(run, foldState(journal), 'before')
  const beforehand = interruptedBeforehand(before, baseline?.evidence ?? null)
  const { attempts } = await readRecordedAttempts(probeFolder(run))
  const pairs = outagesOf(attempts, failedBefore(before))
  if (!json) {
    process.stdout.write(runEndText({ plan, journal, attempts, pairs, beforehand }, width))
    return
  }
  const outages = stepOutages(plan, journal, pairs, beforehand)
  if (outages.every(({ lasted, pairs }) => pairs === null && (lasted === null || lasted.length === 0))) return
  process.stdout.write(printedJson({ kind: 'outages', outages, pods: podOutages(pairs) }))
}
