const [shortestMs, longestMs] = [100, 1_000]

/**
 * Gives the pause before each next look of a wait that begins now: as long as the wait so far. So a short wait ends soon after
 * its cause, and a long one costs the cluster little.
 */
export function pauses(clock: { nowMs(): number }): () => number {
  const beganMs = clock.nowMs()
  return () => Math.min(longestMs, Math.max(shortestMs, Math.ceil(clock.nowMs() - beganMs)))
}
