import { BlockedError } from '../base/errors.ts'
import { FindingsError } from './gate-step.ts'
import type { Target, TaskContext } from './model.ts'
import { nextCommandText } from './next-commands.ts'
import { untilStopped } from './operator.ts'
import { type Session, stopRun } from './session.ts'
import { endOnTrouble, runTask, type Task } from './task.ts'

interface Within extends Pick<Task, 'stepId' | 'target' | 'timeoutMs'> {
  /** The step's. */
  title: string
  what: string
  /** Only in a rollback: what continues it, and the nodes that it does without. */
  nextCommand?: string
  down?: readonly Target[]
}

/** A check inside a change step, while none of its tasks runs. So the first Ctrl-C ends it at once. */
export async function checkWithin<Result>(
  session: Session,
  { title, what, nextCommand: ofRollback, ...task }: Within,
  check: (task: TaskContext) => Promise<Result>,
): Promise<Result> {
  const { stepId, target } = task
  const { interrupts, safeWayBack } = session.context
  const nextCommand = ofRollback ?? nextCommandText(session.state())
  let result: Result | undefined
  const trouble = await runTask(session, task, async (own) => {
    const signal = AbortSignal.any([own.signal, interrupts.stop])
    result = await untilStopped(interrupts.stop, () => check({ ...own, signal }))
  })
  if (interrupts.stop.aborted)
    await stopRun(session, `${ofRollback ? 'rollback ' : ''}stopped during: ${title}`, stepId, ofRollback)
  if (trouble?.kind === 'failed' && trouble.error instanceof BlockedError) {
    const { error } = trouble
    const context = { ...error.context, step: stepId, nextCommand }
    const found = error instanceof FindingsError && { findings: [...error.findings] }
    await session.journal.append({ kind: 'stopped', reason: `blocked: ${what} in "${title}" failed`, ...found })
    if (!(error instanceof FindingsError)) throw new BlockedError(`${title}: ${error.message}`, context)
    const head = [`${title}: ${error.head}`, safeWayBack?.(session.state()) ?? []].flat().join('\n')
    throw new FindingsError(head, error.findings, context)
  }
  if (trouble !== null) await endOnTrouble(session, stepId, `${what} in "${title}"`, [{ target, trouble }], nextCommand)
  // Any trouble has thrown.
  return result as Result
}
