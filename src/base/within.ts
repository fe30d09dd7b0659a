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
