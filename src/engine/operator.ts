import { exitCodes, MigrateError } from '../base/errors.ts'
import { unlessAborted } from '../base/within.ts'
import type { Difference } from './json.ts'
import type { Finding, Plan, PlannedStep, Target } from './model.ts'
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

/** Where signals come from, such as `process`. */
interface SignalSource {
  on(event: 'SIGINT' | 'SIGTERM', listener: () => void): unknown
  off(event: 'SIGINT' | 'SIGTERM', listener: () => void): unknown
}

/** Counts SIGINT and SIGTERM together. Dispose it after the run: until then Ctrl-C does not end the program. */
export function processInterrupts(source: SignalSource): Interrupts & Disposable {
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

/** Where a node stands in a rollback, as it was just read. */
export interface NodeRow {
  name: Target
  /** Of its pods. */
  network: 'flannel' | 'cilium' | 'none' | 'unknown'
  k3s: 'running' | 'starting' | 'failing' | 'stopped' | 'unknown'
  startsPods: 'yes' | 'no' | 'unknown'
  /** For people. null: nothing. */
  toDo: string | null
}

/**
 * What happens in a run, in order. Plain data: `--json` prints one event a line. The run does not depend on who
 * listens.
 */
export type EngineEvent =
  | { kind: 'run-started'; runId: string; plan: Plan; resumed: boolean }
  /** `unasked`: places that did not answer. `tookOver`: an earlier process of this run had left its lock. */
  | { kind: 'lock-taken'; places: readonly string[]; unasked: readonly string[]; tookOver: boolean }
  /** These places may still answer, and what comes next needs to know. */
  | { kind: 'locks-awaited'; places: readonly string[] }
  /** A command on this node has not ended yet. */
  | { kind: 'node-awaited'; node: Target; what: string; waitedMs: number }
  /** The rollback goes on without these nodes. */
  | { kind: 'nodes-down'; nodes: readonly { name: Target; error: string }[] }
  /** The journal's last line was incomplete, as after a power cut. It was moved to the file `asideName`. */
  | { kind: 'journal-mended'; line: number; asideName: string }
  /** An earlier release planned this run. The lists are those of RunbookChanges. */
  | { kind: 'release-changed'; from: string; to: string; gained: string[]; leftOut: string[]; lost: string[] }
  | { kind: 'step-asked'; step: PlannedStep }
  | { kind: 'step-answered'; stepId: string; answer: StepAnswer }
  | { kind: 'step-started'; step: PlannedStep }
  | { kind: 'step-skipped'; stepId: string; supersededBy?: string }
  /** Only in a step with waves, also in a rollback. `left`: how many targets wait for a later wave. */
  | { kind: 'wave-started'; stepId: string; targets: readonly Target[]; left: number }
  /** An earlier process of the run did not finish this task. Its target is read before anything is changed. */
  | { kind: 'task-in-doubt'; stepId: string; target: Target }
  | { kind: 'task-started'; stepId: string; target: Target; taskId: string; summary: string; timeoutMs: number }
  /** TaskContext.say and TaskContext.note. `remainingMs`: once progress has moved the task's deadline. */
  | { kind: 'task-said'; stepId: string; target: Target; message: string; remainingMs?: number }
  | { kind: 'task-noted'; stepId: string; target: Target; message: string }
  | { kind: 'task-done'; stepId: string; target: Target; durationMs: number }
  /** No change was needed. */
  | { kind: 'task-found-done'; stepId: string; target: Target }
  | { kind: 'task-failed'; stepId: string; target: Target; error: string; inDoubt: boolean }
  | { kind: 'drift'; stepId: string; target: Target; moved: readonly Difference[] }
  | { kind: 'gate-waiting'; stepId: string; remainingMs: number; findings: readonly Finding[] }
  | { kind: 'gate-passed'; stepId: string; findings: readonly Finding[] }
  | { kind: 'recorded'; stepId: string; name: string; file: string }
  | { kind: 'checkpoint'; stepId: string }
  | {
      kind: 'rollback-started'
      runId: string
      to: string | null
      steps: readonly { stepId: string; targets: Target[] }[]
    }
  /** A rollback in rounds has looked at the cluster, and undoes these steps next. */
  | { kind: 'round-started'; title: string; steps: readonly { stepId: string; targets: readonly Target[] }[] }
  | { kind: 'round-waiting'; what: string }
  /** Its last look. */
  | { kind: 'nodes-seen'; nodes: readonly NodeRow[]; changes: readonly string[] }
  | { kind: 'undo-started'; stepId: string; target: Target; taskId: string; how: string; timeoutMs: number }
  | { kind: 'undo-done'; stepId: string; target: Target; durationMs: number }
  | { kind: 'undo-failed'; stepId: string; target: Target; error: string; inDoubt: boolean }
  | { kind: 'rollback-finished'; to: string | null }
  /** The first Ctrl-C. */
  | { kind: 'stop-requested' }
  | { kind: 'stopped'; reason: string }
  | { kind: 'run-finished' }

export type Emit = (event: EngineEvent) => void
