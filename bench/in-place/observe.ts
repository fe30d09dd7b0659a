/**
 * Shows what a command does to the connections and pods of a real practice cluster that has the workload of workload.ts.
 * It shares no code with the probes of `migrate`. The command runs on the operator's side, with `migrate` on its PATH.
 * Run it as root: node bench/in-place/observe.ts LAB -- COMMAND…
 */
import { existsSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { z } from 'zod'
import { waitUntil } from '../../src/lab/host.ts'
import { find, type Lab, runFromOperator } from '../../src/lab/lab.ts'
import { ask, followPods, type Pod } from './api.ts'
import { addressToTry, publishedAddresses } from './balancer.ts'
import {
  type Attempt,
  agentLedger,
  type Figures,
  graceMs,
  isProven,
  newcomerFigures,
  pathFigures,
  podLedger,
  type Recorded,
} from './figures.ts'
import { inCgroups, lastingPaths, newcomerPaths, type Path, type ServiceAddresses } from './paths.ts'
import { addressesOfNode, namespaceOfNode, namespaceOfPod } from './places.ts'
import { startProbe } from './probe.ts'
import { show } from './show.ts'
import { isNewcomer, space } from './workload.ts'

/** Each new pod costs every node CPU time. Three servers on two cores have little to spare, and K3s exits if it starves. */
export const newPodEveryMs = ({ nodes }: Pick<Lab, 'nodes'>): number =>
  nodes.filter(({ role }) => role === 'server').length > 1 ? 15_000 : 5_000
const lastPodsMs = 60_000

export async function serviceAddresses(lab: Lab): Promise<ServiceAddresses> {
  const addressOf = async (namespace: string, name: string) => {
    const answer = await ask(lab, 'GET', `/api/v1/namespaces/${namespace}/services/${name}`)
    if (answer === undefined)
      throw new Error(
        `no server has the Service ${namespace}/${name}. Run: node bench/in-place/workload.ts ${lab.name}`,
      )
    return z
      .object({ spec: z.object({ clusterIPs: z.tuple([z.string(), z.string().optional()]) }) })
      .parse(JSON.parse(answer.text)).spec.clusterIPs
  }
  const [[far, far6], [several, several6]] = [await addressOf(space, 'far'), await addressOf(space, 'several')]
  const [dns] = await addressOf('kube-system', 'kube-dns')
  return { far, several, dns, far6, several6 }
}

export interface Allowed {
  /** Names of paths that need not work at the start. Cilium carries no multicast, for example. */
  mayBeDown?: readonly string[]
  /** Whether a pod that is not the probe's is meant to end. */
  isPassing?: (pod: Pod) => boolean
  /** Such an attempt is left out. */
  isExcused?: (path: Path, attempt: Attempt) => boolean
  /** Whether a new pod that does not work yet still has time. It must work afterwards. */
  mayNewPodsWait?: () => boolean
  /** By default, the LoadBalancer Service is tried at two nodes. `followed`: at the address that it publishes. */
  balancer?: 'followed'
  /** Whether Cilium may translate Services at the sockets of pods. The pods that call Services must then last. */
  mayBalanceInPods?: boolean
  /** How often a pod is replaced. By default, as often as this cluster bears. */
  newPodEveryMs?: number
}

/** Keeps the probe on the pods of the workload while they come, go and restart. */
function stageOf(lab: Lab, services: ServiceAddresses, probe: ReturnType<typeof startProbe>, allowed: Allowed) {
  const [ledger, agents] = [podLedger(), agentLedger()]
  /** In the order in which they first ran. */
  const cast = new Map<string, { pod: Pod; file: string; sinceMs: number }>()
  const newcomers = new Map<string, Pod>()
  const retired = new Set<string>()
  let all: readonly Pod[] = []
  let paths: Record<string, Path> = {}
  const isPassing = (pod: Pod) => pod.namespace === space && isNewcomer(pod.app)

  function see(pods: readonly Pod[]): void {
    all = pods
    agents.see(pods)
    const own = lab.nodes.flatMap(({ name }) => addressesOfNode(lab.name, name).map((one) => [one, name] as const))
    // K3s installs charts with Jobs.
    ledger.see(
      pods,
      (pod) => isPassing(pod) || pod.name.startsWith('helm-') || allowed.isPassing?.(pod) === true,
      new Map(own),
    )
    const wanted = pods.filter(
      (pod) => pod.namespace === space && !pod.app.startsWith('app-') && !pod.isEnding && !retired.has(pod.uid),
    )
    for (const pod of wanted) {
      if (isPassing(pod)) newcomers.set(pod.uid, pod)
      if (!pod.isRunning || pod.address === undefined) continue
      const before = cast.get(pod.uid)
      const isSame = before !== undefined && before.pod.restarts === pod.restarts && existsSync(before.file)
      const file = isSame ? before.file : (namespaceOfPod(lab.name, pod) ?? before?.file)
      if (file !== undefined) cast.set(pod.uid, { pod, file, sinceMs: before?.sinceMs ?? Date.now() })
    }
    // A lasting pod stays until another has its role: the attempts must go on, and fail.
    for (const [uid, { pod }] of cast) {
      const hasHeir = [...cast.values()].some((one) => one.pod.app === pod.app && one.pod.uid !== uid)
      if (!wanted.some((one) => one.uid === uid) && (isPassing(pod) || hasHeir)) cast.delete(uid)
    }
    const playing = [...cast.values()].map(({ pod }) => pod)
    const places = [
      ['outside', `/run/netns/${lab.operatorNamespace}`],
      ...lab.nodes.map(({ name }) => [name, namespaceOfNode(lab.name, name)]),
      ...[...cast.values()].map(({ pod, file }) => [pod.name, file]),
    ]
    paths = lastingPaths(lab, playing, services)
    if (allowed.mayBalanceInPods) paths = inCgroups(paths, services)
    const hasEnds = ([, { from, address }]: [string, Path]) => from !== '' && address !== ''
    const tried = Object.entries({ ...paths, ...newcomerPaths(playing) }).filter(hasEnds)
    probe.want(Object.fromEntries(places), Object.fromEntries(tried))
  }

  /** Deletes the oldest pod that has had its time, and its Deployment starts another. Not while the API is away. */
  async function replaceOne(): Promise<void> {
    const oldest = [...cast.values()].find(({ pod, sinceMs }) => {
      const isOverdue = () => Date.now() - sinceMs > 2 * graceMs && !allowed.mayNewPodsWait?.()
      return isPassing(pod) && (isProven(newcomerFigures(pod, probe.recorded)) || isOverdue())
    })?.pod
    if (oldest === undefined || (await ask(lab, 'GET', '/version')) === undefined) return
    retired.add(oldest.uid)
    see(all)
    if (await ask(lab, 'DELETE', `/api/v1/namespaces/${space}/pods/${oldest.name}`)) return
    retired.delete(oldest.uid)
    see(all)
  }

  async function followBalancer(): Promise<void> {
    const last = services.balancer ?? null
    services.balancer = addressToTry(lab, (await publishedAddresses(lab)) ?? [], last)
    if (services.balancer !== last && all.length > 0) see(all)
  }

  const figuresOf = (pods: Iterable<Pod>) => [...pods].map((pod) => newcomerFigures(pod, probe.recorded))
  return {
    see,
    replaceOne,
    followBalancer,
    ledger,
    agents,
    paths: () => paths,
    newcomers: () => figuresOf(newcomers.values()),
    areNewcomersProven(): boolean {
      const living = all.filter((pod) => isPassing(pod) && !pod.isEnding && !retired.has(pod.uid))
      return living.length >= 2 * lab.nodes.length && figuresOf(living).every(isProven)
    },
  }
}

/** The paths whose last five attempts did not all end as they should. */
function unsettled(paths: Record<string, Path>, { attempts }: Recorded): string[] {
  const wrong = Object.entries(paths).filter(([id, { kind }]) => {
    const last = attempts.get(id)?.slice(-5) ?? []
    return last.length < 5 || last.some(({ answerMs }) => (answerMs === null) !== (kind === 'forbidden'))
  })
  return [...new Set(wrong.map(([, { kind, name }]) => `${name} (${kind})`))]
}

/**
 * What `work` does to the workload. It starts when every path behaves; meanwhile pods are replaced, one at a time.
 * @throws what `work` throws; and before it, when a path does not behave within a minute
 */
export async function observe(lab: Lab, work: () => Promise<unknown>, allowed: Allowed = {}): Promise<Figures> {
  const { mayBeDown = ['multicast, same node'], isExcused = () => false } = allowed
  const services: ServiceAddresses = { ...(await serviceAddresses(lab)), ...(allowed.balancer && { balancer: null }) }
  const probe = startProbe()
  const stage = stageOf(lab, services, probe, allowed)
  const [watching, replacing] = [new AbortController(), new AbortController()]
  const followed = followPods(lab, stage.see, watching.signal)
  let [replaced, moved] = [Promise.resolve(), Promise.resolve()]
  let [startedMs, tookMs, cpuBeforeMs, endMs] = [0, 0, 0, 0]
  try {
    if (allowed.balancer === 'followed') {
      await stage.followBalancer()
      moved = every(1_000, stage.followBalancer, watching.signal)
    }
    let waiting = ['the list of pods']
    await waitUntil({ waitingFor: () => waiting.join('; '), timeoutMs: 60_000, everyMs: 500 }, () => {
      probe.check()
      const needed = Object.entries(stage.paths()).filter(([, { name }]) => !mayBeDown.includes(name))
      if (needed.length > 0) waiting = unsettled(Object.fromEntries(needed), probe.recorded)
      return waiting.length === 0 ? true : undefined
    })
    replaced = every(allowed.newPodEveryMs ?? newPodEveryMs(lab), stage.replaceOne, replacing.signal)
    ;[startedMs, cpuBeforeMs] = [Date.now(), probe.cpuMs()]
    await work()
    tookMs = Date.now() - startedMs
    replacing.abort()
    await replaced
    // A pod that never works is a result, not an error.
    const untilMs = Date.now() + lastPodsMs
    do await pause(1_000)
    while (!stage.areNewcomersProven() && Date.now() < untilMs)
  } finally {
    replacing.abort()
    watching.abort()
    await Promise.allSettled([replaced, followed, moved])
    endMs = Date.now()
    await probe.stop()
  }
  await Promise.all([followed, moved])
  probe.check()
  const { attempts } = probe.recorded
  for (const [id, path] of Object.entries(stage.paths())) {
    const counted = attempts.get(id)?.filter((attempt) => !isExcused(path, attempt)) ?? []
    attempts.set(id, counted)
  }
  return {
    startedAt: new Date(startedMs).toISOString(),
    tookMs,
    probeCpuMs: probe.cpuMs() - cpuBeforeMs,
    ...pathFigures(stage.paths(), probe.recorded, startedMs, endMs),
    newcomers: stage.newcomers(),
    pods: stage.ledger.figures(),
    restartsOfAllAgents: stage.agents.restartsOfAll(),
  }
}

export async function every(ms: number, act: () => Promise<void>, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) await Promise.all([act(), pause(ms, undefined, { signal }).catch(() => {})])
}

if (import.meta.main) {
  const [name, dashes, program, ...args] = process.argv.slice(2)
  if (dashes !== '--' || program === undefined) throw new Error('usage: node bench/in-place/observe.ts LAB -- COMMAND…')
  const lab = find(name)
  const figures = await observe(lab, async () => {
    process.exitCode = await runFromOperator(lab, [program, ...args])
  })
  process.stdout.write(show(figures))
}
