import { fileURLToPath } from 'node:url'
import { InputError, MigrateError, messageOf } from '../base/errors.ts'

/** The query of every URL under which a person's runbook file is loaded. It marks their lines in a stack trace. */
export const ownQuery = '?runbook='

const ownFrame = /(file:\/\/[^\s?]+)\?runbook=\d+:(\d+)/

/** `/home/me/ours.ts:12`: the innermost line of a runbook file that led to this error. Without one: to this call. */
export function placeOf(error: unknown = new Error()): string | undefined {
  const [, url, line] = ownFrame.exec(error instanceof Error ? (error.stack ?? '') : '') ?? []
  return url === undefined ? undefined : `${fileURLToPath(url)}:${line}`
}

export const at = (place: string | undefined, message: string): string =>
  place === undefined ? message : `${place}: ${message}`

/** A mistake in a runbook. */
export const mistake = (place: string | undefined, message: string, next: string): InputError =>
  new InputError(at(place, message), { next })

/** Calls code that may be a person's. What it throws is a mistake in their file, not a bug in migrate. */
export function calling<Result>(code: () => Result): Result {
  try {
    return code()
  } catch (error) {
    const place = placeOf(error)
    if (place === undefined || error instanceof MigrateError) throw error
    throw mistake(place, messageOf(error), 'Correct this line of the runbook')
  }
}
