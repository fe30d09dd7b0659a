/** Pods and nodes that are deleted, and the pods that replace them. */
import { oneOf } from '../random.ts'
import { sandboxOf, stopSandbox } from './pods.ts'
import { due } from './schedule.ts'
import { type ClusterState, isHeard, type NodeState, type PodState, podKey } from './state.ts'

/** The others are those of DaemonSets, which are named after their node. */
const canMove = (pod: PodState): boolean => !pod.hostNetwork && !pod.name.endsWith(`-${pod.node}`)

/** A ReplicaSet does not wait for the end of a pod that was deleted. */
function replace(state: ClusterState, { deleted, ...pod }: PodState): void {
  if (deleted) return
  const name = `${pod.owner.split('/')[1]}-${++state.lastId}`
  state.unscheduled = [...(state.unscheduled ?? []), { ...pod, name, status: { ip: null, ready: false }, ready: false }]
}

export function deletePod(state: ClusterState, pod: PodState, isForced: boolean): void {
  if (!canMove(pod)) throw new Error(`the simulator does not know how to replace the pod ${podKey(pod)}`)
  replace(state, pod)
  pod.deleted = isForced ? 'forced' : (pod.deleted ?? 'gracefully')
}

export function endPod(state: ClusterState, pod: PodState): void {
  const node = state.nodes[pod.node]
  const sandbox = sandboxOf(node, pod)
  if (sandbox) stopSandbox(state, node, sandbox)
  state.pods = state.pods.filter((one) => one !== pod)
  for (const one of Object.values(state.nodes)) one.kubeRouter.dirty = true
}

/** By what the API says: a node that has just gone down still gets pods. */
const takesPods = (state: ClusterState, node: NodeState): boolean =>
  node.nodeReady &&
  isHeard(state, node) &&
  !(node.unschedulable || node.diskFull || node.runFull) &&
  (node.taints ?? []).every(({ effect }) => effect === 'PreferNoSchedule')

export function reconcileReplacements(state: ClusterState): void {
  if (state.unscheduled && state.control.led && Object.values(state.nodes).some((node) => takesPods(state, node)))
    due(state, 'scheduler', 200, 1_000)
}

export function scheduleReplacements(state: ClusterState): void {
  const [first, ...others] = Object.values(state.nodes).filter((node) => takesPods(state, node))
  if (!state.control.led || first === undefined) return
  for (const pod of state.unscheduled ?? []) state.pods.push({ ...pod, node: oneOf(state, [first, ...others]).name })
  delete state.unscheduled
}

/** `kubectl delete node`. K3s removes a server's etcd member with it (pkg/etcd/member_controller.go). */
export function deleteNode(state: ClusterState, name: string): void {
  const { cilium } = state
  for (const pod of state.pods.filter(({ node }) => node === name)) {
    if (canMove(pod)) replace(state, pod)
    delete cilium.endpoints[podKey(pod)]
  }
  state.pods = state.pods.filter(({ node }) => node !== name)
  for (const part of [state.nodes, cilium.agents, cilium.envoys ?? {}, cilium.enforcing, cilium.opened, cilium.ranges])
    delete part[name]
  for (const node of Object.values(state.nodes)) node.kubeRouter.dirty = true
}
