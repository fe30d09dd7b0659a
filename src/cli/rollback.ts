import type { Command } from 'commander'
import { inOrder } from '../cluster/way-back/legs.ts'
import { StoppedError } from '../engine/operator.ts'
import type { RollbackStep } from '../engine/rollback.ts'
import { confirmsRollback } from '../report/prompts.ts'
import { rollbackText } from '../report/rollback-text.ts'
import { type Job, rollbackJob } from '../run/jobs.ts'
import { beginsWithSwitch } from '../run/look-first.ts'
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
  const preview = { runId: run.runId, plan, state, steps, to: flags.to ?? null, kept: job.to }
  const work: Job['work'] = async (context, person) => {
    // A switch back waits for no node. The rollback checks the cluster in any case, once it has the locks.
    const isRead = !options.json && !beginsWithSwitch(state)
    const undone = steps.flatMap(({ intents }) => intents)
    const findings = (isRead && (await context.checkRollback?.(state, undone, null))) || []
    if (!options.json) process.stdout.write(rollbackText({ ...preview, findings }, options.terminal))
    // One question for the whole rollback: between two steps there is no good place to stop.
    if (!flags.yes) await confirm(inOrder(plan, steps, job.to))
    return await job.work(context, person)
  }
  await drive({ ...job, work }, options, flags)
}

async function confirm({ length }: readonly RollbackStep[]): Promise<void> {
  const question = length === 1 ? 'Undo this step?' : `Undo these ${length} steps?`
  if (!(await confirmsRollback(promptAsk(new AbortController().signal), question)))
    throw new StoppedError('nothing was rolled back', { next: 'To see what you can do: migrate status' })
}
