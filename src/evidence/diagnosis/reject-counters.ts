import type { Evidence, RejectSamples } from '../baseline/evidence.ts'
import { joined, lengthMs, touches } from '../statistics/spans.ts'
import { deniedPairs, selectedPods, type WatchedPair } from './watched-pairs.ts'

/** The kernel counts an attempt slightly later than the prober's clock says, and a sample covers the second before it. */
const beforeMs = 500
const afterMs = 1_500

/** What kube-router's REJECT counters show for the selected pods of failing pairs. */
export type RejectCounters = ReturnType<typeof rejectCounters>

/**
 * A policy that works rejects packets too: whatever the pods try, and in baselines of an older version the probe's own
 * attempts that policies deny. That happens all the time. So packets rejected while nothing fails count as background.
 * @param failing pairs that should connect
 */
export function rejectCounters(evidence: Evidence, failing: readonly WatchedPair[]) {
  const nodeOf = new Map(evidence.facts.kube.pods.map(({ namespace, name, node }) => [`${namespace}/${name}`, node]))
  const pods = [...new Set(failing.flatMap(selectedPods))]
  const found: (ReturnType<typeof excessOf> & { pod: string; gaps: number })[] = []
  const problems: string[] = []
  for (const pod of pods) {
    const samples = evidence.rejects.find(({ node }) => node === nodeOf.get(pod))
    if (samples === undefined || samples.problem !== null || samples.samplesMs.length < 2) {
      problems.push(`REJECT counters of ${pod}: ${samples?.problem ?? 'its node was not sampled'}`)
      continue
    }
    const own = failing.filter((pair) => selectedPods(pair).includes(pod))
    const gaps = samples.gaps.filter((one) => isOf(one, pod)).length
    found.push({ pod, gaps, ...excessOf(evidence, samples, pod, own) })
  }
  const packets = found.reduce((sum, one) => sum + one.packets, 0)
  const expected = found.reduce((sum, one) => sum + one.expected, 0)
  return {
    /** Pods whose node was sampled. Nothing is known about the others. */
    sampled: found.map(({ pod }) => pod),
    /** Rejected around the failures, without what is rejected for these pods all the time. */
    packets: Math.max(0, Math.round(packets)),
    // Counts vary by their square root. Three times that happens by chance once in a thousand.
    rise: packets >= Math.max(3, 3 * Math.sqrt(expected)),
    /** Samples in which a pod's chain was in use and nothing in it could allow a packet. */
    gaps: found.reduce((sum, one) => sum + one.gaps, 0),
    problems,
  }
}

const isOf = (one: { namespace: string; pod: string }, pod: string) => `${one.namespace}/${one.pod}` === pod

function excessOf(evidence: Evidence, samples: RejectSamples, pod: string, failing: readonly WatchedPair[]) {
  const { fromMs, untilMs } = evidence
  const everyMs = (untilMs - fromMs) / samples.samplesMs.length
  const spans = failing
    .flatMap(({ failures }) => failures)
    .map(({ atMs, durationMs }) => [atMs - beforeMs, atMs + durationMs + Math.max(afterMs, everyMs)] as const)
  const near = joined(spans, evidence)
  const increments = samples.rejects.filter((one) => isOf(one, pod)).flatMap((one) => one.increments)
  const total = increments.reduce((sum, [, packets]) => sum + packets, 0)
  const counted = increments.filter(([at]) => touches(near, at)).reduce((sum, [, packets]) => sum + packets, 0)
  const farMs = untilMs - fromMs - lengthMs(near)
  const background =
    farMs * 10 >= untilMs - fromMs
      ? (total - counted) / farMs
      : // Nearly always failing: the only known background is the probe's own denied attempts, about one packet each.
        deniedAttempts(evidence, pod) / (untilMs - fromMs)
  const expected = background * lengthMs(near)
  return { packets: counted - expected, expected }
}

const deniedAttempts = (evidence: Evidence, pod: string): number =>
  deniedPairs(evidence)
    .filter(({ series }) => series.from === pod || series.to === pod)
    .flatMap(({ failures }) => failures)
    .filter(({ atMs }) => atMs >= evidence.fromMs).length
