import type { Command } from 'commander'
import { StoppedError } from '../engine/operator.ts'
import { confirmsRollback } from '../report/prompts.ts'
import { nothingToUndoText } from '../report/rollback-text.ts'
import { type Job, rollbackJob } from '../run/jobs.ts'
import { openForRollback } from '../run/rollback-inventory.ts'
import { commonOptions, printResult, requireAnswers } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'
import { previewOf } from './rollback-preview.ts'
import { confirmTakeOver } from './taking-over.ts'
import { personAt, promptAsk } from './terminal.ts'

interface RollbackFlags extends DriveFlags {
  to?: string
  verbose?: true
}

export async function rollBack(given: RollbackFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  requireAnswers(given, options, 'rollback')
  const person = personAt(options.terminal)
  const job = await rollbackJob(await openForRollback(options.inventoryFile, options.stateDir, person), person, given)
  if ('reason' in job) return printResult(options.json, job, () => nothingToUndoText(job, options.terminal.width))
  const flags = await confirmTakeOver(job, options, given)
  const work: Job['work'] = async (context, person) => {
    if (options.json) return await job.work(context, person)
    const shown = { ...options.terminal, verbose: flags.verbose === true, isAsked: !flags.yes }
    const { text, costs } = await previewOf(context, job, shown)
    process.stdout.write(text)
    if (flags.yes) return await job.work(context, person)
    // One question for the whole rollback: between two steps there is no good place to stop.
    if (!(await confirmsRollback(promptAsk())))
      throw new StoppedError('nothing was rolled back', { next: 'To decide what to do, see docs/recovery.md' })
    // The rollback asks again only about harm that the preview has not named.
    const goOnWithout = async (cost: string) =>
      costs.includes(cost) || (await context.operator.goOnWithout?.(cost)) === true
    return await job.work({ ...context, operator: { ...context.operator, goOnWithout } }, person)
  }
  await drive({ ...job, work }, options, flags)
}
