const shortestMs = 100

/**
 * Gives the pause before each next look of a wait that begins now. A short wait ends soon after its cause, and a long one
 * costs the cluster little: the pause is a fifth of the time waited, and no shorter than the look before it took.
 */
export function pauses(clock: { nowMs(): number }, longestMs = 1_000): () => number {
  const beganMs = clock.nowMs()
  let lookedMs = beganMs
  return () => {
    const nowMs = clock.nowMs()
    const pauseMs = Math.min(longestMs, Math.ceil(Math.max(shortestMs, (nowMs - beganMs) / 5, nowMs - lookedMs)))
    lookedMs = nowMs + pauseMs
    return pauseMs
  }
}
