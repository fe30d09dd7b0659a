import type { Attempt } from '../../traffic/probes/attempts.ts'
import { joined } from '../statistics/spans.ts'

/** The first attempts, five seconds, show whether a pair works at all. Nothing is interrupted that early. */
const firstAttempts = 10

/** Attempts are half a second apart, and two on a slow node. A longer gap than this was not measured. */
const gapMs = 2_500

/** A time in which a pair did not connect, although it had before. */
export type Outage = ReturnType<typeof outage>

export type PairOutages = ReturnType<typeof ofPair>

/**
 * The outages of each pair, from attempts in any order.
 * @param silentFromMs when a pair stopped having to answer. The outage in which it is then is none. null: it must answer
 */
export function outagesOf(
  attempts: readonly Attempt[],
  silentFromMs: (id: string) => number | null = () => null,
): PairOutages[] {
  const inOrder = attempts.map(nodeReached).toSorted((a, b) => a.atMs - b.atMs)
  return [...Map.groupBy(inOrder, ({ id }) => id)]
    .map(([id, list]) => ofPair(id, list, silentFromMs(id)))
    .toSorted((a, b) => (a.id < b.id ? -1 : 1))
}

/** The kubelet's port is closed while K3s is stopped. A node that refuses the connection was reached. */
const nodeReached = (attempt: Attempt): Attempt =>
  attempt.outcome === 'refused' && attempt.id.includes('>node:') ? { ...attempt, outcome: 'ok' } : attempt

function ofPair(id: string, all: readonly Attempt[], silentFromMs: number | null) {
  const list = all.filter(isMeasured)
  const workedAtFirst = list.slice(0, firstAttempts).some((attempt) => attempt.outcome === 'ok')
  const isMeant = ({ startMs, endMs }: Outage) =>
    silentFromMs !== null && startMs <= silentFromMs && (endMs === null || endMs > silentFromMs)
  const outages = (workedAtFirst ? outagesIn(all) : []).filter((one) => !isMeant(one))
  return {
    id,
    attempts: list.length,
    /** False: a policy denies the pair. It may connect while policies are off, and the end of that is no outage. */
    workedAtFirst,
    outages,
    longestMs: Math.max(0, ...outages.map((outage) => outage.lengthMs)),
    totalMs: outages.reduce((sum, outage) => sum + outage.lengthMs, 0),
    /** Times in which its source did not exist, or the node was off. */
    unmeasured: gaps(list, all.at(-1)?.atMs ?? 0),
  }
}

/** False: the source is being recreated, and its new network namespace is not known yet. Or the destination was deleted. */
const isMeasured = ({ outcome }: Attempt): boolean => outcome !== 'no-netns'

function outagesIn(all: readonly Attempt[]): Outage[] {
  const outages: Outage[] = []
  let lastGood: Attempt | undefined
  let failed: Attempt[] = []
  /** Since when the source has been down, if the pair has not failed again since. */
  let goneMs: number | null = null
  for (const attempt of all) {
    if (!isMeasured(attempt)) {
      goneMs ??= attempt.atMs
      continue
    }
    if (attempt.outcome !== 'ok') {
      // Failures before the first good attempt are no interruption.
      if (lastGood) failed.push(attempt)
      goneMs = null
      continue
    }
    if (lastGood && failed.length > 0) outages.push(outage(lastGood, failed, attempt, goneMs ?? attempt.atMs))
    lastGood = attempt
    failed = []
    goneMs = null
  }
  // A pod that ends loses its network a moment before its namespace. What failed for longer may still be broken.
  const hasEnded = goneMs !== null && goneMs - (failed[0]?.atMs ?? 0) <= gapMs
  if (lastGood && failed.length > 0) outages.push(outage(lastGood, failed, undefined, hasEnded ? goneMs : null))
  return outages
}

function outage(before: Attempt, failed: readonly Attempt[], after: Attempt | undefined, endMs: number | null) {
  const startMs = failed[0]?.atMs ?? before.atMs
  const last = failed.at(-1)
  const untilMs = endMs ?? (last ? last.atMs + last.durationMs : startMs)
  return {
    /** First attempt that failed. */
    startMs,
    /** First attempt that worked again, or when the source itself went down. null: none worked again. */
    endMs,
    /** From startMs to endMs, or to the last attempt. */
    lengthMs: untilMs - startMs,
    /** From the last good attempt before to the first one after, or to the source's end. null: not over. */
    atMostMs: endMs === null ? null : (after?.atMs ?? endMs) - before.atMs,
    failedAttempts: failed.length,
    outcomes: [...new Set(failed.map((attempt) => attempt.outcome))],
  }
}

function gaps(list: readonly Attempt[], untilMs: number) {
  const times = [...list.map((attempt) => attempt.atMs), untilMs]
  return times.flatMap((atMs, index) => {
    const before = times[index - 1]
    return before !== undefined && atMs - before > gapMs ? [{ startMs: before, endMs: atMs }] : []
  })
}

export function summarize(pairs: readonly PairOutages[]) {
  const working = pairs.filter((pair) => pair.workedAtFirst)
  return {
    pairs: pairs.length,
    working: working.length,
    interrupted: working.filter((pair) => pair.outages.length > 0).length,
    longestMs: Math.max(0, ...working.map((pair) => pair.longestMs)),
  }
}

/** Of a pair whose destination is a pod: `source>namespace/pod:port`. */
export const podCalledBy = (id: string): string | null => /^[^>]*>([^/:]+\/[^/:]+):\d+$/.exec(id)?.[1] ?? null

/** The outage of each pod that is the destination of a pair, the longest first. Includes pods without an outage. */
export function podOutages(pairs: readonly PairOutages[]) {
  const byPod = Map.groupBy(pairs, ({ id }) => podCalledBy(id))
  return [...byPod]
    .flatMap(([pod, list]) =>
      pod !== null && list.some(({ workedAtFirst }) => workedAtFirst) ? [ofPod(pod, list)] : [],
    )
    .toSorted((a, b) => b.totalMs - a.totalMs || (a.pod < b.pod ? -1 : 1))
}

/** How long a pod could not be reached by at least one source. `isBack`: all sources reached it again. */
function ofPod(pod: string, pairs: readonly PairOutages[]) {
  const outages = pairs.flatMap((pair) => pair.outages)
  const spans = joined(outages.map(({ startMs, lengthMs }) => [startMs, startMs + lengthMs] as const))
  const lengths = spans.map(([fromMs, untilMs]) => untilMs - fromMs)
  return {
    pod,
    totalMs: lengths.reduce((sum, length) => sum + length, 0),
    longestMs: Math.max(0, ...lengths),
    failedAttempts: outages.reduce((sum, outage) => sum + outage.failedAttempts, 0),
    isBack: outages.every(({ endMs }) => endMs !== null),
  }
}
