import type { Evidence } from '../baseline/evidence.ts'
import { workloadOfPod } from '../baseline/observed/failures.ts'
import { failedOf } from '../baseline/observed/schema.ts'
import { burstsOf, summarizeBursts } from '../baseline/patterns.ts'
import { coincidence, cronJobShares, type FailuresAndEvents, reconcileCauses, rewriteRates } from './coincidence.ts'
import {
  type Advice,
  confidenceOf,
  type Detail,
  diagnosed,
  type Figure,
  notFound,
  type Point,
  point,
  type Rule,
} from './diagnosis.ts'
import { moveToCilium } from './fresh-pods.ts'
import { policiesSelecting, policyTests } from './policy-tests.ts'
import { type RejectCounters, rejectCounters } from './reject-counters.ts'
import {
  beganMs,
  expectedPairs,
  failureRate,
  failureShare,
  gotError,
  gotErrorAtOnce,
  isByAddress,
  isInCluster,
  isIntermittent,
  isSelected,
  selectedNodes,
  selectedPods,
  shareText,
  tally,
  tenths,
  type WatchedPair,
} from './watched-pairs.ts'

/** Fewer may be a pod that was just replaced. */
const fewestFailures = 3

/** What the six points are judged by. */
interface Seen {
  pairs: readonly WatchedPair[]
  /** Pairs that fail at times, with an end that a policy selects. */
  affected: readonly WatchedPair[]
  /** The selected pods at those ends. */
  pods: readonly string[]
  rejects: RejectCounters
}

/** Without such failures, the rule does not look further. */
function failsByAddress({ pairs }: Seen): Point {
  const failing = pairs.filter((pair) => isByAddress(pair) && isIntermittent(pair))
  return point('connections to IP addresses fail, so DNS is not the cause', true, shareText(tally(failing)))
}

/**
 * The kernel limits ICMP errors, so a rejected attempt may look like a time-out.
 * If the counters explain those, they were rejected too.
 */
function failsWithError({ affected, rejects }: Seen): Point {
  const failures = affected.flatMap((pair) => pair.failures)
  const errors = failures.filter(gotError).length
  const atOnce = failures.filter(gotErrorAtOnce).length
  const allCounted = rejects.packets >= failures.length
  const late = atOnce < errors ? '; the kernel sends one ICMP error a second, so some arrive late' : ''
  return point(
    'failures return an error at once instead of timing out',
    errors * 2 >= failures.length || (errors > 0 && allCounted),
    `${shareText({ failed: errors, tried: failures.length })} with an error, ${atOnce} at once${late}`,
  )
}

function countersRise({ pods, rejects }: Seen): Point {
  const claim = "the REJECT counters of the pods' KUBE-POD-FW chains rise"
  if (rejects.sampled.length === 0) return point(claim, undefined, rejects.problems[0] ?? 'not sampled')
  return point(
    claim,
    rejects.rise || rejects.gaps > 0 || (rejects.problems.length > 0 ? undefined : false),
    `${rejects.packets} more packets rejected than usual at the time of the failures; ${rejects.sampled.length} of ${pods.length} pods sampled`,
  )
}

function podsSelected({ pairs, pods }: Seen, evidence: Evidence): Point {
  const failing = pairs.filter((pair) => isIntermittent(pair) && isByAddress(pair) && isInCluster(pair))
  const failures = tally(failing).failed
  const ofSelected = tally(failing.filter(isSelected)).failed
  const policies = new Set(pods.flatMap((pod) => policiesSelecting(evidence, pod)))
  return point(
    'a NetworkPolicy selects the affected pods',
    ofSelected * 10 >= failures * 9,
    `${shareText({ failed: ofSelected, tried: failures })} of the failures; ${policies.size === 1 ? '1 policy selects them' : `${policies.size} policies select them`}`,
  )
}

/** The reconciles of these nodes if their chains were sampled. Otherwise changes in the API, which cause them everywhere. */
function eventsOn(nodes: readonly string[], evidence: Evidence): Omit<FailuresAndEvents, 'failures'> {
  const sampled = evidence.rejects.filter(({ node, problem, samplesMs }) => {
    return nodes.includes(node) && problem === null && samplesMs.length > 1
  })
  const changes = reconcileCauses(evidence).map(({ atMs }) => atMs)
  if (sampled.length === 0) return { eventsMs: changes, seenAfterMs: 0 }
  const everyMs = sampled.map(({ samplesMs }) => (evidence.untilMs - evidence.fromMs) / samplesMs.length)
  return { eventsMs: sampled.flatMap(({ reconcilesMs }) => reconcilesMs), seenAfterMs: Math.max(...everyMs) }
}

function comeWithChanges({ affected }: Seen, evidence: Evidence): Point {
  const claim = 'failures happen when pods, endpoints or policies change'
  const watched = evidence.rejects.some(({ problem }) => problem === null) || evidence.churn.length > 0
  if (!watched) return point(claim, undefined, 'neither kube-router nor the API was watched')
  const { failures, time, holds } = coincidence(
    affected.map((pair) => ({ failures: pair.failures, ...eventsOn(selectedNodes(pair), evidence) })),
    evidence,
  )
  const percent = (part: number) => `${Math.round(100 * part)} %`
  return point(
    claim,
    holds,
    `${percent(failures)} of the failures are close in time to a change; expected by chance: ${percent(time)}`,
  )
}

/** Compares pairs within the cluster. The controlled test compares two periods instead. */
function othersFailLess({ pairs, affected }: Seen): Point {
  const claim = 'pods that no policy selects fail less often'
  const freePairs = pairs.filter((pair) => isByAddress(pair) && isInCluster(pair) && !isSelected(pair))
  const [free, selected] = [tally(freePairs), tally(affected)]
  if (free.tried < 20) return point(claim, undefined, 'no such pods were tried. Test A or B below shows it')
  const isClear = failureShare(freePairs).interval[1] < failureShare(affected).interval[0]
  const isLess = free.failed * selected.tried < selected.failed * free.tried
  return point(
    claim,
    isClear || (isLess ? undefined : false),
    `selected ${shareText(selected)}, not selected ${shareText(free)}`,
  )
}

/** How long the pair with the most failures could not connect. */
function burstFigures(affected: readonly WatchedPair[]): Figure[] {
  const worst = affected.toSorted((a, b) => b.failures.length - a.failures.length)[0]
  const bursts = worst && summarizeBursts(burstsOf(worst.series.attempts, ([, , outcome]) => outcome !== 'ok'))
  if (!bursts) return []
  return [
    { what: 'bursts of failures, worst connection', value: bursts.bursts, unit: 'count' },
    { what: 'median length of a burst', value: Math.round(bursts.medianMs), unit: 'ms' },
    { what: 'longest burst', value: Math.round(bursts.longestMs), unit: 'ms' },
  ]
}

function cronJobs(evidence: Evidence): Detail[] {
  const shares = cronJobShares(evidence)
  if (shares.length === 0) return []
  return [
    {
      title: 'CronJobs that create and delete the most pods',
      head: ['CronJob', 'schedule', 'pods created and deleted', 'share'],
      rows: shares
        .slice(0, 8)
        .map(({ name, schedule, changes, share }) => [
          name,
          schedule ?? '-',
          String(changes),
          `${Math.round(100 * share)} %`,
        ]),
    },
  ]
}

function adviceFor(evidence: Evidence, pods: readonly string[]): Advice[] {
  const busiest = cronJobShares(evidence)
    .slice(0, 3)
    .map(({ name }) => name)
  return [
    moveToCilium,
    ...(busiest.length === 0
      ? []
      : [
          {
            text: 'Test it: suspend the busiest CronJobs for 5 minutes, and compare the failures. The command resumes the CronJobs at the end.',
            warning: 'these CronJobs do not run during the test',
            command: `migrate diagnose --suspend-cronjobs ${busiest.join(',')} --for 5m`,
          },
        ]),
    ...policyTests(evidence, pods),
    {
      text: 'Until you have moved: let applications retry failed connections. Use long-running Deployments instead of frequent CronJobs. Delete or merge policies.',
    },
  ]
}

/** For a moment in each sync, no rule allows a selected pod's packets, and the last rule of its chain rejects them. */
export const rejectGap: Rule = {
  id: 'reject-gap',
  move: 'ends-it',
  explains: (one, { where }, evidence) =>
    one.policies === 'allow' &&
    failedOf(one) < one.tried &&
    where
      .filter((name) => name.includes('/'))
      .some((pod) => [one.client, one.server].includes(workloadOfPod(evidence.facts, pod))),
  judge(evidence) {
    const pairs = expectedPairs(evidence)
    const affected = pairs.filter(
      (pair) => isIntermittent(pair) && isSelected(pair) && isByAddress(pair) && isInCluster(pair),
    )
    if (tally(affected).failed < fewestFailures || !affected.some((pair) => pair.failures.some(gotError)))
      return notFound
    const pods = podsByFailures(affected)
    const rejects = rejectCounters(evidence, affected)
    const seen: Seen = { pairs, affected, pods, rejects }
    const counters = countersRise(seen)
    const selection = podsSelected(seen, evidence)
    const points = [
      failsByAddress(seen),
      failsWithError(seen),
      counters,
      selection,
      comeWithChanges(seen, evidence),
      othersFailLess(seen),
    ]
    const confidence = confidenceOf(points, rejects.rise || rejects.gaps > 0)
    // If no counter rises, or unselected pods fail as well, kube-router is not the cause.
    if (counters.holds === 'false' || selection.holds === 'false' || confidence === null)
      return { ...notFound, notMeasured: rejects.problems }
    const diagnosis = {
      title: 'kube-router rejects connections while it rewrites its rules',
      what: "kube-router rewrites its iptables rules when a pod, an endpoint or a policy changes. For a moment, the rules that allow a pod's traffic are missing. The REJECT rule at the end of the pod's KUBE-POD-FW chain then refuses every new connection, to any target. Connections that are already open keep working.",
      where: [...pods, ...new Set(affected.map(({ series }) => `node ${series.fromNode}`))],
      sinceMs: beganMs(affected, evidence),
      confidence,
      figures: figuresOf(evidence, affected, rejects),
      points,
      details: cronJobs(evidence),
      disproof:
        "the pod's REJECT counters do not rise while its connections fail, or pods that no policy selects fail as often",
      advice: adviceFor(evidence, pods),
      source: 'K3s kube-router NetworkPolicy REJECT gaps (field report, K3s v1.34.4); kube-router#873, k3s#7244',
    } as const
    return diagnosed(diagnosis, rejects.problems)
  },
}

function figuresOf(
  evidence: Evidence,
  affected: readonly WatchedPair[],
  rejects: RejectCounters,
): [Figure, ...Figure[]] {
  const { reconciles, changes } = rewriteRates(evidence)
  return [
    failureRate('failed attempts of the affected connections', affected),
    ...burstFigures(affected),
    { what: 'packets rejected for the affected pods', value: rejects.packets, unit: 'packets' },
    { what: 'rewrites of the rules on the busiest node', value: tenths(reconciles), unit: '/min' },
    { what: 'changes that cause a rewrite', value: tenths(60 * changes), unit: '/h' },
    { what: 'NetworkPolicies', value: evidence.facts.kube.policies.length, unit: 'count' },
    ...(rejects.gaps > 0
      ? [{ what: "samples in which a pod's chain had no allow rules", value: rejects.gaps, unit: 'count' } as const]
      : []),
  ]
}

/** The selected ends of failing pairs, the one with the most failures first. */
function podsByFailures(pairs: readonly WatchedPair[]): string[] {
  const counts = new Map<string, number>()
  for (const pair of pairs)
    for (const pod of selectedPods(pair)) counts.set(pod, (counts.get(pod) ?? 0) + pair.failures.length)
  return [...counts].toSorted(([a, x], [b, y]) => y - x || (a < b ? -1 : 1)).map(([pod]) => pod)
}
