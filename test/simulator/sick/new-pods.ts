/** By the simulator's own view, not by what `migrate` reports. */
import { runningSandboxes } from '../cluster/handover.ts'
import { pod } from '../cluster/make.ts'
import { makeSandbox, sandboxOf } from '../cluster/pods.ts'
import { type End, isConnected, isServed } from '../cluster/reach.ts'
import {
  type ClusterState,
  isReached,
  kubeletLives,
  type Network,
  type NodeState,
  podKey,
  reachesApi,
} from '../cluster/state.ts'
import { copyOf } from '../copy.ts'
import { sight } from '../sighting.ts'

/** @returns the new pod, or why there is none */
function startPod(state: ClusterState, node: NodeState): End | string {
  if (!isReached(node)) return 'it is down'
  if (!kubeletLives(node)) return 'K3s does not run'
  if (!reachesApi(node)) return 'its etcd member is cut off'
  const taint = node.taints?.find(({ effect }) => effect !== 'PreferNoSchedule')
  if (taint || node.unschedulable) return `it has the taint ${taint?.key ?? 'of a cordon'}`
  const fresh = pod('shop', `new-${node.name}`, node.name, {})
  if (!makeSandbox(state, node, fresh)) return 'a new pod gets no sandbox'
  const sandbox = sandboxOf(node, fresh)
  if (runningSandboxes(node).some((one) => one !== sandbox && one.ip === sandbox.ip))
    return 'a new pod gets the address of another'
  return { node, pod: fresh, sandbox }
}

/**
 * Starts a pod on each of these nodes, in a copy of the cluster. Each must have Services, and reach the new pods of the others.
 * @param prepare changes each node of the copy first
 * @returns by node, why it fails. Empty: all are well
 */
export function newPodFaults(
  cluster: ClusterState,
  names: readonly string[],
  prepare?: (node: NodeState) => void,
): Record<string, string> {
  const state = copyOf(cluster)
  for (const name of names) prepare?.(state.nodes[name])
  const started = names.map((name) => startPod(state, state.nodes[name]))
  const ends = started.filter((one) => typeof one !== 'string')
  const faultOf = (end: End): string | null => {
    const apart = ends.filter((other) => !isConnected(end, other)).map(({ node }) => node.name)
    if (apart.length > 0) return `a new pod on ${end.sandbox.network} does not reach those on ${apart.join(', ')}`
    return isServed(end) ? null : 'a new pod has no Services'
  }
  const faults = started.map((one, at) => [names[at], typeof one === 'string' ? one : faultOf(one)])
  return Object.fromEntries(faults.filter(([, fault]) => fault !== null))
}

/** The pods of these nodes must be ready, reach each other, and have their policies enforced. */
export function runningPodFaults(state: ClusterState, nodes: readonly NodeState[]): string[] {
  const { open } = sight(state)
  const ends = nodes.flatMap((node) =>
    state.pods
      .filter((one) => one.node === node.name && !one.hostNetwork && !one.deleted)
      .map((one) => ({ node, pod: one, sandbox: sandboxOf(node, one) })),
  )
  const running = ends.filter((end) => end.sandbox && end.pod.ready)
  return ends.flatMap((end) => {
    const key = podKey(end.pod)
    if (!running.includes(end)) return `${key} does not run`
    if (!isConnected(running[0], end)) return `${key} is cut off from ${podKey(running[0].pod)}`
    return open.includes(key) ? `no policy protects ${key}` : []
  })
}

/** What carries the pods that run on the node. */
export const carriersOf = (node: NodeState): Network[] => [
  ...new Set(runningSandboxes(node).map(({ network }) => network as Network)),
]
