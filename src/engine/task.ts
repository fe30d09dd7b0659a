import { FailedError, MigrateError, messageOf } from '../base/errors.ts'
import { unlessAborted } from '../base/within.ts'
import { JournalFailure } from './journal.ts'
import type { RunningWave, Target, TaskContext } from './model.ts'
import { nextCommandText } from './next-commands.ts'
import { WaitStopped } from './operator.ts'
import { limitAfterProgress } from './patience.ts'
import { deletion, type Session, stopRun } from './session.ts'

/** One change on one target: made, or undone. */
export interface Task {
  stepId: string
  target: Target
  timeoutMs: number
  down?: readonly Target[]
  wave?: RunningWave
  /** It does its work also if another node is gone. */
  copesWithDown?: boolean
}

/** What the records and events of a task that begins now have in common. `_` is in no step id and no node name, so the id is unique. */
export const newTask = ({ journal }: Session, stepId: string, target: Target) => ({
  taskId: `${stepId}_${target}_${journal.entries.length}`,
  stepId,
  target,
})

/** How a task ended when it did not succeed. */
export type Trouble =
  | { kind: 'failed' | 'in-doubt'; error: unknown }
  /** The operator pressed Ctrl-C twice, or once while it only waited. The task is in doubt. */
  | { kind: 'abandoned'; isWaiting?: true }

/**
 * Calls `work` with a deadline. Does not wait any longer for work that ignores its signal.
 * @returns null when it succeeded
 * @throws JournalFailure: the run must end at once
 */
export async function runTask(
  session: Session,
  { stepId, target, timeoutMs, down = [], wave, copesWithDown = false }: Task,
  work: (task: TaskContext) => Promise<void>,
): Promise<Trouble | null> {
  const { runId, idOnNodes = runId, clock, emit, interrupts, excusedMs = () => 0 } = session.context
  const { abort } = interrupts
  const journalFailure = session.journal.failure
  const beganMs = clock.nowMs()
  let limitMs = timeoutMs
  const excusedBeforeMs = excusedMs()
  const allowedMs = () => limitMs + Math.round(excusedMs() - excusedBeforeMs)
  const remainingMs = () => Math.max(0, beganMs + allowedMs() - clock.nowMs())
  const deadline = new AbortController()
  const over = new AbortController()
  let said = ''
  const signal = AbortSignal.any([abort, journalFailure, deadline.signal])
  const sleepToLimit = async (sleptMs: number): Promise<void> => {
    const untilMs = allowedMs()
    await clock.sleep(untilMs - sleptMs, over.signal)
    if (allowedMs() > untilMs) await sleepToLimit(untilMs)
  }
  sleepToLimit(0).then(
    () => {
      const late = `not done within ${Math.round(limitMs / 1000)} s`
      if (!over.signal.aborted) deadline.abort(new FailedError(said === '' ? late : `${late}: ${said}`))
    },
    () => undefined,
  )
  if (session.context.deletedTargets)
    untilDeletion(session, copesWithDown ? target : null, over.signal).then(
      (error) => deadline.abort(error),
      () => undefined,
    )
  const context: TaskContext = {
    runId: idOnNodes,
    signal,
    stop: interrupts.stop,
    remainingMs,
    say: (message, isProgress) => {
      if (over.signal.aborted) return
      said = message
      if (isProgress) limitMs = Math.max(limitMs, limitAfterProgress(timeoutMs, clock.nowMs() - beganMs))
      emit({ kind: 'task-said', stepId, target, message, ...(limitMs > timeoutMs && { remainingMs: remainingMs() }) })
    },
    note: (key, message) => note(session, { stepId, target }, key, message),
    ...(session.state().direction === 'rollback' && { isRollback: true }),
    ...(down.length > 0 && { down }),
    ...(wave && { wave }),
  }
  try {
    signal.throwIfAborted()
    await unlessAborted(signal, work(context), () => signal.throwIfAborted())
    return null
  } catch (error) {
    if (error instanceof JournalFailure) throw error
    if (journalFailure.aborted) throw journalFailure.reason
    if (abort.aborted) return { kind: 'abandoned' }
    if (error instanceof WaitStopped) return { kind: 'abandoned', isWaiting: true }
    if (deadline.signal.aborted) return { kind: 'in-doubt', error: deadline.signal.reason }
    return { kind: isInDoubt(error) ? 'in-doubt' : 'failed', error }
  } finally {
    over.abort()
  }
}

const deletionLookEveryMs = 10_000

/**
 * A task would wait for a deleted node until its time is up. Rejects when `over` is aborted.
 * @param only null: any node counts
 */
async function untilDeletion(session: Session, only: Target | null, over: AbortSignal): Promise<FailedError> {
  const { clock, deletedTargets } = session.context
  for (;;) {
    await clock.sleep(deletionLookEveryMs, over)
    if (only !== null && !(await deletedTargets?.(session.state()))?.includes(only)) continue
    const error = await deletion(session)
    if (error !== null) return error
  }
}

/** TaskContext.note */
export async function note(
  { context, journal, state }: Session,
  { stepId, target }: Pick<Task, 'stepId' | 'target'>,
  key: string,
  message: string,
): Promise<void> {
  if (state().notes.some((one) => one.key === key)) return
  await journal.append({ kind: 'noted', stepId, target, key, message })
  context.emit({ kind: 'task-noted', stepId, target, message })
}

/**
 * An error has `inDoubt: true` when it is not known how the work ended: the connection was lost, and the command may
 * have run, may still run, or never started. A resume then reads the target again and does only what is missing. Any
 * other error means that the task failed. It is a property, so that errors of any class can have it.
 */
export function isInDoubt(error: unknown): boolean {
  return error instanceof Error && (error as { inDoubt?: unknown }).inDoubt === true
}

/** Tells the journal and the operator that the change of an intent, or its undo, did not succeed. */
export async function recordTrouble(
  { context, journal }: Session,
  kind: 'failed' | 'undo-failed',
  about: ReturnType<typeof newTask> & { intent: number },
  trouble: Trouble,
): Promise<void> {
  // An intent without an outcome already means "in doubt".
  if (trouble.kind === 'abandoned') return
  const { stepId, target } = about
  const failure = { error: messageOf(trouble.error), inDoubt: trouble.kind === 'in-doubt' }
  await journal.append({ kind, ...about, ...failure })
  context.emit({ kind: kind === 'failed' ? 'task-failed' : kind, stepId, target, ...failure })
}

/** One task that did not succeed. */
export interface TaskTrouble {
  target: Target
  trouble: Trouble
}

/**
 * Ends the run when tasks did not succeed. Does nothing when all did.
 * @param what the work, such as the step's title
 * @throws StoppedError after the second Ctrl-C, else FailedError
 */
export async function endOnTrouble(
  session: Session,
  stepId: string,
  what: string,
  tasks: readonly TaskTrouble[],
  nextCommand = nextCommandText(session.state()),
): Promise<void> {
  const abandoned = tasks.filter(({ trouble }) => trouble.kind === 'abandoned').map(({ target }) => target)
  if (abandoned.length > 0) {
    const isWaiting = tasks.every(({ trouble }) => trouble.kind !== 'abandoned' || trouble.isWaiting)
    const how = isWaiting ? 'stopped while waiting' : 'stopped at once; the result is unknown'
    await stopRun(session, `${how}: ${what} on ${abandoned.join(', ')}`, stepId, nextCommand)
  }
  const failed = tasks.flatMap(({ target, trouble }) => (trouble.kind === 'abandoned' ? [] : [{ target, ...trouble }]))
  const [first] = failed
  if (first === undefined) return
  const context = first.error instanceof MigrateError ? first.error.context : {}
  const lines = failed.map(({ target, kind, error }) => {
    const how = kind === 'in-doubt' ? 'did not finish' : 'failed'
    return `${what} ${how} on ${target}: ${messageOf(error)}`
  })
  throw new FailedError(lines.join('\n'), { ...context, host: first.target, step: stepId, nextCommand }, first.error)
}
