/**
 * The longest time from a failed attempt to the next one that was answered, or to the last one.
 * @param attempts in the order of their starts
 */
export function longestGapMs(attempts: readonly { atMs: number; isAnswered: boolean }[]): number {
  let longestMs = 0
  let awaySinceMs: number | undefined
  for (const { atMs, isAnswered } of attempts) {
    longestMs = Math.max(longestMs, atMs - (awaySinceMs ?? atMs))
    awaySinceMs = isAnswered ? undefined : (awaySinceMs ?? atMs)
  }
  return Math.round(longestMs)
}
