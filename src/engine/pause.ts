const [shortestMs, longestMs] = [100, 1_000]

/**
 * Gives the pause before each next look of a wait that begins now: a quarter of the wait so far, and no less than the last look
 * took. So a short wait ends soon after its cause, and a long one costs the cluster little.
 */
export function pauses(clock: { nowMs(): number }): () => number {
  const beganMs = clock.nowMs()
  let lookBeganMs = beganMs
  return () => {
    const nowMs = clock.nowMs()
    const pauseMs = Math.min(longestMs, Math.ceil(Math.max(shortestMs, (nowMs - beganMs) / 4, nowMs - lookBeganMs)))
    lookBeganMs = nowMs + pauseMs
    return pauseMs
  }
}
