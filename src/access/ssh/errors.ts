import { BlockedError, type ErrorContext, FailedError } from '../../base/errors.ts'

/** A host's key is unknown, changed or revoked. Nothing but the key exchange was sent to it. */
export class HostKeyError extends BlockedError {}

/** No connection could be made, so nothing was sent. */
export class UnreachableError extends FailedError {
  override readonly code = 'unreachable'
}

/** The server closed the connection before it sent anything. sshd does that when many connect at once. */
export class DroppedEarly extends UnreachableError {}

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

/** The connection was renewed while the command ran. That says nothing about the node. */
export class ReconnectedError extends UnknownOutcomeError {}

/** node-ssh could not log in, and the person's ssh may. */
export class Lacking extends Error {
  /** Of the node or jump host. */
  readonly label: string
  /** What the person is told if their ssh is not tried. */
  readonly failure: unknown

  /** @param what completes "node-ssh can't use" */
  constructor(label: string, what: string, failure: unknown) {
    super(what)
    this.label = label
    this.failure = failure
  }
}
