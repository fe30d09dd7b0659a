import type { Command } from 'commander'
import { resumeJob } from '../run/jobs.ts'
import { commonOptions, inventoryOfRuns, requireAnswers } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'
import { personAt } from './terminal.ts'

export async function resumeRun(flags: DriveFlags & { until?: string }, self: Command): Promise<void> {
  const options = commonOptions(self)
  requireAnswers(flags, options, 'resume')
  await drive(await resumeJob(inventoryOfRuns(options, true), personAt(options.terminal), flags), options, flags)
}
