import type { Command } from 'commander'
import { trialStep } from '../moves/checkpoints.ts'
import { lastStep, resumeJob, supersedeEnded } from '../run/jobs.ts'
import { refuseUnjudged } from '../run/timed-trial.ts'
import { driveAsking } from './accepting.ts'
import { commonOptions, inventoryOfRuns, requireAnswers } from './call.ts'
import { confirmTakeOver } from './taking-over.ts'
import { personAt } from './terminal.ts'
import { driveThroughTrial, type TrialFlags } from './timed-trial.ts'

export async function resumeRun(given: TrialFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  await supersedeEnded(options.inventoryFile, options, 'resume')
  requireAnswers(given, options, 'resume')
  const [inventory, person] = [inventoryOfRuns(options, true), personAt(options.terminal)]
  const { trialFor, until } = given
  const job = await resumeJob(inventory, person, trialFor === undefined ? given : { ...given, until: trialStep })
  if (trialFor !== undefined && until !== undefined) lastStep(job.plan, until)
  refuseUnjudged(job.plan, given)
  const flags = await confirmTakeOver(job, options, given, { until })
  await (trialFor === undefined ? driveAsking(job, options, flags) : driveThroughTrial(job, options, flags, trialFor))
}
