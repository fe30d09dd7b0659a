import { BlockedError, type ErrorContext, FailedError } from '../../base/errors.ts'

/** A host's key is unknown, changed or revoked. Nothing but the key exchange was sent to it. */
export class HostKeyError extends BlockedError {}

/** No connection could be made, so nothing was sent. */
export class UnreachableError extends FailedError {
  override readonly code = 'unreachable'
}

/** A command ended with an exit code other than 0, or by a signal. */
export class CommandFailedError extends FailedError {
  /** The command's exit status. null: ended by a signal. */
  readonly status: number | null
  readonly stderr: string
  constructor(message: string, status: number | null, stderr: string, context: ErrorContext) {
    super(message, context)
    this.status = status
    this.stderr = stderr
  }
}

/** The connection was lost or the command timed out: the command may have run, may still run, or may never have started. */
export class UnknownOutcomeError extends FailedError {
  override readonly code = 'unreachable'
  /** Tells the engine to look at the node before it does anything else. */
  readonly inDoubt = true
}
