import type { KubeApi } from '../../access/kube/api.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { FailedError, nullIfFailed } from '../../base/errors.ts'
import { unlessAborted } from '../../base/within.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import type { Clock } from '../../engine/model.ts'
import type { Interrupts } from '../../engine/operator.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { RecordedFlow } from '../../traffic/flows/facts.ts'
import type { ChosenPair } from '../../traffic/probes/candidates.ts'
import { locate } from '../../traffic/probes/pairs.ts'
import { measure } from '../../traffic/probes/reachability.ts'
import { isShortLived, notRepresented, sourcesOf } from '../../traffic/probes/representatives.ts'
import { sum } from '../statistics/blocks.ts'
import { findAnswering, silentPorts, sourcesSeen } from './answering-ports.ts'
import { watchChurn } from './churn.ts'
import { collectAttempts, watchConnections } from './connections.ts'
import type { Evidence, Series } from './evidence.ts'
import { whileRunning, withoutEnded, withSuccessors } from './follow-workloads.ts'
import { watchFreshPods } from './fresh-pods.ts'
import { loseLargePackets } from './large-packets.ts'
import { chooseMatrix } from './matrix.ts'
import { watchSignals } from './node-signals.ts'
import { partyFinder } from './observed/ends.ts'
import { listen } from './observed/listen.ts'
import { ownConnections } from './observed/own-connections.ts'
import { type PodWatch, podAt, troublesOf, watchPods } from './observed/pod-lives.ts'
import { withTraces } from './observed/traces.ts'
import { watchFailingPods } from './pod-networks.ts'
import { type RejectProgress, sampleRejects } from './reject-sampler.ts'
import { removeAbandoned, thisOwner, watchName } from './watch-owner.ts'
import { pause, type WatchTime } from './watch-time.ts'

interface GatherOptions {
  cluster: string
  nodes: Nodes
  kube: KubeApi
  clock: Clock
  /** Reads all facts that need no probe (`null`), or only where the pods are now, and takes the rest from earlier facts. */
  look(previous: Facts | null): Promise<Facts>
  /** Adds what the check of the traffic tries once. */
  probe(facts: Facts): Promise<Facts>
  externalTargets: readonly string[]
  /** Pairs of an earlier time, to watch those again. Absent: pairs are chosen. */
  again?: readonly Series[]
  /** Those recorded earlier. They tell whom a new pod will call. */
  flows?: readonly RecordedFlow[]
  /** The result is compared with no other, so fewer samples will do. */
  isLight?: boolean
  durationMs: number
  /** Between two attempts of a pair that policies allow. */
  intervalMs: number
  /** `stop` ends it early and keeps what was measured. `abort` ends it at once and keeps nothing. */
  interrupts: Interrupts
  onProgress(progress: GatherProgress): void
}

export interface GatherProgress {
  /** null: still preparing. */
  leftMs: number | null
  pairs: number
  attempts: number
  /** Of pairs that policies do not deny. */
  failures: number
  /** null: the rules of a node could not be read. */
  rejects: number | null
  reconciles: number
  /** Changes of pods, EndpointSlices, policies and namespaces. */
  churn: number
}

/** An attempt that takes longer has failed. A proxy that waits for a dead backend may take five seconds. */
const attemptMs = 7_000
/** Denied pairs are tried so often. */
const deniedRounds = { compared: 10, light: 3 }
const deniedEveryMs = 500
/** After this share of the time, it is clear which pods need a closer look. */
const beforePods = 0.25
/** Each reading is a command on every node. */
const progressEveryMs = 5_000
/** Reading where the pods are costs the nodes more than probing. */
const lookEveryMs = 15_000
/** The units on the nodes end this long after the planned end, even if the operator's machine is gone. */
const graceMs = 60_000

/**
 * Watches a cluster for a time: the workloads' own connections, those of chosen pairs, kube-router's rejects, what makes it rewrite
 * its rules, the nodes' packet handling, and the network namespaces of pods that fail. It writes nothing but the transient units of
 * its probes, and removes them. If it is killed, the next one removes them.
 * @throws FailedError if the API does not answer, or it was aborted
 */
export async function gather(options: GatherOptions): Promise<Evidence> {
  const over = new AbortController()
  try {
    // Before the facts are read, so that no pod ends unnoticed.
    const pods = watchPods(options.kube, options.clock, over.signal)
    // An abort does not wait for attempts that take seconds to end.
    return await unlessAborted(options.interrupts.abort, watch(options, pods), () => {
      throw new FailedError('stopped at once: nothing was saved', {
        next: 'To keep the results, press Ctrl-C only once. The probes on the nodes stop by themselves. When you run this command again, it removes their files.',
      })
    })
  } finally {
    over.abort()
  }
}

async function watch(options: GatherOptions, pods: PodWatch): Promise<Evidence> {
  const { nodes, clock } = options
  const signal = options.interrupts.stop
  options.onProgress({ leftMs: null, pairs: 0, attempts: 0, failures: 0, rejects: 0, reconciles: 0, churn: 0 })
  const { facts, clusterId, matrix, answering, sources, large } = await prepare(options, pods)

  const lifetimeMs = options.durationMs + graceMs
  const owner = await thisOwner(clock.nowMs(), clock.nowMs() + lifetimeMs)
  await Promise.all(nodes.names.map((name) => removeAbandoned(nodes.get(name), owner, clock.nowMs())))
  const name = watchName(clock.nowMs(), process.pid)
  const connections = watchConnections(nodes, name, owner, { intervalMs: options.intervalMs, attemptMs, lifetimeMs })
  const collected = collectAttempts(matrix, facts)
  let known = facts
  /** Returns the pairs, with the pods that now stand for their workloads. */
  async function point(wanted: readonly ChosenPair[], probe = connections): Promise<ChosenPair[]> {
    const living = withoutEnded(known, pods.lives())
    const pairs = withSuccessors(wanted, facts, living)
    const located = locate(pairs, living)
    collected.include(pairs)
    collected.pointed(located)
    await probe.point(located)
    return pairs
  }

  const ending = new AbortController()
  const stopped = AbortSignal.any([signal, ending.signal])
  const deniedMs = deniedRounds[options.isLight ? 'light' : 'compared'] * deniedEveryMs
  /** With a probe of their own, whose end tells when their last attempt is over. Returns its problems. */
  async function tryDenied(pairs: readonly ChosenPair[]): Promise<string[]> {
    const probe = watchConnections(nodes, `${name}-denied`, owner, { intervalMs: deniedEveryMs, attemptMs, lifetimeMs })
    try {
      await point(pairs, probe)
      await pause(clock, deniedMs, stopped)
      const { seen, problems } = await probe.end()
      collected.add(seen)
      return problems
    } finally {
      await probe.end()
    }
  }
  const listenedFromMs = clock.nowMs()
  const endListening = await listen(nodes, facts, lifetimeMs + deniedMs + graceMs)
  const denied = matrix.filter(({ allowed }) => allowed === false)
  const deniedTried = denied.length > 0 ? tryDenied(denied) : Promise.resolve([])
  deniedTried.catch(() => {})
  try {
    // Each of these attempts adds to kube-router's REJECT counters, so they end before anything is counted.
    if (denied.length > 0 && Object.values(facts.nodes).some(kubeRouterEnforces)) await deniedTried
    const fromMs = clock.nowMs()
    const untilMs = fromMs + options.durationMs
    let [hasMoved, hasEnded] = [false, false]
    let open = matrix.filter(({ allowed }) => allowed !== false)
    pods.follow(({ pod, endedMs }) => {
      hasEnded ||= endedMs !== null && open.some(({ from, to }) => [from, to].includes(namespacedName(pod)))
      // It may be the successor that a pair waits for.
      hasMoved ||= pod.ready && !isShortLived(pod) && !known.kube.pods.some((one) => one.uid === pod.uid && one.ready)
    })
    open = await point(open)
    const wholeTime = { clock, durationMs: options.durationMs, signal: stopped }
    const fresh = watchFreshPods(nodes, pods, facts, options.flows ?? [], wholeTime)
    fresh.catch(() => {})
    const ofCluster = { rejects: 0, reconciles: 0, churn: 0 }
    const cluster = watchCluster(options, wholeTime, facts, pods, ofCluster, async () => {
      known = await options.look(known)
      return known.kube.pods
    })
    const series = () => whileRunning(collected.series(sources), pods.lives(), facts)
    let inPods: ReturnType<typeof watchFailingPods> | undefined
    const lookIntoPods = () => {
      const time = { clock, durationMs: untilMs - clock.nowMs(), signal: stopped, isLight: options.isLight }
      inPods ??= watchFailingPods(nodes, time, series(), withoutEnded(known, pods.lives()))
      return inPods
    }
    // Both are awaited at the end. If the loop throws before, their failures must not go unhandled.
    cluster.catch(() => {})
    let lookedMs = fromMs
    while (!signal.aborted && clock.nowMs() < untilMs) {
      await pause(clock, Math.min(progressEveryMs * (options.isLight ? 3 : 1), untilMs - clock.nowMs()), signal)
      if (collected.add(await connections.read())) hasMoved = true
      const counts = { ...collected.counts, ...ofCluster }
      options.onProgress({ leftMs: Math.max(0, untilMs - clock.nowMs()), pairs: matrix.length, ...counts })
      if (clock.nowMs() - fromMs >= options.durationMs * beforePods) lookIntoPods().catch(() => {})
      const looks = hasMoved && clock.nowMs() - lookedMs >= lookEveryMs
      if (!looks && !hasEnded) continue
      hasEnded = false
      if (looks) {
        hasMoved = false
        lookedMs = clock.nowMs()
        const now = await options.look(known).catch(nullIfFailed)
        // Otherwise the watch goes on with the facts it has.
        if (now?.kube.reachable) known = now
      }
      open = (await point(open).catch(nullIfFailed)) ?? open
    }
    const endedMs = clock.nowMs()
    const [{ seen, problems }, ofDenied] = await Promise.all([connections.end(), deniedTried])
    collected.add(seen)
    const listened = { fromMs: listenedFromMs, untilMs: clock.nowMs() }
    const [{ notMeasured, ...rest }, ofPods, { freshPods, problem }, heard] = await Promise.all([
      cluster,
      lookIntoPods(),
      fresh,
      endListening(),
    ])
    const lives = pods.lives()
    const later = known.kube.reachable ? known.kube : facts.kube
    const ofPairs = series().map((one): Series => (large.lost.has(one.id) ? { ...one, isLargeLost: true } : one))
    return {
      format: 1,
      cluster: options.cluster,
      clusterId,
      fromMs,
      untilMs: endedMs,
      facts,
      series: withTraces(ofPairs, heard, partyFinder(facts, lives), facts),
      ...rest,
      podNetworks: ofPods.podNetworks,
      freshPods,
      observed: {
        nodes: heard.nodes,
        listened,
        connections: ownConnections(heard, facts, later, lives),
        troubles: troublesOf(lives),
      },
      notMeasured: [
        ...heard.notMeasured,
        ...pods.problems().map((problem) => `pods: ${problem}`),
        ...[...new Set([...ofDenied, ...problems])].map((problem) => `connections: ${problem}`),
        ...collected.problems(),
        ...large.notMeasured,
        ...silentPorts(answering),
        ...(options.again?.length ? [] : notRepresented(sourcesOf(facts), facts)),
        ...notMeasured,
        ...ofPods.notMeasured,
        ...(problem === null ? [] : [`new pods: ${problem}`]),
      ],
    }
  } finally {
    ending.abort()
    await Promise.all([connections.end(), endListening(), Promise.allSettled([deniedTried])])
  }
}

/** Reads the facts, finds out what answers, and chooses the pairs. */
async function prepare({ nodes, kube, look, probe, externalTargets, again }: GatherOptions, pods: PodWatch) {
  const read = await look(null)
  if (!read.kube.reachable) throw new FailedError(`the Kubernetes API does not answer: ${read.kube.error}`)
  pods.add(read.kube.pods)
  async function choose() {
    const living = withoutEnded(read, pods.lives())
    const answering = await findAnswering(nodes, living)
    const matrix = chooseMatrix(living, answering, externalTargets, again)
    const open = matrix.filter(({ kind, allowed }) => kind === 'http' && allowed !== false)
    const [measured, large] = await Promise.all([measure(nodes, open, living), loseLargePackets(nodes, matrix, living)])
    return { answering, matrix, sources: sourcesSeen(measured), large }
  }
  // Together, because both wait for attempts that time out.
  const [facts, chosen, clusterId] = await Promise.all([probe(read), choose(), readClusterId(kube)])
  return { facts, clusterId, ...chosen }
}

async function readClusterId(kube: KubeApi): Promise<string> {
  const uid = (await kube.get({ apiVersion: 'v1', kind: 'Namespace' }, 'kube-system'))?.metadata.uid
  if (uid === undefined || uid === '') throw new FailedError('the namespace kube-system has no uid')
  return uid
}

/**
 * Watches everything but connections: rejects, churn and the nodes' signals. Only reads. It ends when the time is over or the signal
 * comes.
 * @param counts is kept up to date
 * @param readPods is called once, at the end
 */
async function watchCluster(
  { nodes, kube, isLight = false }: GatherOptions,
  time: WatchTime,
  facts: Facts,
  podWatch: PodWatch,
  counts: Pick<GatherProgress, 'rejects' | 'reconciles' | 'churn'>,
  readPods: () => Promise<Facts['kube']['pods']>,
): Promise<Pick<Evidence, 'rejects' | 'churn' | 'signals' | 'notMeasured'>> {
  const progress = new Map<string, RejectProgress>()
  let read: ReturnType<typeof readPods> | undefined
  const pods = () => {
    read ??= readPods()
    return read
  }
  const rejectsOn = (name: string) =>
    sampleRejects(nodes.get(name), {
      ...time,
      isLight,
      podAt: (address, atMs) => podAt(podWatch.lives(), address, atMs),
      onSample(own) {
        const all = [...progress.set(name, own).values()]
        counts.rejects = all.some((one) => one.rejects === null) ? null : sum(all.map((one) => one.rejects ?? 0))
        counts.reconciles = sum(all.map((one) => one.reconciles))
      },
    })
  async function signalsOn(name: string) {
    const address = facts.nodes[name]?.address ?? name
    return [name, await watchSignals(nodes.get(name), { ...time, address, pods })] as const
  }
  const [rejects, { churn, problem }, signals] = await Promise.all([
    Promise.all(nodes.names.map(rejectsOn)),
    watchChurn(kube, { ...time, onChurn: () => void counts.churn++ }),
    Promise.all(nodes.names.map(signalsOn)),
  ])
  return {
    rejects,
    churn,
    signals: Object.fromEntries(signals),
    notMeasured: [
      ...rejects.flatMap((one) => (one.problem === null ? [] : [`rejects on ${one.node}: ${one.problem}`])),
      ...(problem === null ? [] : [`changes in the API: ${problem}`]),
      ...signals.flatMap(([, one]) => one.problems),
    ],
  }
}
