import type { Command } from 'commander'
import { StoppedError } from '../engine/operator.ts'
import type { RollbackStep } from '../engine/rollback.ts'
import { confirmsRollback } from '../report/prompts.ts'
import { rollbackText } from '../report/rollback-text.ts'
import { rollbackJob } from '../run/jobs.ts'
import { openForRollback } from '../run/rollback-inventory.ts'
import { commonOptions, requireAnswers } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'
import { confirmTakeOver } from './taking-over.ts'
import { personAt, promptAsk } from './terminal.ts'

interface RollbackFlags extends DriveFlags {
  to?: string
}

export async function rollBack(given: RollbackFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  requireAnswers(given, options, 'rollback')
  const person = personAt(options.terminal)
  const job = await rollbackJob(await openForRollback(options.inventoryFile, options.stateDir, person), person, given)
  const flags = await confirmTakeOver(job, options, given)
  const { run, plan, state, steps } = job
  const preview = { runId: run.runId, plan, state, steps, to: flags.to ?? null }
  if (!options.json) process.stdout.write(rollbackText(preview, options.terminal))
  if (!flags.yes) await confirm(steps)
  // One question for the whole rollback: between two steps there is no good place to stop.
  await drive(job, options, { ...flags, yes: true })
}

async function confirm({ length }: readonly RollbackStep[]): Promise<void> {
  const question = length === 1 ? 'Undo this step?' : `Undo these ${length} steps?`
  if (!(await confirmsRollback(promptAsk(new AbortController().signal), question)))
    throw new StoppedError('nothing was rolled back', { next: 'To see what you can do: migrate status' })
}
