/** `--trial-for`: stays in the trial for a time, and switches back if a flow breaks or a node joins. */
import { duration } from '../base/duration.ts'
import { exitCodes, FailedError, InputError, MigrateError } from '../base/errors.ts'
import { printedJson, visible } from '../base/visible.ts'
import { parseFacts } from '../cluster/collect/schema.ts'
import { flowCounts, flowFindings, isBroken } from '../cluster/flows/held.ts'
import type { JudgedFlows } from '../cluster/flows/judge.ts'
import { newcomers } from '../cluster/in-place/newcomers.ts'
import { linesOf } from '../engine/gate-step.ts'
import { type Finding, isBlocking, type Plan } from '../engine/model.ts'
import { processInterrupts, StoppedError } from '../engine/operator.ts'
import type { RunState } from '../engine/state.ts'
import { restsInTrial } from '../report/status-text.ts'
import { connect, systemClock } from '../run/connections.ts'
import { readFlows } from '../run/flows.ts'
import { type Job, resumeJob, rollbackJob, storeOf } from '../run/jobs.ts'
import { openForRollback } from '../run/rollback-inventory.ts'
import { type CommonOptions, inventoryOfRuns } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'
import { personAt, printNote } from './terminal.ts'

export interface TrialFlags extends DriveFlags {
  trialFor?: number
  until?: string
}

const trial = 'trial'
/** Nodes add to their tables this often. */
const everyMs = 10_000
const afterStop = 'migrate resume commits; migrate rollback --to proved switches back'

/** @throws InputError unless the plan has a trial that is judged by flows, and the run would come to it */
export function refuseUnjudged({ id, steps }: Plan, { trialFor, until }: TrialFlags): void {
  if (trialFor === undefined) return
  const ids = steps.map(({ stepId }) => stepId)
  if (!ids.includes('flows-watched') || !ids.includes(trial))
    throw new InputError(`--trial-for: plan ${id} has no trial with flows to compare. Nothing was changed`, {
      next: 'It needs a move in place. If an earlier release made the plan, plan again',
    })
  if (until !== undefined && ids.slice(0, ids.indexOf(trial)).includes(until))
    throw new InputError(`--until ${until} stops before the trial. Nothing was changed`, {
      next: 'Leave out one of the two options',
    })
}

async function stateOf({ inventory, run }: Job): Promise<RunState | undefined> {
  return (await (await storeOf(inventory)).runs()).find(({ runId }) => runId === run.runId)?.state
}

/** Why the trial must end. */
interface Broken {
  what: string
  because: string
  findings: readonly Finding[]
}

const brokenFlows = (judged: JudgedFlows): Broken => ({
  what: `a flow broke in the trial, so the run switches back to flannel: ${judged.flows.find(isBroken)?.name}`,
  because: 'Cilium dropped what worked before',
  findings: flowFindings(judged, { waits: false }).filter(isBlocking),
})

/** null: the time is over. */
async function stay(job: Job, forMs: number, { json, terminal }: CommonOptions): Promise<Broken | null> {
  const { inventory, file, run } = job
  using interrupts = processInterrupts(process)
  await using cluster = connect(inventory, personAt(terminal), 'read')
  const [store, known] = [await storeOf(inventory), parseFacts(file.facts, `the facts of run ${run.runId}`, afterStop)]
  const endMs = systemClock.nowMs() + forMs
  let said = ''
  for (;;) {
    const state = await stateOf(job)
    if (state === undefined || !restsInTrial(state))
      throw new StoppedError('another command has ended the trial', {
        next: 'To see where the run stands: migrate status',
      })
    const judged = await readFlows(inventory, store, cluster.reader, known).catch((error: unknown) => {
      if (!(error instanceof FailedError)) throw error
      printNote(`the flows can't be read now: ${error.message}`)
      return null
    })
    if (judged?.flows.some(isBroken)) return brokenFlows(judged)
    const findings = newcomers(await cluster.reader.read(['kube'], [], known), inventory).filter(isBlocking)
    if (findings[0] !== undefined) {
      const what = `${findings[0].target} has joined, so the run switches back to flannel`
      return { what, because: 'a node has joined', findings }
    }
    const leftMs = endMs - systemClock.nowMs()
    if (leftMs <= 0) return judged === null || judged.leftOut.length > 0 ? unjudged(judged) : null
    const states = JSON.stringify([judged?.flows.map((flow) => flow.state), Math.ceil(leftMs / 600_000)])
    if (judged !== null && states !== said) {
      const line = `In the trial for ${duration(leftMs)} more. ${flowCounts(judged)}\n`
      process.stdout.write(
        json ? printedJson({ kind: 'trial', remainingMs: leftMs, flows: judged }) : visible(line.trim()).concat('\n'),
      )
    }
    said = states
    await systemClock.sleep(Math.min(everyMs, leftMs), interrupts.stop).catch(() => {
      throw new StoppedError('stopped in the trial. Nothing switches back by itself now', { next: afterStop })
    })
  }
}

/** Nobody is there to weigh what is not known, so the run neither commits nor switches back. */
function unjudged(judged: JudgedFlows | null): never {
  const why = judged?.leftOut.join('; ') ?? "they can't be read"
  throw new StoppedError(`the time is over, but the flows are not wholly known: ${why}`, { next: afterStop })
}

/** @param job ends at the trial */
export async function driveThroughTrial(
  job: Job,
  options: CommonOptions,
  flags: TrialFlags,
  forMs: number,
): Promise<void> {
  // Only the first job can meet the lock that the person has named.
  const { breakLock: _, until, runbook, ...rest } = flags
  const person = personAt(options.terminal)
  const stopped = await drive(job, options, flags).catch((error: unknown) => {
    const isAsked = error instanceof StoppedError && error.context.step === trial
    if (isAsked) return error
    throw error
  })
  if (typeof stopped === 'string') throw new FailedError(`the run was ${stopped} before its trial`)
  const state = await stateOf(job)
  if (state === undefined || !restsInTrial(state)) throw stopped
  const broken = await stay(job, forMs, options)
  if (broken === null) {
    if (until === trial) throw stopped
    // flows.accept may have changed meanwhile.
    await drive(await resumeJob(inventoryOfRuns(options, true), person, { until }), options, rest)
    return
  }
  printNote(broken.what)
  const inventory = await openForRollback(options.inventoryFile, options.stateDir, person)
  await drive(await rollbackJob(inventory, person, { to: 'proved' }), options, { ...rest, yes: true })
  throw new MigrateError(
    `switched back to flannel, because ${broken.because}:\n${linesOf(broken.findings).join('\n')}`,
    exitCodes.worse,
    {
      next: 'To switch again: migrate resume. To remove Cilium: migrate rollback',
    },
  )
}
