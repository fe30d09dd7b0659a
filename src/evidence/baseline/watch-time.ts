import { MigrateError } from '../../base/errors.ts'
import type { Clock } from '../../engine/model.ts'

/** How long something is watched. */
export interface WatchTime {
  clock: Clock
  durationMs: number
  /** Ends it early. What was measured until then is kept. */
  signal?: AbortSignal
}

/** Waits, or returns early when the signal comes. */
export async function pause(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  if (ms <= 0) return
  await clock.sleep(ms, signal).catch((error: unknown) => {
    if (!signal?.aborted) throw error
  })
}

/** The message of an expected failure: a node or the API does not answer. Mistakes of this program are thrown again. */
export function messageOf(error: unknown): string {
  if (error instanceof MigrateError) return error.message
  throw error
}
