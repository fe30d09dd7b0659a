import type { EventEmitter } from 'node:events'
import { exitCodes, MigrateError } from '../base/errors.ts'
import { unlessAborted } from '../base/within.ts'
import type { Difference } from './json.ts'
import type { Finding, PlannedStep, Target } from './model.ts'
import type { TaskStatus } from './state.ts'

/** What an operator sees with the question about a step. */
export interface StepInfo {
  /** False when the step can't be skipped, or when some of its tasks have begun. */
  canSkip: boolean
  /** False when a change of this run can't be undone. */
  canRollBack: boolean
  /** After a resume, some tasks may be done or in doubt. */
  tasks: readonly { target: Target; status: TaskStatus }[]
}

export type StepAnswer = 'go' | 'skip' | 'stop' | 'rollback'

/** Answers the engine's questions: a person at a terminal, `--yes`, or a test. */
export interface Operator {
  /** Asked before each step that changes something. */
  confirm(step: PlannedStep, info: StepInfo): Promise<StepAnswer>
  /** `confirm` may stop the run, or wait for days. */
  readonly mayStop?: boolean
  /**
   * Asked when the change that `target` needs now differs from the plan. `accept`: make the change that it needs now.
   */
  drift(step: PlannedStep, target: Target, moved: readonly Difference[]): Promise<'accept' | 'stop'>
  /** Asked in a rollback before it does harm that it can't avoid. `cost` says which. Absent: see `Question`. */
  goOnWithout?(cost: string): Promise<boolean>
  /** Asked before the run undoes a change that has failed on its first targets. Absent: it does. */
  undoCanary?(failure: string, question: string): Promise<boolean>
}

/** How the operator ends a run early. */
export interface Interrupts {
  /** Aborted by the first Ctrl-C: the running tasks finish, and no other task starts. */
  readonly stop: AbortSignal
  /** Aborted by the second: the run ends at once, and the running tasks are in doubt. */
  readonly abort: AbortSignal
}

/** The run stopped because the operator asked for it. It can be resumed or rolled back (exit 4). */
export class StoppedError extends MigrateError {
  constructor(message: string, context: { step?: string; host?: string; next: string }) {
    super(message, exitCodes.stopped, context)
  }
}

/** An undo has done its work, and finds that the cluster is worse off than before. The rollback still finishes (exit 5). */
export class WorseError extends MigrateError {
  readonly findings: readonly Finding[]
  constructor(message: string, findings: readonly Finding[], next: string) {
    super(message, exitCodes.worse, { next })
    this.findings = findings
  }
}

/** The first Ctrl-C has ended a wait that changes nothing. It is no MigrateError, so that no operation handles it as a failure. */
export class WaitStopped extends Error {}

/** Does not wait for `work` after the signal. @throws WaitStopped */
export async function untilStopped<Result>(
  stop: AbortSignal | undefined,
  work: () => Promise<Result>,
): Promise<Result> {
  if (stop?.aborted) throw new WaitStopped()
  const stopped = () => Promise.reject(new WaitStopped())
  // The work may notice the signal first, and fail.
  return await unlessAborted(stop, work(), stopped).catch((error) =>
    stop?.aborted ? stopped() : Promise.reject(error),
  )
}

/** Counts SIGINT and SIGTERM together. Dispose it after the run: until then Ctrl-C does not end the program. */
export function processInterrupts(source: Pick<EventEmitter, 'on' | 'off'>): Interrupts & Disposable {
  const stop = new AbortController()
  const abort = new AbortController()
  const listener = (): void => {
    if (stop.signal.aborted) abort.abort()
    else stop.abort()
  }
  source.on('SIGINT', listener)
  source.on('SIGTERM', listener)
  return {
    stop: stop.signal,
    abort: abort.signal,
    [Symbol.dispose]: () => {
      source.off('SIGINT', listener)
      source.off('SIGTERM', listener)
    },
  }
}
