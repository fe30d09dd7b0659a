import type { KubePod } from '../../access/kube/facts.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { evaluatorOf, rulesOf } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { RecordedFlow } from '../../traffic/flows/facts.ts'
import { enforcerOf } from '../../traffic/probes/candidates.ts'
import { askProbe } from '../../traffic/probes/requests.ts'
import { isExcluded, isExcludedStop } from '../../traffic/probes/spared.ts'
import type { FreshPod } from './evidence.ts'
import { hasEnded, type PodWatch, workloadName } from './observed/pod-lives.ts'
import { messageOf, pause, type WatchTime } from './watch-time.ts'

/** From being assigned to a node until its network is ready. Images are pulled later. */
const networkWithinMs = 20_000
const tryForMs = 10_000
const slackMs = 15_000
/** On each node at a time: an SSH connection has room for ten commands. */
const mostAtOnce = 2
const mostPods = 30
const mostTargets = 3

interface Target {
  pod: KubePod
  port: number
}

/**
 * Where a new pod connects to: pods that the policies let it reach, where a policy selects one of the two ends. First come those
 * that its workload was seen to call, and then those whose own policy admits it. Empty: no policy matters to this pod.
 */
export function targetsOf(from: KubePod, facts: Facts, flows: readonly RecordedFlow[]): Target[] {
  if (isExcludedStop(facts, { namespace: from.namespace })) return []
  const judge = evaluatorOf(facts.kube, enforcerOf(facts))
  const own = flows.filter((one) => one.client.name === flowNameOf(from) && one.protocol === 'tcp' && one.answered)
  const servers = facts.kube.pods.filter(({ ip, ready, hostNetwork }) => ip !== null && ready && !hostNetwork)
  const ranked = servers.flatMap((pod) => {
    const called = own.flatMap(({ server, port }) => (server.name === flowNameOf(pod) && port) || [])
    // A pod need not declare a port to listen on it.
    const opened = judge
      .selecting(pod, 'Ingress')
      .flatMap((policy) => rulesOf(policy, 'Ingress').flatMap(({ ports }) => ports))
      .flatMap(({ port, protocol }) => (protocol === 'TCP' && typeof port === 'number' ? port : []))
    return [...called, ...(pod.ports.length > 0 ? pod.ports : opened)].flatMap((port) => {
      const flow = { from: { kind: 'pod', pod: from }, to: { kind: 'pod', pod }, port, protocol: 'TCP' } as const
      const { allowed, fromSelected, toSelected } = judge.verdict(flow)
      if (allowed !== true || !(fromSelected || toSelected) || workloadName(pod) === workloadName(from)) return []
      return { pod, port, rank: called.includes(port) ? 0 : toSelected ? 1 : 2 }
    })
  })
  const byWorkload = Map.groupBy(
    ranked.toSorted((a, b) => a.rank - b.rank),
    ({ pod }) => workloadName(pod),
  )
  return [...byWorkload.values()]
    .flatMap((alike) => alike.find(({ pod, port }) => !isExcluded(facts, { to: namespacedName(pod), port })) ?? [])
    .slice(0, mostTargets)
}

const isJustScheduled = ({ ip, hostNetwork, phase }: KubePod) => ip === null && !hostNetwork && phase === 'Pending'

/**
 * Connects from pods that are created while the cluster is watched, from their first moment on. It creates no pod itself.
 * @returns `problem`: why it could not connect, or that no such pod was created
 */
export async function watchFreshPods(
  nodes: Nodes,
  pods: PodWatch,
  facts: Facts,
  flows: readonly RecordedFlow[],
  { clock, durationMs, signal }: WatchTime,
): Promise<{ freshPods: FreshPod[]; problem: string | null }> {
  const known = new Set<string>()
  const running = new Map<string, number>()
  const trying: Promise<FreshPod[]>[] = []
  const problems = new Set<string>()
  let isOver = false

  async function connect(pod: KubePod, node: string, wanted: readonly Target[]): Promise<FreshPod[]> {
    running.set(node, (running.get(node) ?? 0) + 1)
    const targets = wanted.map((to) => ({
      id: to.pod.uid,
      netns: '',
      address: to.pod.ip ?? '',
      port: to.port,
      kind: 'tcp',
    }))
    const request = { uid: pod.uid, targets, networkWithinMs, forMs: tryForMs }
    const how = { mode: 'read', timeoutMs: networkWithinMs + tryForMs + slackMs } as const
    const offsetMs = facts.nodes[node]?.host.clockOffsetMs ?? 0
    try {
      const answer = await askProbe(nodes.get(node), 'try-fresh-pod', request, how)
      return wanted.flatMap(({ pod: to, port }) => {
        const server = pods.lives().find((life) => life.pod.uid === to.uid)
        const attempts = answer.attempts
          .filter(({ id, outcome }) => id === to.uid && outcome !== 'no-netns')
          .map(({ atMs, durationMs, outcome }): FreshPod['attempts'][number] => [atMs - offsetMs, durationMs, outcome])
          .filter(([atMs]) => !(server && hasEnded(server, atMs)))
        const named = { pod: namespacedName(pod), workload: workloadName(pod), node, owner: pod.owner }
        return attempts.length === 0 ? [] : { ...named, to: namespacedName(to), port, attempts }
      })
    } catch (error) {
      problems.add(messageOf(error))
      return []
    } finally {
      running.set(node, (running.get(node) ?? 1) - 1)
    }
  }

  pods.follow(({ pod, endedMs }) => {
    const { node, uid } = pod
    if (isOver || endedMs !== null || !isJustScheduled(pod) || known.has(uid)) return
    if (node === null || !nodes.names.includes(node)) return
    if (trying.length >= mostPods || (running.get(node) ?? 0) >= mostAtOnce) return
    known.add(uid)
    const living = pods.lives().flatMap((life) => (life.endedMs === null ? life.pod : []))
    const targets = targetsOf(pod, { ...facts, kube: { ...facts.kube, pods: living } }, flows)
    if (targets.length === 0) return
    const tried = connect(pod, node, targets)
    // It is awaited at the end. Until then, a failure must not go unhandled.
    tried.catch(() => {})
    trying.push(tried)
  })
  await pause(clock, durationMs, signal)
  isOver = true
  const freshPods = (await Promise.all(trying)).flat()
  if (freshPods.length === 0 && problems.size === 0)
    problems.add(
      'no pod whose connections depend on a policy started during the measurement. Watch for longer, or restart a Deployment meanwhile',
    )
  return { freshPods, problem: problems.size === 0 ? null : [...problems].join('; ') }
}
