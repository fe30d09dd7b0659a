const [shortestMs, longestMs] = [100, 1_000]
/** After a look that took longer than a second, as on a slow node. That node needs its CPU for what is waited for. */
const longestRestMs = 5_000

/**
 * Gives the pause before each next look of a wait that begins now: a quarter of the wait so far, and no less than the last look
 * took. So a short wait ends soon after its cause, and a long one costs the cluster little.
 */
export function pauses(clock: { nowMs(): number }): () => number {
  const beganMs = clock.nowMs()
  let lookBeganMs = beganMs
  return () => {
    const nowMs = clock.nowMs()
    const [grownMs, restMs] = [Math.min(longestMs, (nowMs - beganMs) / 4), Math.min(longestRestMs, nowMs - lookBeganMs)]
    const pauseMs = Math.ceil(Math.max(shortestMs, grownMs, restMs))
    lookBeganMs = nowMs + pauseMs
    return pauseMs
  }
}
