import { type ErrorCode, type ErrorContext, FailedError } from '../../base/errors.ts'

/** The API answered with an error. */
export class KubeError extends FailedError {
  readonly status: number
  constructor(status: number, message: string, context: ErrorContext = {}) {
    super(message, context)
    this.status = status
  }
}

/** No server's API answered. A request that changes something may have been carried out. */
export class KubeUnreachableError extends FailedError {
  override readonly code: ErrorCode | undefined = 'unreachable'
}

/** The connection was lost before the answer came, such as when the server's K3s restarts. */
export class ConnectionLostError extends KubeUnreachableError {}

/** An answer was given up because it was too large. That does not pass by itself. */
export class LargeAnswerError extends KubeUnreachableError {
  override readonly code = undefined
}

/** Sends a request for which this HTTP status is no failure. null: the API answered with it. */
export async function tolerating<Answer>(status: number, request: () => Promise<Answer>): Promise<Answer | null> {
  try {
    return await request()
  } catch (error) {
    if (error instanceof KubeError && error.status === status) return null
    throw error
  }
}
