import { createRedactor } from '../access/ssh/secrets.ts'
import { MigrateError } from '../base/errors.ts'

/** Whether a node or the API gave no answer. Unlike a step that failed, that may pass by itself. */
export function isConnectionError(error: unknown): boolean {
  if (error instanceof MigrateError && error.code === 'unreachable') return true
  return error instanceof Error && isConnectionError(error.cause)
}

/** The text without what looks like a secret, or was given to `secret`. For a message that leaves this machine. */
export const mask = (text: string): string => createRedactor().mask(text)
