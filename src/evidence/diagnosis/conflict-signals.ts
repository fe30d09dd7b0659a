import type { Evidence, NodeSignals } from '../baseline/evidence.ts'
import { type Point, point } from './diagnosis.ts'

/** Beyond these, a signal is a warning sign. Source: the field guide that rule-conflict.ts names. */
export const thresholds = {
  syncP99Ms: 5_000,
  lastSyncAgeMs: 60_000,
  /** Endpoint changes wait for this long, and become more. */
  pendingMs: 120_000,
  lockPerMinute: 1,
  conntrackShare: 0.75,
  rules: 10_000,
  sandboxMs: 300_000,
} as const

/** One signal on one node. */
interface Signal {
  /** To compare nodes. null: there is no number. */
  value: number | null
  /** Whether it is a warning sign. undefined: it could not be read. */
  warns: boolean | undefined
  shown: string
}

type SignalName = keyof typeof claims
export type Signals = Record<SignalName, Signal>

const claims = {
  syncTime: 'kube-proxy needs more than 5 s to write its rules (p99)',
  syncAge: 'kube-proxy has written no rules for more than 60 s',
  pending: 'the queue of endpoint changes in kube-proxy has been growing for over 2 min',
  lock: 'programs wait for the xtables lock more than once a minute',
  conntrack: 'the conntrack table is more than 75 % full',
  rules: 'there are more than 10,000 iptables rules',
  cniRestarts: 'a pod of the CNI was restarted',
  sandboxes: 'pods wait for a sandbox for more than 5 min',
  malformed: 'rules have lost their match condition, such as a bare DROP in KUBE-FIREWALL',
}

const unread = (shown: string): Signal => ({ value: null, warns: undefined, shown })
const over = (
  value: number | null | undefined,
  threshold: number,
  text: (value: number) => string,
  why = 'not read',
): Signal =>
  value === null || value === undefined ? unread(why) : { value, warns: value > threshold, shown: text(value) }

const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`

function pendingOf(kubeProxy: NodeSignals['kubeProxy']): Signal {
  const samples = kubeProxy?.pendingChanges ?? []
  const [first, last] = [samples[0], samples.at(-1)]
  if (first === undefined || last === undefined) return unread('not read')
  const most = Math.max(...samples.map(([, pending]) => pending))
  const forMs = last[0] - first[0]
  const alwaysWaiting = samples.every(([, pending]) => pending > 0)
  if (!alwaysWaiting) return { value: most, warns: false, shown: `${most} at most, sometimes none` }
  if (forMs < thresholds.pendingMs)
    return unread(`${most} at most, but the node was watched for only ${seconds(forMs)}`)
  return { value: most, warns: last[1] > first[1], shown: `${first[1]} at first, ${last[1]} at the end` }
}

/** The eight signals of a node, and rules that lost their match condition. */
function signalsOf(node: NodeSignals): Signals {
  const { kubeProxy, xtablesLock, conntrack, cniRestarts, stuckSandboxes, malformedRules } = node
  const rules = Object.values(node.ruleCounts).reduce((sum, count) => sum + count, 0)
  const restarted = cniRestarts.flatMap(({ pod, restarts }) => (restarts > 0 ? `${pod} ${restarts} times` : []))
  const longest = stuckSandboxes.toSorted((a, b) => b.waitingMs - a.waitingMs)[0]
  return {
    syncTime: over(kubeProxy?.syncP99Ms, thresholds.syncP99Ms, seconds, 'no sync was measured'),
    syncAge: over(kubeProxy?.lastSyncAgeMs, thresholds.lastSyncAgeMs, seconds),
    pending: pendingOf(kubeProxy),
    lock: over(
      xtablesLock?.perMinute,
      thresholds.lockPerMinute,
      (rate) => `${xtablesLock?.messages ?? 0} messages, ${rate.toFixed(1)} a minute`,
      'logs not read',
    ),
    conntrack: over(
      conntrack === null ? null : conntrack.count / Math.max(1, conntrack.max),
      thresholds.conntrackShare,
      () => `${conntrack?.count} of ${conntrack?.max}`,
    ),
    rules: over(rules, thresholds.rules, String),
    cniRestarts: over(restarted.length, 0, () => restarted.join(', ') || 'none'),
    sandboxes: over(longest?.waitingMs ?? 0, thresholds.sandboxMs, (ms) =>
      longest ? `${longest.pod} for ${seconds(ms)}` : 'none waits',
    ),
    malformed: over(malformedRules.length, 0, () => malformedRules[0] ?? 'none'),
  }
}

export type NodeConflict = ReturnType<typeof conflictsOf>[number]

export const conflictsOf = (evidence: Evidence) =>
  Object.entries(evidence.signals).map(([node, read]) => ({ node, read, signals: signalsOf(read) }))

/** The node on which a signal is worst. */
export function worst(nodes: readonly NodeConflict[], name: keyof Signals): NodeConflict | undefined {
  const rank = ({ signals }: NodeConflict) => signals[name].value ?? -1
  return nodes.toSorted((a, b) => rank(b) - rank(a))[0]
}

/** One point for each signal, from the node where it is worst. */
export const signalPoints = (nodes: readonly NodeConflict[]): Point[] =>
  (Object.keys(claims) as SignalName[]).map((name) => {
    const at = worst(nodes, name)
    const signal = at?.signals[name] ?? unread('no node was read')
    return point(claims[name], signal.warns, at === undefined ? signal.shown : `${at.node}: ${signal.shown}`)
  })
