import type { Command } from 'commander'
import { resumeJob } from '../run/jobs.ts'
import { commonOptions, inventoryOfRuns, requireAnswers } from './call.ts'
import { drive } from './driving.ts'
import { personAt } from './terminal.ts'
import { driveThroughTrial, refuseUnjudged, type TrialFlags } from './timed-trial.ts'

export async function resumeRun(flags: TrialFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  requireAnswers(flags, options, 'resume')
  const [inventory, person] = [inventoryOfRuns(options, true), personAt(options.terminal)]
  const job = await resumeJob(inventory, person, flags)
  if (flags.trialFor === undefined) return void (await drive(job, options, flags))
  refuseUnjudged(job.plan, flags)
  const toTrial = await resumeJob(inventory, person, { ...flags, until: 'trial' })
  await driveThroughTrial(toTrial, options, flags, flags.trialFor)
}
