import { BlockedError, type ErrorContext, FailedError } from '../../base/errors.ts'

/** A host's key is unknown, changed or revoked. Nothing but the key exchange was sent to it. */
export class HostKeyError extends BlockedError {}

/** No connection could be made, so nothing was sent. */
export class UnreachableError extends FailedError {}

/** A command ended with an exit code other than 0, or by a signal. */
export class CommandFailedError extends FailedError {
  /** null: ended by a signal. */
  readonly code: number | null
  readonly stderr: string
  constructor(message: string, code: number | null, stderr: string, context: ErrorContext) {
    super(message, context)
    this.code = code
    this.stderr = stderr
  }
}

/** The connection was lost or the command timed out: the command may have run, may still run, or may never have started. */
export class UnknownOutcomeError extends FailedError {
  /** Tells the engine to look at the node before it does anything else. */
  readonly inDoubt = true
}
