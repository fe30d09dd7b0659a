import type { z } from 'zod'
import type { KubeFacts } from '../../access/kube/facts.ts'
import type { Node } from '../../access/ssh/node.ts'
import { mustRun, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import { type NetfilterFacts, type RulesetName, rulesetNames } from '../../cluster/netfilter/facts.ts'
import { collect } from '../../collect/collect.ts'
import { parseSections, type Sections, sectionsScript } from '../../model/facts/sections.ts'
import { malformedRules, ruleCounts } from '../../moves/preflight/netfilter-checks.ts'
import type { NodeSignals } from './evidence.ts'
import { between, bucketsOf, type Metric, parseMetrics, quantile } from './prometheus.ts'
import { askBaseline, type baselineRequests } from './requests.ts'
import { messageOf, pause, type WatchTime } from './watch-time.ts'

const signalsScript = shellFile(import.meta.url, './node-signals.sh')

const everyMs = 10_000
const timeoutMs = 30_000

type Pods = KubeFacts['pods']
type Containers = z.infer<(typeof baselineRequests)['read-containers']['answer']>

interface WatchSignalsOptions extends WatchTime {
  /** The node's address in the inventory. */
  address: string
  /** Reads all pods, at the end. */
  pods(): Promise<Pods>
}

/** One reading of kube-proxy's metrics. Time by the node's clock. */
type Reading = Awaited<ReturnType<typeof readKubeProxy>>

/** Watches what can slow down or break packet handling on a node. Only reads. `problems` lists what could not be read. */
export async function watchSignals(node: Node, options: WatchSignalsOptions): Promise<NodeSignals> {
  const { clock, signal } = options
  const problems = new Set<string>()
  const problem = (error: unknown): null => {
    problems.add(messageOf(error))
    return null
  }
  const startedMs = clock.nowMs()
  const untilMs = startedMs + options.durationMs
  const first = await readKubeProxy(node).catch(problem)
  if (first && first.metrics.length === 0) problems.add(`${node.name}: kube-proxy has no metrics on 127.0.0.1:10249`)
  let last = first
  const pendingChanges: [number, number][] = []
  const sample = (reading: Reading, atMs: number) => {
    last = reading
    const pending = valuesOf(reading.metrics, 'endpoint_changes_pending')
    if (pending.length > 0) pendingChanges.push([atMs, pending.reduce((sum, value) => sum + value, 0)])
  }
  if (first) sample(first, startedMs)
  while (!signal?.aborted && clock.nowMs() < untilMs) {
    await pause(clock, Math.min(everyMs, untilMs - clock.nowMs()), signal)
    const atMs = clock.nowMs()
    const reading = await readKubeProxy(node).catch(problem)
    if (reading) sample(reading, atMs)
  }
  const watchedMs = Math.max(clock.nowMs() - startedMs, 1)
  // By the node's clock, which its logs use.
  const fromMs = (last?.atMs ?? clock.nowMs()) - watchedMs
  const how = { mode: 'read', timeoutMs, maxOutputBytes: 8 * 1024 ** 2 } as const
  const ofRules = { address: options.address, clock, wholeRules: true }
  const [sections, containers, collected, read] = await Promise.all([
    readAtEnd(node, fromMs).catch(problem),
    askBaseline(node, 'read-containers', { sinceMs: fromMs }, how).catch(problem),
    collect(node, ['netfilter'], ofRules).catch(problem),
    options.pods().catch(problem),
  ])
  if (sections && sections.optional('signals.lock-journal') === null)
    problems.add(`${node.name}: the journal cannot be read`)
  const pods = read ?? []
  return {
    kubeProxy: first && last && first.metrics.length > 0 ? kubeProxyOf(first, last, pendingChanges) : null,
    xtablesLock: sections && lockOf(sections, containers?.lockMessages ?? [], watchedMs),
    iptables: sections ? iptablesOf(sections, containers?.writers ?? [], pods) : [],
    ...rulesOf(collected?.netfilter ?? null),
    conntrack: conntrackOf(sections?.optional('signals.conntrack') ?? null),
    cniRestarts: cniRestarts(pods, node.name),
    stuckSandboxes: stuckSandboxes(pods, node.name, clock.nowMs()),
    problems: [...problems],
  }
}

async function readKubeProxy(node: Node) {
  const { atMs, mode, metrics } = await askBaseline(node, 'read-kube-proxy', {}, { mode: 'read', timeoutMs })
  return { atMs, mode: mode || null, metrics: parseMetrics(metrics) }
}

/** Logs and counters, read once for the whole time. */
async function readAtEnd(node: Node, fromMs: number): Promise<Sections> {
  const { stdout } = await mustRun(node, {
    ...script('node-signals', sectionsScript([signalsScript]), [String(Math.floor(fromMs / 1000))]),
    mode: 'read',
    timeoutMs: timeoutMs * 2,
  })
  return parseSections(stdout)
}

const valuesOf = (metrics: readonly Metric[], name: string): number[] =>
  metrics.filter((metric) => metric.name === `kubeproxy_sync_proxy_rules_${name}`).map((metric) => metric.value)

function kubeProxyOf(first: Reading, last: Reading, pendingChanges: [number, number][]): NodeSignals['kubeProxy'] {
  const duration = 'kubeproxy_sync_proxy_rules_duration_seconds'
  const observed = between(bucketsOf(first.metrics, duration), bucketsOf(last.metrics, duration))
  const p99 = quantile(0.99, observed)
  // One for each address family. The older one counts.
  const written = valuesOf(last.metrics, 'last_timestamp_seconds').filter((seconds) => seconds > 0)
  return {
    mode: last.mode,
    syncP99Ms: p99 === null ? null : p99 * 1000,
    syncs: Math.max(0, ...observed.values()),
    lastSyncAgeMs: written.length === 0 ? null : Math.max(0, last.atMs - Math.min(...written) * 1000),
    pendingChanges,
  }
}

/** null: the journal cannot be read. */
function lockOf(sections: Sections, ofContainers: readonly string[], watchedMs: number): NodeSignals['xtablesLock'] {
  const journal = sections.optional('signals.lock-journal')
  if (journal === null) return null
  const [count = '0', ...examples] = journal.split('\n').filter((line) => line !== '')
  const messages = Number(count) + ofContainers.length
  return {
    messages,
    perMinute: (messages * 60_000) / watchedMs,
    examples: [...examples, ...ofContainers].slice(0, 5),
  }
}

function iptablesOf(sections: Sections, writers: Containers['writers'], pods: Pods): NodeSignals['iptables'] {
  const own = (['host', 'k3s'] as const).flatMap((where) => {
    const output = sections.optional(`signals.iptables-${where}`)
    const [, version, backend] = /v(\d[\d.]*)(?: \((nf_tables|legacy)\))?/.exec(output ?? '') ?? []
    if (version === undefined) return []
    // Versions before 1.8 name no backend, and have only the legacy one.
    const used = backend === 'nf_tables' ? ('nft' as const) : ('legacy' as const)
    return { where: where === 'k3s' ? 'bundled with K3s' : where, version, backend: used }
  })
  const containers = writers.map(({ uid, version, program }) => {
    const pod = pods.find((one) => one.uid === uid)
    return {
      where: pod ? `${pod.namespace}/${pod.name}` : `a container of pod ${uid}`,
      version: version || 'unknown',
      backend: (['nft', 'legacy'] as const).find((backend) => program.includes(backend)) ?? null,
    }
  })
  return [...own, ...containers]
}

function rulesOf(netfilter: NetfilterFacts | null): Pick<NodeSignals, 'ruleCounts' | 'malformedRules'> {
  const texts = rulesetNames.flatMap((name): [RulesetName, string][] => {
    const text = netfilter?.rulesets[name]
    return text ? [[name, text]] : []
  })
  const counts = texts.flatMap(([name, text]) =>
    Object.entries(ruleCounts(text)).map(([table, count]) => [`${name} ${table}`, count] as const),
  )
  return { ruleCounts: Object.fromEntries(counts), malformedRules: texts.flatMap(([, text]) => malformedRules(text)) }
}

function conntrackOf(text: string | null): NodeSignals['conntrack'] {
  const [, count, max] = /^(\d+)\s+(\d+)\s*$/.exec(text ?? '') ?? []
  return count === undefined || max === undefined ? null : { count: Number(count), max: Number(max) }
}

/** Names of common CNIs' pods, in one of these labels. */
const cnis = new Set([
  'cilium',
  'cilium-agent',
  'calico-node',
  'canal',
  'flannel',
  'kube-flannel',
  'weave-net',
  'aws-node',
  'antrea',
  'antrea-agent',
  'kube-router',
  'kube-ovn',
  'ovs-ovn',
  'multus',
  'kindnet',
  'azure-cns',
])
const cniLabels = ['k8s-app', 'app', 'name', 'app.kubernetes.io/name']

const cniRestarts = (pods: Pods, node: string): NodeSignals['cniRestarts'] =>
  pods
    .filter((pod) => pod.node === node && cniLabels.some((label) => cnis.has(pod.labels[label] ?? '')))
    .map(({ namespace, name, restarts, startedMs }) => ({ pod: `${namespace}/${name}`, restarts, startedMs }))

/** Pods on a node that have no sandbox yet. The kubelet sets their start time first. */
const stuckSandboxes = (pods: Pods, node: string, nowMs: number): NodeSignals['stuckSandboxes'] =>
  pods
    .filter((pod) => pod.node === node && pod.phase === 'Pending' && pod.startedMs !== null)
    .filter((pod) => !pod.ip && (pod.waiting === null || /^(ContainerCreating|PodInitializing)\b/.test(pod.waiting)))
    .map(({ namespace, name, startedMs, waiting }) => ({
      pod: `${namespace}/${name}`,
      waitingMs: Math.max(0, nowMs - (startedMs ?? nowMs)),
      reason: waiting ?? 'no sandbox yet',
    }))
