import { StoppedError } from '../engine/operator.ts'
import { catchesUp } from '../moves/checkpoints.ts'
import { agrees } from '../report/prompts.ts'
import { takeOverText } from '../report/take-over-text.ts'
import type { Job } from '../run/jobs.ts'
import type { CommonOptions } from './call.ts'
import type { DriveFlags } from './options.ts'
import { promptAsk } from './terminal.ts'

/**
 * Shows a take-over, and asks. A yes also breaks the lock that was shown.
 * @param forward absent for a rollback
 */
export async function confirmTakeOver<Flags extends DriveFlags>(
  { takesOver }: Job,
  { json, terminal }: CommonOptions,
  flags: Flags,
  forward?: { until: string | undefined },
): Promise<Flags> {
  if (takesOver === undefined) return flags
  const { isOwn, move, state } = takesOver
  const shown = { ...takesOver, ...(forward && { forward: { ...forward, catchesUp: catchesUp(state) } }) }
  if (!json) process.stdout.write(takeOverText(shown, terminal))
  const holder = isOwn ? null : move.holder
  if (flags.yes || (holder === null && forward === undefined)) return flags
  const [question, go] =
    holder === null
      ? ['Continue with these steps?', 'Yes']
      : [
          'Take over the move on this machine? First make sure that nobody else is working on it',
          'Yes, break the lock of the other run',
        ]
  if (!(await agrees(promptAsk(), question, { stop: 'No, leave everything as it is', go })))
    throw new StoppedError('nothing was changed', { next: 'To see what you can do: migrate status' })
  return holder === null ? flags : { ...flags, breakLock: holder.nonce }
}
