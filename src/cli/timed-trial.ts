/** `--trial-for`: shows a trial that nobody watches, and carries out its end. */
import { duration } from '../base/duration.ts'
import { exitCodes, FailedError, MigrateError } from '../base/errors.ts'
import { printedJson, visible } from '../base/visible.ts'
import { FindingsError, linesOf } from '../engine/gate-step.ts'
import { processInterrupts, StoppedError } from '../engine/operator.ts'
import { beforeSwitch, trialStep } from '../moves/checkpoints.ts'
import { type Job, resumeJob, rollbackJob } from '../run/jobs.ts'
import { openForRollback } from '../run/rollback-inventory.ts'
import { brokenTraffic, canSwitchBack, isInTrial, type SwitchBack, watchTrial } from '../run/timed-trial.ts'
import { isOfTraffic } from '../traffic/check.ts'
import type { JudgedFlows } from '../traffic/judge/flows.ts'
import { flowCounts } from '../traffic/judge/flows.ts'
import { type CommonOptions, inventoryOfRuns } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'
import { personAt, printNote } from './terminal.ts'

export interface TrialFlags extends DriveFlags {
  trialFor?: number
  until?: string
}

/** Prints a line when the state of a flow changes, and every ten minutes. */
async function stay(job: Job, forMs: number, { json, terminal }: CommonOptions): Promise<SwitchBack | null> {
  using interrupts = processInterrupts(process)
  let said = ''
  const onLook = (judged: JudgedFlows | null, remainingMs: number): void => {
    const states = JSON.stringify([judged?.flows.map((flow) => flow.state), Math.ceil(remainingMs / 600_000)])
    if (judged !== null && states !== said) {
      const line = `The trial lasts ${duration(remainingMs)} more. ${flowCounts(judged)}`
      process.stdout.write(
        json ? printedJson({ kind: 'trial', remainingMs, flows: judged }) : `${visible(line.trim())}\n`,
      )
    }
    said = states
  }
  return await watchTrial(job, personAt(terminal), { forMs, stop: interrupts.stop, onLook })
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
  async function goThrough(): Promise<SwitchBack | null> {
    const stopped = await drive(job, options, flags).catch((error: unknown) => {
      const isAsked = error instanceof StoppedError && error.context.step === trialStep
      if (isAsked) return error
      throw error
    })
    if (typeof stopped === 'string') throw new FailedError(`the run was ${stopped} before its trial period on Cilium`)
    if (!(await isInTrial(job))) throw stopped
    const broken = await stay(job, forMs, options)
    if (broken !== null) return broken
    if (until === trialStep) throw stopped
    // `accept` may have changed meanwhile.
    await drive(await resumeJob(inventoryOfRuns(options, true), person, { until }), options, rest)
    return null
  }
  const broken = await goThrough().catch(async (error: unknown) => {
    // Nobody is there to switch back, if the check at either end of the trial fails.
    const findings = error instanceof FindingsError ? error.findings : []
    const found = findings.filter((one) => isOfTraffic(one) && one.level === 'blocks' && one.id !== 'pairs-tried')
    if (found.length === 0 || !(await canSwitchBack(job))) throw error
    return brokenTraffic(found)
  })
  if (broken === null) return
  printNote(broken.what)
  const inventory = await openForRollback(options.inventoryFile, options.stateDir, person)
  const back = await rollbackJob(inventory, person, { to: beforeSwitch.name })
  if ('reason' in back) throw new FailedError(`the pods were not switched back, because ${back.reason}`)
  await drive(back, options, { ...rest, yes: true })
  throw new MigrateError(
    `switched back to flannel, because ${broken.because}:\n${linesOf(broken.findings).join('\n')}`,
    exitCodes.worse,
    {
      next: 'To switch to Cilium again: migrate resume. To remove Cilium: migrate rollback',
    },
  )
}
