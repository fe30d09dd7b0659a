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

/**
 * For what a program must tell apart within an exit code. Texts may change in any release, and codes do not.
 * - unreachable: a node or the API gave no answer.
 * - locked: another process holds the cluster's lock.
 * - lock-left: the run has ended, but its lock could not be released.
 */
export type ErrorCode = 'unreachable' | 'locked' | 'lock-left'

interface ErrorDetails extends ErrorContext {
  /** Default: that of the cause. */
  code?: ErrorCode
  /** The command that continues the run. It becomes the end of `context.next`. */
  nextCommand?: string
}

/** Base of every error that an operator may see: a message, where it happened, and what to do next. No stack trace. */
export class MigrateError extends Error {
  readonly exitCode: number
  readonly code: ErrorCode | undefined
  readonly context: ErrorContext
  /** `context.next` without the command that continues the run, for a program that continues it by itself. */
  readonly fix: string | undefined
  constructor(message: string, exitCode: number, details: ErrorDetails = {}, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    const { code, nextCommand, ...context } = details
    this.name = new.target.name
    this.exitCode = exitCode
    this.code = code ?? (cause instanceof MigrateError ? cause.code : undefined)
    this.fix = context.next
    const first = this.fix === undefined ? '' : `${this.fix.replace(/\.$/, '')}; then: `
    this.context = nextCommand === undefined ? context : { ...context, next: `${first}${nextCommand}` }
  }
}

/** The command line or an input (inventory, plan file, journal) is wrong. Nothing was changed. */
export class InputError extends MigrateError {
  constructor(message: string, details: ErrorDetails = {}, cause?: unknown) {
    super(message, exitCodes.input, details, cause)
  }
}

/** A check, drift or another operator's lock stops the run. */
export class BlockedError extends MigrateError {
  constructor(message: string, details: ErrorDetails = {}) {
    super(message, exitCodes.blocked, details)
  }
}

/** Something was tried and did not work. */
export class FailedError extends MigrateError {
  constructor(message: string, details: ErrorDetails = {}, cause?: unknown) {
    super(message, exitCodes.failed, details, cause)
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

/** Whether a system call failed with one of these codes, such as ENOENT. */
export const hasErrno = (error: unknown, ...codes: string[]): boolean => codes.includes(Object(error).code)

/** What `read` returns. undefined: it threw, and the reason does not matter. */
export function unlessThrown<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch {
    return undefined
  }
}

/** For `catch`, where a read that fails is an answer too. A bug is still thrown. */
export const nullIfFailed = (error: unknown): null | Promise<never> =>
  error instanceof MigrateError ? null : Promise.reject(error)

/** For `catch`, where a file or folder may not exist. */
export const nullIfMissing = (error: unknown): null | Promise<never> =>
  hasErrno(error, 'ENOENT') ? null : Promise.reject(error)
