/** Waits go on while there is progress. */

/** A wait never gets more than so many times its limit. */
const mostTimes = 3

/** How long a wait may take in all, when it has shown progress after `waitedMs`: half of its limit from then on. */
export const limitAfterProgress = (timeoutMs: number, waitedMs: number): number =>
  Math.min(mostTimes * timeoutMs, Math.max(timeoutMs, waitedMs + timeoutMs / 2))

/** Tells whether a wait has found something that it never found before. An age that grows is nothing new. */
export function newFindings(): (found: string) => boolean {
  const seen = new Set<string>()
  return (found) => {
    const gist = found.replace(/\b\d+(\.\d+)? (ms|s|min|h)\b ?/g, '')
    return seen.size < seen.add(gist).size
  }
}
