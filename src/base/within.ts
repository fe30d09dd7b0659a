import { addAbortListener } from 'node:events'

interface Sleeper {
  sleep(ms: number, signal?: AbortSignal): Promise<void>
}

/** null: the work takes longer. It is not cancelled, so it must change nothing. */
export async function within<T>(clock: Sleeper, limitMs: number, work: Promise<T>): Promise<T | null> {
  const over = new AbortController()
  try {
    return await Promise.race([work, clock.sleep(limitMs, over.signal).then(() => null)])
  } finally {
    over.abort()
  }
}

/** After the signal, it does not wait for the work, and ends as `instead` does. The work is not cancelled. */
export async function unlessAborted<T, Instead>(
  signal: AbortSignal | undefined,
  work: Promise<T> | T,
  instead: () => Instead,
): Promise<T | Instead> {
  const aborted = Promise.withResolvers<unknown>()
  using _listener = signal && addAbortListener(signal, aborted.resolve)
  return await Promise.race([work, aborted.promise.then(instead)])
}
