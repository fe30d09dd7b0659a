import { KubeUnreachableError, LargeAnswerError } from '../access/kube/errors.ts'
import { UnknownOutcomeError, UnreachableError } from '../access/ssh/errors.ts'
import { createRedactor } from '../access/ssh/secrets.ts'

/** Whether a node or the API gave no answer. Unlike a step that failed, that may pass by itself. */
export function isConnectionError(error: unknown): boolean {
  if (!(error instanceof Error) || error instanceof LargeAnswerError) return false
  const kinds = [UnreachableError, UnknownOutcomeError, KubeUnreachableError]
  return kinds.some((kind) => error instanceof kind) || isConnectionError(error.cause)
}

/** The text without what looks like a secret, or was given to `secret`. For a message that leaves this machine. */
export const mask = (text: string): string => createRedactor().mask(text)
