import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { printedJson } from '../base/visible.ts'
import type { RunEnd } from '../engine/execute.ts'
import { readJournal } from '../engine/journal.ts'
import type { Finding, Plan } from '../engine/model.ts'
import { processInterrupts } from '../engine/operator.ts'
import { rollbackSteps } from '../engine/rollback.ts'
import type { RunFiles } from '../engine/run-store.ts'
import { foldState } from '../engine/state.ts'
import { readRecordedAttempts } from '../evidence/outages/outage-probe.ts'
import { outagesOf, podOutages } from '../evidence/outages/outages.ts'
import type { Inventory } from '../inventory/schema.ts'
import { waitingFile, waitsFor } from '../report/event-text.ts'
import { jsonRenderer } from '../report/json-renderer.ts'
import { leftOpenText } from '../report/left-open.ts'
import { type Live, liveRenderer } from '../report/live-renderer.ts'
import { failedBefore, interruptedBeforehand, stepOutages } from '../report/outages.ts'
import { guidedOperator, unattendedOperator } from '../report/prompts.ts'
import type { Renderer } from '../report/renderer.ts'
import { plainRenderer } from '../report/renderer.ts'
import { rollbackText } from '../report/rollback-text.ts'
import { runEndText } from '../report/run-end.ts'
import { carryOut, type Job } from '../run/jobs.ts'
import { probeFolder } from '../run/probe-folder.ts'
import { type ProbeGlance, probeGlance } from '../run/probe-glance.ts'
import type { CommonOptions } from './call.ts'
import { baselineBefore, recordedFacts, savedEvidence } from './files.ts'
import type { DriveFlags } from './options.ts'
import { personAt, promptAsk, type Terminal } from './terminal.ts'

/** Carries out a job, and shows its progress. Ctrl-C stops it. */
export async function drive(
  job: Job,
  { json, terminal }: CommonOptions,
  { yes, breakLock }: DriveFlags,
): Promise<RunEnd> {
  const { inventory, run, file } = job
  using interrupts = processInterrupts(process)
  let glance: ProbeGlance | undefined
  const renderer = rendererFor(json, terminal, { until: job.until, probes: () => glance?.text() ?? null })
  const work: Job['work'] = async (context, person) => {
    await using own = probeGlance(context.world.nodes, context.idOnNodes ?? context.runId, Date.now)
    glance = own
    return await job.work(context, person)
  }
  try {
    const operator = yes ? unattendedOperator : guided(run, job.plan, renderer, interrupts.stop, terminal)
    const result = await carryOut({ ...job, work }, personAt(terminal), {
      emit(event) {
        if (event.kind === 'gate-waiting') keepWaits(run, event.findings)
        renderer.handle(event)
      },
      operator,
      interrupts,
      ...(breakLock === undefined ? {} : { breakNonce: breakLock }),
    })
    await renderer.close()
    await showEnd(inventory, file.plan, run, json, terminal)
    return result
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

function guided(run: RunFiles, plan: Plan, renderer: Renderer, stop: AbortSignal, text: Terminal) {
  const write = (part: string) => process.stdout.write(part)
  const rollbackPreview = async () => {
    const state = foldState(await readJournal(run.journal))
    return rollbackText({ runId: run.runId, plan, state, steps: rollbackSteps(plan, state, null), to: null }, text)
  }
  return guidedOperator({ ask: promptAsk(stop), write, renderer, plan, text, rollbackPreview })
}

function rendererFor(json: boolean, terminal: Terminal, live: Live): Renderer {
  const write = (text: string) => process.stdout.write(text)
  if (json) return jsonRenderer(write, Date.now)
  return terminal.live ? liveRenderer(process.stdout, Date.now, live) : plainRenderer(write, Date.now, live.until)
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
