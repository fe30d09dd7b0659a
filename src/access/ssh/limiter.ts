import { E_TIMEOUT, type Semaphore, withTimeout } from 'async-mutex'

/** Waits for a place and returns the function that frees it; null when none was free within `timeoutMs`. */
export async function takePlace(places: Semaphore, timeoutMs: number): Promise<(() => void) | null> {
  try {
    const [, release] = await withTimeout(places, timeoutMs).acquire()
    return release
  } catch (error) {
    if (error === E_TIMEOUT) return null
    throw error
  }
}
