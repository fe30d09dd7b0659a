/** Waits go on while there is progress. */
import { type Finding, isBlocking } from './model.ts'
import { pauses } from './pause.ts'

/** What has just become ready takes a moment to show elsewhere, as in a Service's endpoints. */
const confirmAfterMs = 5_000

export const isUnexplained = ({ inProgress }: Finding): boolean => inProgress === undefined

/** Lets a check wait for those of these findings that block. @param inProgress what may clear them. undefined: nothing */
export const awaiting = (inProgress: string | undefined, findings: readonly Finding[]): Finding[] =>
  findings.map((one) => (inProgress !== undefined && isBlocking(one) ? { inProgress, ...one } : one))

/**
 * The rule of every check: it waits while each blocker names something that is in progress. Otherwise the failure stands once a
 * later look has confirmed it. Call the result after each look that has failed.
 * @returns the pause before the next look. null: the failure stands
 */
export function retries(clock: {
  nowMs(): number
}): (blockers: readonly Finding[], lookBeganMs: number) => number | null {
  const pauseMs = pauses(clock)
  let confirmAtMs: number | undefined
  return (blockers, lookBeganMs) => {
    confirmAtMs = blockers.some(isUnexplained) ? (confirmAtMs ?? lookBeganMs + confirmAfterMs) : undefined
    if (confirmAtMs === undefined) return pauseMs()
    return lookBeganMs >= confirmAtMs ? null : Math.min(pauseMs(), Math.max(0, Math.ceil(confirmAtMs - clock.nowMs())))
  }
}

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
