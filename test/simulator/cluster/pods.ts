import { adopt, leases, lxcOf, makeBridge, runningSandboxes, syncLeases } from './handover.ts'
import { adoptingConflist, confDirOf, networkInForce, putFile, putLink, removeLink, waitingPlugin } from './k3s.ts'
import { chainOf, ensureRule, freshChain, tableOf } from './netfilter.ts'
import {
  type ClusterState,
  hexId,
  isOfK3sRange,
  linkOf,
  type NodeState,
  type PodState,
  podKey,
  type Sandbox,
} from './state.ts'

/** Names of the networks as their configurations say them: what plugins file their results under. */
const networkName = (node: NodeState): string => {
  if (networkInForce(node) === 'flannel') return 'cbr0'
  const text = node.files[`${confDirOf(node)}/05-cilium.conflist`]?.text ?? ''
  return /"name":\s*"(portmap|cbr0)"/.exec(text)?.[1] ?? 'cilium'
}

function mapHostPort(node: NodeState, pod: PodState, sandbox: Sandbox, network = networkName(node)): void {
  const port = pod.ports.find(({ hostPort }) => hostPort !== undefined)
  if (!port) return
  const nat = tableOf(node, 'nat')
  const own = `CNI-DN-${sandbox.id.slice(-21)}`
  for (const chain of ['CNI-HOSTPORT-DNAT', 'CNI-HOSTPORT-SETMARK', 'CNI-HOSTPORT-MASQ'])
    if (!chainOf(nat, chain)) freshChain(nat, chain)
  for (const chain of ['PREROUTING', 'OUTPUT'])
    ensureRule(nat, chain, '-m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT', 'last')
  ensureRule(
    nat,
    'POSTROUTING',
    '-m comment --comment "CNI portfwd requiring masquerade" -j CNI-HOSTPORT-MASQ',
    'first',
  )
  ensureRule(nat, 'CNI-HOSTPORT-MASQ', '-m mark --mark 0x2000/0x2000 -j MASQUERADE', 'last')
  ensureRule(
    nat,
    'CNI-HOSTPORT-SETMARK',
    '-m comment --comment "CNI portfwd masquerade mark" -j MARK --set-xmark 0x2000/0x2000',
    'last',
  )
  freshChain(nat, own).rules.push(`-p tcp -m tcp --dport ${port.hostPort} -j DNAT --to-destination ${sandbox.ip}:80`)
  ensureRule(nat, 'CNI-HOSTPORT-DNAT', hostPortRule(network, sandbox, own, port.hostPort ?? 0), 'last')
}

const hostPortRule = (network: string, sandbox: Sandbox, chain: string, port: number) =>
  `-p tcp -m comment --comment "dnat name: \\"${network}\\" id: \\"${sandbox.id}\\"" -m multiport --dports ${port} -j ${chain}`

/** The script portmap-again. */
export function mapHostPortsAgain(state: ClusterState, node: NodeState, network: string): void {
  const result = (name: string, { id }: Sandbox) => `/var/lib/cni/results/${name}-${id}-eth0`
  const running = node.sandboxes.filter((one) => one.ready && one.network !== 'host')
  for (const path of Object.keys(node.files)) if (path.startsWith('/var/lib/cni/results/')) delete node.files[path]
  for (const sandbox of running) {
    putFile(node, result(network, sandbox), '{}')
    const pod = state.pods.find((one) => podKey(one) === sandbox.pod)
    if (pod) mapHostPort(node, pod, sandbox, network)
  }
}

/** The next address of the node's part of K3s' range that its IPAM thinks is free. */
function freeAddress({ index }: NodeState, from: number, isTaken: (address: string) => boolean): string {
  for (let count = from; ; count++) {
    const address = `10.42.${index}.${2 + (count % 250)}`
    if (!isTaken(address)) return address
  }
}

/** In a move in place each IPAM takes the lowest address, so that one which misses a pod gives its address out again. */
function joinFlannel(node: NodeState, sandbox: Sandbox): void {
  const from = node.handover ? 0 : node.nextAddress.flannel++
  sandbox.ip = freeAddress(node, from, (address) => `${leases}/${address}` in node.files)
  makeBridge(node)
  putLink(node, { name: linkOf(sandbox), kind: 'veth', up: true, mtu: 1450, master: 'cni0', addresses: [] })
  putFile(node, `${leases}/${sandbox.ip}`, `${sandbox.id}\r\neth0`)
  putFile(node, `/var/lib/cni/flannel/${sandbox.id}`, '{}')
  for (const own of ['last_reserved_ip.0', 'lock']) putFile(node, `${leases}/${own}`, '')
}

function joinCilium(state: ClusterState, node: NodeState, sandbox: Sandbox): void {
  if (state.cilium.release?.settings.keepsRange) {
    const known = runningSandboxes(node).filter(({ lxc }) => lxc !== undefined)
    sandbox.ip = freeAddress(node, 0, (address) => known.some(({ ip }) => ip === address))
    sandbox.lxc = lxcOf(sandbox)
  } else sandbox.ip = `10.52.${node.index}.${10 + (node.nextAddress.cilium++ % 240)}`
  putLink(node, { name: linkOf(sandbox), kind: 'veth', up: true, mtu: 1500, addresses: [] })
  if (state.cilium.kinds.length > 0) state.cilium.endpoints[sandbox.pod] = sandbox.ip
}

/** The plugin of a move in place gives a new pod its endpoint. */
const isPluggedIn = (node: NodeState): boolean => networkInForce(node) === 'flannel' && adoptingConflist in node.files

/** A new sandbox on the network that is in force. False: there is none yet, its agent does not run, or containerd has no room. */
export function makeSandbox(state: ClusterState, node: NodeState, pod: PodState): boolean {
  const network = pod.hostNetwork ? 'host' : networkInForce(node)
  if (network === null || node.runFull || node.diskFull) return false
  const handover = network === 'flannel' && isPluggedIn(node) ? node.handover : undefined
  if ((handover?.network ?? network) === 'cilium' && !state.cilium.agents[node.name]?.ready) return false
  const names = (plugin: string) => node.files[`${confDirOf(node)}/05-cilium.conflist`]?.text.includes(plugin)
  if (network === 'cilium' && names('cni-migrate') && !node.files[waitingPlugin])
    throw new Error(`${node.name} lacks a plugin that Cilium's configuration names`)
  state.lastId += 1
  const sandbox: Sandbox = {
    id: hexId(state.lastId),
    pod: podKey(pod),
    ready: true,
    createdMs: state.nowMs,
    network,
    ip: null,
    stoppedMs: null,
    tornDown: false,
  }
  if (network === 'flannel') {
    if (!node.links.some((link) => link.name === 'flannel.1')) return false
    if (handover?.committed) syncLeases(node)
    joinFlannel(node, sandbox)
    if (handover && adopt(state, node, sandbox) === null) sandbox.network = handover.network ?? network
  }
  if (network === 'cilium') joinCilium(state, node, sandbox)
  if (network !== 'host') {
    putFile(node, `/var/lib/cni/results/${networkName(node)}-${sandbox.id}-eth0`, '{}')
    if (networkName(node) !== 'cilium') mapHostPort(node, pod, sandbox)
  }
  node.sandboxes.push(sandbox)
  node.kubeRouter.dirty = true
  return true
}

/** Stops a sandbox, as crictl and the kubelet do: its network goes with its namespace. */
export function stopSandbox(state: ClusterState, node: NodeState, sandbox: Sandbox): void {
  sandbox.ready = false
  sandbox.stoppedMs = state.nowMs
  for (const pod of state.pods) if (podKey(pod) === sandbox.pod) pod.ready = false
  removeLink(node, linkOf(sandbox))
  // Another network's plugin does not tell Cilium's agent.
  const isTold = networkInForce(node) === 'cilium' || isPluggedIn(node)
  if (isTold && state.cilium.endpoints[sandbox.pod] === sandbox.ip) delete state.cilium.endpoints[sandbox.pod]
  node.kubeRouter.dirty = true
  tearDown(node, sandbox)
}

/**
 * What the plugins keep of a sandbox that has ended is cleaned up by the configuration of the moment, which does not know
 * another network's.
 */
export function tearDown(node: NodeState, sandbox: Sandbox): void {
  sandbox.tornDown = true
  const inForce = networkInForce(node)
  if (inForce === null || sandbox.network === 'host') return
  const name = networkName(node)
  if (inForce !== sandbox.network && !(name === 'cbr0' && isOfK3sRange(sandbox.ip))) return
  if (inForce === 'flannel') {
    if (node.files[`${leases}/${sandbox.ip}`]?.text.startsWith(sandbox.id)) delete node.files[`${leases}/${sandbox.ip}`]
    delete node.files[`/var/lib/cni/flannel/${sandbox.id}`]
  }
  delete node.files[`/var/lib/cni/results/${name}-${sandbox.id}-eth0`]
  const nat = tableOf(node, 'nat')
  const entries = chainOf(nat, 'CNI-HOSTPORT-DNAT')
  const own = `CNI-DN-${sandbox.id.slice(-21)}`
  if (entries) entries.rules = entries.rules.filter((rule) => !rule.endsWith(`-j ${own}`))
  nat.chains = nat.chains.filter((chain) => chain.name !== own)
}

const deadKeptMs = 60_000

/** What the kubelet does about sandboxes that have ended: the plugins are told once, and a minute later they are forgotten. */
export function collectDead(state: ClusterState, node: NodeState): void {
  // Without a CNI configuration, containerd can't tell the plugins, and the kubelet tries again. On a real agent, flannel's lease went then.
  if (networkInForce(node) === null) return
  for (const sandbox of node.sandboxes) if (!sandbox.ready && !sandbox.tornDown) tearDown(node, sandbox)
  const isOver = ({ stoppedMs }: Sandbox) => stoppedMs !== null && state.nowMs - stoppedMs > deadKeptMs
  if (node.sandboxes.some(isOver)) node.sandboxes = node.sandboxes.filter((sandbox) => !isOver(sandbox))
}

export function sandboxOf(node: NodeState, pod: PodState): Sandbox | undefined {
  const key = podKey(pod)
  return node.sandboxes.findLast((one) => one.ready && one.pod === key)
}
