import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import type { KubePod } from '../../access/kube/facts.ts'
import { podFacts, pod as podSchema } from '../../access/kube/objects.ts'
import { changes } from '../../access/kube/watch.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { policyVerdict } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type ChosenPair, enforcerOf } from '../../traffic/probes/candidates.ts'
import { askProbe } from '../../traffic/probes/requests.ts'
import { isExcluded, isExcludedStop } from '../../traffic/probes/spared.ts'
import type { FreshPod } from './evidence.ts'
import { messageOf, pause, type WatchTime } from './watch-time.ts'

/** From being assigned to a node until its network is ready. Images are pulled later. */
const networkWithinMs = 20_000
const tryForMs = 10_000
const slackMs = 15_000
/** On each node at a time: an SSH connection has room for ten commands. */
const mostAtOnce = 2
const mostPods = 30

type Target = Pick<FreshPod, 'to' | 'port'> & { address: string }

/**
 * Where a new pod connects to: a pod that policies let it reach, where a policy selects one of the two ends. So a refusal can
 * only be kube-router's delay. null: no policy matters to this pod.
 */
export function targetOf(from: KubePod, matrix: readonly ChosenPair[], facts: Facts): Target | null {
  if (isExcludedStop(facts, { namespace: from.namespace })) return null
  const pods = new Map(facts.kube.pods.map((pod) => [namespacedName(pod), pod]))
  const enforcer = enforcerOf(facts)
  for (const { to, port } of matrix.filter(({ ipv6 }) => !ipv6)) {
    const pod = pods.get(to)
    if (!pod?.ip || pod.hostNetwork || isExcluded(facts, { to, port })) continue
    const flow = { from: { kind: 'pod', pod: from }, to: { kind: 'pod', pod }, port, protocol: 'TCP' } as const
    const { allowed, fromSelected, toSelected } = policyVerdict(facts.kube, flow, enforcer)
    if (allowed === true && (fromSelected || toSelected)) return { to, port, address: pod.ip }
  }
  return null
}

/** A pod that has a node, and no network yet. */
function justScheduled(object: KubeObject): (KubePod & { node: string }) | null {
  const parsed = podSchema.safeParse(object)
  if (!parsed.success) return null
  const pod = podFacts(parsed.data)
  return pod.node === null || pod.ip !== null || pod.hostNetwork || pod.phase !== 'Pending'
    ? null
    : { ...pod, node: pod.node }
}

/**
 * Connects from pods that are created while the cluster is watched, from their first moment on. It creates no pod itself.
 * @returns `problem`: why it could not watch, or that no such pod was created
 */
export async function watchFreshPods(
  nodes: Nodes,
  kube: KubeApi,
  matrix: readonly ChosenPair[],
  facts: Facts,
  { clock, durationMs, signal }: WatchTime,
): Promise<{ freshPods: FreshPod[]; problem: string | null }> {
  const ending = new AbortController()
  const stopped = signal ? AbortSignal.any([signal, ending.signal]) : ending.signal
  const known = new Set<string>()
  const running = new Map<string, number>()
  const trying: Promise<FreshPod | null>[] = []
  const problems = new Set<string>()

  async function connect(pod: KubePod & { node: string }, { address, ...target }: Target): Promise<FreshPod | null> {
    running.set(pod.node, (running.get(pod.node) ?? 0) + 1)
    const request = { uid: pod.uid, address, port: target.port, networkWithinMs, forMs: tryForMs }
    const how = { mode: 'read', timeoutMs: networkWithinMs + tryForMs + slackMs } as const
    const offsetMs = facts.nodes[pod.node]?.host.clockOffsetMs ?? 0
    try {
      const attempts = (await askProbe(nodes.get(pod.node), 'try-fresh-pod', request, how)).attempts
        .filter(({ outcome }) => outcome !== 'no-netns')
        .map(({ atMs, durationMs, outcome }): FreshPod['attempts'][number] => [atMs - offsetMs, durationMs, outcome])
      return attempts.length === 0
        ? null
        : { pod: namespacedName(pod), node: pod.node, owner: pod.owner, ...target, attempts }
    } catch (error) {
      problems.add(messageOf(error))
      return null
    } finally {
      running.set(pod.node, (running.get(pod.node) ?? 1) - 1)
    }
  }

  async function watch(): Promise<void> {
    const options = { signal: stopped, sleep: clock.sleep.bind(clock) }
    for await (const { verb, object } of changes(kube, { apiVersion: 'v1', kind: 'Pod' }, options)) {
      const pod = verb === 'deleted' ? null : justScheduled(object)
      if (!pod || known.has(pod.uid) || !nodes.names.includes(pod.node)) continue
      if (trying.length >= mostPods || (running.get(pod.node) ?? 0) >= mostAtOnce) continue
      known.add(pod.uid)
      const target = targetOf(pod, matrix, facts)
      if (target) trying.push(connect(pod, target))
    }
  }

  const watching = watch().catch((error: unknown) => void problems.add(messageOf(error)))
  // It is awaited at the end. Until then, a failure must not go unhandled.
  watching.catch(() => {})
  await pause(clock, durationMs, signal)
  ending.abort()
  await watching
  const freshPods = (await Promise.all(trying)).filter((one) => one !== null)
  if (freshPods.length === 0 && problems.size === 0)
    problems.add(
      'no pod whose connections depend on a policy started during the measurement. Watch for longer, or restart a Deployment meanwhile',
    )
  return { freshPods, problem: problems.size === 0 ? null : [...problems].join('; ') }
}
