/** What a run does when a step has failed on the way forward: it undoes a failed trial, and completes the error. */
import { BlockedError, FailedError, MigrateError } from '../base/errors.ts'
import { visible } from '../base/visible.ts'
import type { AboutFailure, FailedCanary } from './failure-model.ts'
import { runGate } from './gate-step.ts'
import { CLUSTER } from './model.ts'
import { nextCommandText, rollbackTowards } from './next-commands.ts'
import { undoSteps } from './rollback.ts'
import type { Session } from './session.ts'
import { note } from './task.ts'

/** The last lines of the error. */
interface Outcome {
  lines: readonly string[]
  next: string
}

/** Throws the error again, with its exit code. */
export async function afterFailure(session: Session, error: unknown): Promise<never> {
  if (!(error instanceof FailedError || error instanceof BlockedError)) throw error
  const { step } = error.context
  const state = session.state()
  const about = step !== undefined && state.direction === 'forward' && session.context.aboutFailure?.(state, step)
  if (!about) throw error
  const trial = await agreedCanary(session, about, error)
  const { lines, next } = trial ? await undoCanary(session, trial, step) : leftInPlace(session, about, error)
  error.message = [error.message, ...[about.change, ...lines].map(visible)].join('\n')
  error.context.next = next
  throw error
}

async function agreedCanary(
  { context }: Session,
  about: AboutFailure,
  error: MigrateError,
): Promise<FailedCanary | null> {
  const trial = context.interrupts.stop.aborted ? null : await about.failedCanary()
  if (trial === null) return null
  error.message = [visible(trial.cause), error.message].join('\n')
  const agrees = await context.operator.undoCanary?.([error.message, about.change].join('\n'), trial.question)
  return agrees === false ? null : trial
}

const leftInPlace = ({ state }: Session, { inForce, instead }: AboutFailure, { context }: MigrateError): Outcome => ({
  lines: [`${inForce}. Nothing was rolled back.`],
  next: `${instead}. Otherwise: ${context.next ?? nextCommandText(state())}`,
})

async function undoCanary(
  session: Session,
  { to, checkId, announcement, undone, next }: FailedCanary,
  stepId: string,
): Promise<Outcome> {
  try {
    // The question may have waited for hours, and another machine may have gone on.
    await session.locks.mustHold()
    await note(session, { stepId, target: CLUSTER }, `trial ${session.journal.entries.length}`, announcement)
    await undoSteps(session, to, { isAutomatic: true })
    // A whole rollback has made its own check.
    const isChecked = to === null || (await checkAgain(session, checkId))
    return { lines: [isChecked ? `${undone}, and the traffic works as before.` : `${undone}.`], next }
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    const how =
      session.state().steps.get(stepId)?.status === 'undone' ? `${undone}, but` : 'The rollback did not finish:'
    return { lines: `${how} ${error.message}`.split('\n'), next: error.context.next ?? rollbackTowards(to) }
  }
}

/** @returns false if the run has no such gate */
async function checkAgain(session: Session, gateId: string): Promise<boolean> {
  const planned = session.context.plan.steps.find(({ stepId }) => stepId === gateId)
  const gate = session.steps.get(gateId)
  if (planned === undefined || gate?.kind !== 'gate') return false
  session.context.emit({ kind: 'step-started', step: planned })
  await runGate(session, planned, gate)
  return true
}
