/** The effects of node-program/ on a node: its keeper, its switch and its pods' endpoints. */
import { createHash } from 'node:crypto'
import { putFile, putLink, waitingPlugin } from './k3s.ts'
import { ensureRule, tableOf } from './netfilter.ts'
import { replaceRoute, replaceRoutes } from './routes.ts'
import { type ClusterState, type HandoverState, linkOf, type NodeState, type Sandbox } from './state.ts'

export const leases = '/var/lib/cni/networks/cbr0'
export const hostMark = '-o cilium_host -m comment --comment cni-migrate -j MARK --set-xmark 0xc00/0xf00'

export const runningSandboxes = (node: NodeState): Sandbox[] =>
  node.sandboxes.filter(({ ready, network }) => ready && network !== 'host')

export const lxcOf = ({ id }: Sandbox): string =>
  `lxc${createHash('sha256').update(`${id}:eth0`).digest('hex').slice(0, 12)}`

export function makeBridge(node: NodeState): void {
  if (node.links.some(({ name }) => name === 'cni0')) return
  const range = `10.42.${node.index}`
  putLink(node, { name: 'cni0', kind: 'bridge', up: true, mtu: 1450, addresses: [`${range}.1/24`] })
  replaceRoute(node, `${range}.0/24 dev cni0 proto kernel scope link src ${range}.1`)
}

export const markHost = (node: NodeState): void => ensureRule(tableOf(node, 'mangle'), 'POSTROUTING', hostMark, 'last')

function rename(node: NodeState, sandbox: Sandbox, lxc: string | null): void {
  const link = node.links.find(({ name }) => name === linkOf(sandbox))
  if (lxc === null) delete sandbox.lxc
  else sandbox.lxc = lxc
  if (link) link.name = linkOf(sandbox)
}

/** The pod gets its endpoint, and flannel goes on carrying it. @returns null, or why not */
export function adopt(state: ClusterState, node: NodeState, sandbox: Sandbox): string | null {
  if (!state.cilium.agents[node.name]?.ready) return "Cilium's agent does not answer"
  if (sandbox.lxc !== undefined) return null
  if (runningSandboxes(node).some(({ lxc, ip }) => lxc !== undefined && ip === sandbox.ip))
    return 'the agent refuses the endpoint'
  rename(node, sandbox, lxcOf(sandbox))
  state.cilium.endpoints[sandbox.pod] = sandbox.ip ?? ''
  return null
}

export function release(state: ClusterState, node: NodeState, sandbox: Sandbox): void {
  sandbox.network = 'flannel'
  rename(node, sandbox, null)
  if (state.cilium.agents[node.name]?.ready) delete state.cilium.endpoints[sandbox.pod]
}

/** flannel's IPAM learns of the pods that started and ended without it. */
export function syncLeases(node: NodeState): void {
  for (const [path, { text }] of Object.entries(node.files)) {
    if (!path.startsWith(`${leases}/10.`)) continue
    delete node.files[path]
    delete node.files[`/var/lib/cni/flannel/${text.split('\r')[0]}`]
  }
  for (const { id, ip } of runningSandboxes(node)) {
    putFile(node, `${leases}/${ip}`, `${id}\r\neth0`)
    putFile(node, `/var/lib/cni/flannel/${id}`, '{}')
  }
}

export function backToTrial(node: NodeState, handover: HandoverState): void {
  makeBridge(node)
  syncLeases(node)
  delete node.files[waitingPlugin]
  handover.committed = false
  handover.uncommitted = true
}

/** The pods are on flannel's bridge, but for those that Cilium carries in a strict trial. */
function keepBridge(node: NodeState, { network, isStrict }: HandoverState): void {
  const adopted = runningSandboxes(node).flatMap(({ lxc }) => node.links.find(({ name }) => name === lxc) ?? [])
  if (network === 'flannel' && adopted.length > 0) makeBridge(node)
  for (const link of adopted) {
    if (network === 'flannel') link.master = 'cni0'
    else if (isStrict) delete link.master
  }
}

/** Makes the switches whose moment has come. A pod without an endpoint stays on the bridge. */
export function switchNow({ nowMs }: ClusterState, node: NodeState, handover: HandoverState): void {
  for (const { network } of handover.switches.filter(({ atMs }) => atMs <= nowMs)) {
    for (const sandbox of runningSandboxes(node)) if (sandbox.lxc !== undefined) sandbox.network = network
    replaceRoutes(node, handover.routes[network])
    handover.network = network
    keepBridge(node, handover)
  }
  handover.switches = handover.switches.filter(({ atMs }) => atMs > nowMs)
}

/** A keeper sleeps through the last part of a proposal, so that all nodes end it at one moment. */
const lastPartMs = 1_500

/** Keeps the node on its proposed or decided network. @returns when it will switch; null: no switch is ahead */
export function converge(state: ClusterState, node: NodeState, handover: HandoverState): number | null {
  // Whoever waits for the moment of a switch holds the lock.
  if (handover.switches.length > 0) return null
  const { committed, proposal, decision } = handover
  const leftMs = committed || proposal === null ? 0 : Math.max(0, proposal.untilMs - state.nowMs)
  const network = committed ? 'cilium' : proposal !== null && leftMs > lastPartMs ? proposal.network : decision
  if (network === handover.network) {
    replaceRoutes(node, handover.routes[network])
    if (network === 'cilium') keepBridge(node, handover)
    return null
  }
  const atMs = state.nowMs + (leftMs > lastPartMs ? 0 : leftMs)
  handover.switches.push({ network, atMs })
  switchNow(state, node, handover)
  return atMs > state.nowMs ? atMs : null
}
