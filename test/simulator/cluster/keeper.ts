/** cni-migrate-handover.service: node-program/internal/handover. Its seconds don't depend on the world's pace. */
import { admittedLabel, hasLabels } from '../../../src/cluster/cilium/labels.ts'
import type { Network } from '../../../src/moves/in-place/facts.ts'
import { joinerKey } from '../../../src/moves/in-place/joiner-taint.ts'
import { backToTrial, converge, makeBridge, markHost } from './handover.ts'
import { putLink } from './k3s.ts'
import { syncPolicies } from './kube-router.ts'
import { chainOf, tableOf } from './netfilter.ts'
import { mapHostPortsAgain } from './pods.ts'
import { apiServers, schedule } from './schedule.ts'
import { type ClusterState, type HandoverState, kubeletLives, type NodeState, reachesApi } from './state.ts'

const everyMs = 1_000
const name = 'kube-system/cni-migrate-handover'

/** Reads the ConfigMap as the kubelet, through the node's own K3s. null: it can't. */
function readDecision(state: ClusterState, node: NodeState): { network: Network; uncommit?: string } | null {
  const mayRead = state.objects[`Role ${name}`] !== undefined && state.objects[`RoleBinding ${name}`] !== undefined
  if (!mayRead || !kubeletLives(node) || !reachesApi(node) || apiServers(state).length === 0) return null
  const data = Object(state.objects[`ConfigMap ${name}`]?.data)
  return data.network === 'flannel' || data.network === 'cilium' ? data : null
}

export function askCluster(state: ClusterState, node: NodeState, handover: HandoverState): Network | null {
  const { network = null } = readDecision(state, node) ?? {}
  if (network !== null) handover.decision = handover.stays ? 'flannel' : network
  return network
}

/** `Uncommit` in handover/commit.go */
export function takeCommitBack(state: ClusterState, node: NodeState, handover: HandoverState): void {
  const lacksPortmap = Object.keys(node.files).some((path) => path.startsWith('/var/lib/cni/results/cilium-'))
  if (lacksPortmap || !chainOf(tableOf(node, 'nat'), 'CNI-HOSTPORT-DNAT')) mapHostPortsAgain(state, node, 'cbr0')
  backToTrial(node, handover)
}

/** handover/way_back.go */
function followRollback(state: ClusterState, node: NodeState, handover: HandoverState): void {
  const { network, uncommit } = readDecision(state, node) ?? {}
  if (network !== 'flannel' || uncommit !== 'true') return
  syncPolicies(state, node)
  const hasKubeRouter = chainOf(tableOf(node, 'filter'), 'FORWARD')?.rules.some((rule) =>
    rule.includes('KUBE-ROUTER-FORWARD'),
  )
  const hasFlannel = node.runs?.flannel && node.links.some((link) => link.name === 'flannel.1')
  if (hasFlannel && hasKubeRouter) takeCommitBack(state, node, handover)
}

export const wakeForSwitch = (state: ClusterState, node: NodeState, atMs: number): void =>
  schedule(state, { kind: 'due', key: `switch:${node.name}`, atMs })

/** node-program/internal/decision/joiners.go. Only migrate removes the taint here, so that tests see whether it does. */
function taintJoiners(state: ClusterState, server: NodeState): void {
  if (!kubeletLives(server) || !reachesApi(server) || apiServers(state).length === 0) return
  if (Object(state.objects[`ConfigMap ${name}`]?.data).network !== 'cilium') return
  for (const node of Object.values(state.nodes)) {
    if (node.joinedMs === undefined || hasLabels(node.labels, admittedLabel) || joinerKey in node.labels) continue
    node.labels = { ...node.labels, [joinerKey]: 'true' }
    node.taints = [...(node.taints ?? []), { key: joinerKey, effect: 'NoSchedule' }]
  }
}

/** One round of the keeper. */
export function keep(state: ClusterState, node: NodeState): void {
  const { handover } = node
  if (!handover || !node.powered) return
  if (handover.committed) followRollback(state, node, handover)
  if (!handover.committed) askCluster(state, node, handover)
  if (node.role === 'server') taintJoiners(state, node)
  const atMs = converge(state, node, handover)
  if (atMs !== null) wakeForSwitch(state, node, atMs)
  if (handover.network === 'cilium') markHost(node)
  const key = `keeper:${node.name}`
  if (state.pending[key]) return
  state.pending[key] = true
  schedule(state, { kind: 'due', key, atMs: state.nowMs + everyMs })
}

/** At a boot this comes before K3s. */
export function startKeeper(state: ClusterState, node: NodeState): void {
  const { handover } = node
  if (!handover) return
  if (!node.links.some((link) => link.name === 'cilium_host')) {
    putLink(node, { name: 'cilium_net', kind: 'veth', up: true, mtu: 1500, addresses: [] })
    putLink(node, { name: 'cilium_host', kind: 'veth', up: true, mtu: 1500, addresses: [`${handover.router}/32`] })
  }
  markHost(node)
  if (!handover.committed) makeBridge(node)
  keep(state, node)
}
