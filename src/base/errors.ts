/** Exit codes of the command line (docs/recovery.md#exit-codes). */
export const exitCodes = { done: 0, failed: 1, input: 2, blocked: 3, stopped: 4, worse: 5 } as const

export interface ErrorContext {
  /** The node that the error is about. */
  host?: string
  /** Id of the runbook's step. */
  step?: string
  /** The command as an operator may see it: quoted, secrets masked. */
  command?: string
  /** What to do next, ideally the command to type. */
  next?: string
}

/** Base of every error that an operator may see: a message, where it happened, and what to do next. No stack trace. */
export class MigrateError extends Error {
  readonly exitCode: number
  readonly context: ErrorContext
  constructor(message: string, exitCode: number, context: ErrorContext = {}, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.name = new.target.name
    this.exitCode = exitCode
    this.context = context
  }
}

/** The command line or an input (inventory, plan file, journal) is wrong. Nothing was changed. */
export class InputError extends MigrateError {
  constructor(message: string, context: ErrorContext = {}, cause?: unknown) {
    super(message, exitCodes.input, context, cause)
  }
}

/** A check, drift or another operator's lock stops the run. */
export class BlockedError extends MigrateError {
  constructor(message: string, context: ErrorContext = {}) {
    super(message, exitCodes.blocked, context)
  }
}

/** Something was tried and did not work. */
export class FailedError extends MigrateError {
  constructor(message: string, context: ErrorContext = {}, cause?: unknown) {
    super(message, exitCodes.failed, context, cause)
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}
