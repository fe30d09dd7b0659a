/** The commands of src/cluster/in-place/node/main.sh, and the facts `handover`. */
import { sha256 } from '../../../src/engine/json.ts'
import { adopt, hostMark, makeBridge, markHost, release, runningSandboxes, syncLeases } from '../cluster/handover.ts'
import { adoptingConflist, putFile, removeLink } from '../cluster/k3s.ts'
import { askCluster, startKeeper, wakeForSwitch } from '../cluster/keeper.ts'
import { chainOf, tableOf } from '../cluster/netfilter.ts'
import { replaceRoutes } from '../cluster/routes.ts'
import { type ClusterState, type HandoverState, isReached, type Network, type NodeState } from '../cluster/state.ts'
import { type Ended, failed, type Handler, noSpace, said } from './answer.ts'
import type { SectionsOf } from './facts.ts'
import { removeTree } from './files.ts'

const folder = '/var/lib/cni-migrate/handover'

type Command = (state: ClusterState, node: NodeState, args: readonly string[]) => Ended
/** Of a node that stands by. */
type Order = (state: ClusterState, node: NodeState, handover: HandoverState, args: readonly string[]) => Ended

const networkOf = (word: string | undefined): Network => (word === 'cilium' ? 'cilium' : 'flannel')
const has = ({ links }: NodeState, link: string): boolean => links.some(({ name, up }) => name === link && up)
const noDevice = failed('Cannot find device')

const putProgram: Handler = (_state, node, { input }) => {
  if (node.diskFull) return noSpace
  if (!input.endsWith('\nesac\n')) return failed('')
  putFile(node, `${folder}/program`, sha256(input), 0o600)
  return said('')
}

const restartKeeper = (state: ClusterState, node: NodeState): void => {
  startKeeper(state, node)
  putFile(node, `${folder}/running`, node.files[`${folder}/program`]?.text ?? '', 0o600)
}

const readKeeper: Handler = (_state, { handover, files }) =>
  said(`${handover ? (files[`${folder}/running`]?.text ?? '') : 'none'}\n`)

const standBy: Command = (state, node, [word, settings = '', flannel = '', cilium = '', peers = '', tried]) => {
  if (node.diskFull) return noSpace
  if (!node.files[`${folder}/program`]) return failed('Job for cni-migrate-handover.service failed')
  const network = networkOf(word)
  if (tried) putFile(node, `${folder}/tried`, tried, 0o600)
  node.handover = {
    network: null,
    proposal: null,
    switches: [],
    ...node.handover,
    router: settings.split(' ')[0] ?? '',
    peers: peers.split('\n').map((line) => line.split(' ')[0] ?? ''),
    routes: { flannel, cilium },
    decision: network,
    committed: network === 'cilium' || node.handover?.committed === true,
  }
  restartKeeper(state, node)
  return replaceRoutes(node, node.handover.routes[network]) ? said('', 200) : noDevice
}

const standDown: Command = (_state, node, [network, pluginFolder, routes = '']) => {
  delete node.files[adoptingConflist]
  delete node.files[`${pluginFolder}/cni-migrate`]
  if (network === 'flannel') {
    for (const link of ['cilium_host', 'cilium_net']) removeLink(node, link)
    if (node.handover && !replaceRoutes(node, routes)) return noDevice
  }
  node.routes = node.routes.filter((route) => !route.includes(' proto 197 '))
  const chain = chainOf(tableOf(node, 'mangle'), 'POSTROUTING')
  if (chain) chain.rules = chain.rules.filter((rule) => rule !== hostMark)
  removeTree(node, folder)
  delete node.handover
  return said('', 100)
}

const plugIn: Order = (_state, node, _handover, [pluginFolder, configuration = '']) => {
  if (node.diskFull) return noSpace
  putFile(node, `${pluginFolder}/cni-migrate`, 'the program', 0o700)
  putFile(node, adoptingConflist, `${configuration}\n`, 0o600)
  return said('')
}

const adoptAll: Order = (state, node) => {
  const refused = runningSandboxes(node).flatMap((sandbox) => {
    const why = adopt(state, node, sandbox)
    return why === null ? [] : [`${sandbox.pod}: ${why}\n`]
  })
  return refused.length === 0 ? said('', 500) : failed(refused.join(''))
}

const releaseAll: Command = (state, node) => {
  if (!node.handover) return said('')
  if (node.handover.network !== 'flannel') return failed('Cilium still carries the pods of this node')
  delete node.files[adoptingConflist]
  for (const sandbox of runningSandboxes(node)) release(state, node, sandbox)
  return said('', 500)
}

const uptimeOf = (state: ClusterState, node: NodeState, afterMs: number): number =>
  Math.round(state.nowMs + afterMs - node.bootedMs)

/** An order that waits for the switches before it. `lockedMs`: when its turn comes. Its `tookMs` counts from then. */
type Locked = (...call: [...Parameters<Order>, lockedMs: number]) => Ended

const locked =
  (carryOut: Locked): Order =>
  (state, node, handover, args) => {
    const lockedMs = handover.switches.at(-1)?.atMs ?? state.nowMs
    const ended = carryOut(state, node, handover, args, lockedMs)
    return { ...ended, tookMs: lockedMs - state.nowMs + ended.tookMs }
  }

const propose: Locked = (state, node, handover, [word, uptimeMs, forMs, earlyMs, lateMs], lockedMs) => {
  const network = networkOf(word)
  if (network === 'flannel' && handover.committed) return failed('this node is committed to Cilium')
  let wantedMs = node.bootedMs + Number(uptimeMs)
  const isTooEarly = wantedMs - lockedMs > Number(earlyMs)
  if (network === 'cilium') {
    if (lockedMs - wantedMs >= Number(lateMs)) return failed('the order to switch came too late')
    if (isTooEarly) return failed('the order to switch is for a moment too far ahead')
  } else {
    if (uptimeMs === '0' || isTooEarly) wantedMs = lockedMs
    const { proposal, decision } = handover
    if (proposal?.network === 'cilium' && decision === 'flannel' && proposal.untilMs > lockedMs)
      wantedMs = Math.min(wantedMs, proposal.untilMs)
    handover.decision = network
  }
  handover.proposal = { network, untilMs: wantedMs + Number(forMs) }
  const atMs = Math.max(wantedMs, lockedMs)
  handover.switches.push({ network, atMs })
  wakeForSwitch(state, node, atMs)
  return said('100\n', atMs - lockedMs + 100)
}

const renew: Locked = (_state, _node, handover, [word, forMs], lockedMs) => {
  const network = networkOf(word)
  if ((handover.switches.at(-1) ?? handover).network !== network) return failed('the node has switched back by itself')
  handover.proposal = { network, untilMs: lockedMs + Number(forMs) }
  return said('')
}

const commit: Order = (_state, node, handover) => {
  const plugins = ['cilium-cni', 'loopback', 'portmap'].map((name) => `/opt/cni/bin/${name}`)
  const missing = ['/etc/cni/net.d/05-cilium.conflist', ...plugins].find((path) => !node.files[path])
  if (missing !== undefined) return failed(`${missing} is missing: without flannel, no pod could start`)
  if (handover.network !== 'cilium') return failed('flannel carries the pods of this node')
  if (node.diskFull) return noSpace
  handover.committed = true
  return said('')
}

const uncommit: Command = (_state, node) => {
  if (!node.handover?.committed) return said('')
  if (!has(node, 'flannel.1')) return failed('flannel.1 does not exist yet')
  makeBridge(node)
  syncLeases(node)
  const ofPods = runningSandboxes(node).map(({ lxc }) => lxc)
  for (const link of node.links) if (ofPods.includes(link.name)) link.master = 'cni0'
  node.handover.committed = false
  return said('', 200)
}

const order =
  (carryOut: Order): Command =>
  (state, node, args) =>
    node.handover ? carryOut(state, node, node.handover, args) : failed(`${folder}: No such file or directory`)

const commands: Readonly<Record<string, Command>> = {
  'stand-by': standBy,
  'stand-down': standDown,
  'take-over': order((state, node) => {
    restartKeeper(state, node)
    return said('', 200)
  }),
  ask: order((state, node, handover) =>
    askCluster(state, node, handover) ? said(`${handover.decision}\n`) : failed('curl: no answer', 7),
  ),
  'plug-in': order(plugIn),
  adopt: order(adoptAll),
  release: releaseAll,
  'get-ready': order((state, node, handover, args) => {
    markHost(node)
    return adoptAll(state, node, handover, args)
  }),
  // The uptime is read last.
  clock: (state, node) => said(`${uptimeOf(state, node, 0)}\n`),
  measure: (state, node) => said(`350 ${uptimeOf(state, node, 50)} 50\n`, 50),
  propose: order(locked(propose)),
  renew: order(locked(renew)),
  commit: order(commit),
  uncommit,
}

/** The simulated Cilium fits, and takes no dry run. The script's own tests run it. */
const tryRelease: Handler = (state, node) => {
  if (node.diskFull) return noSpace
  if (!node.handover || !state.cilium.agents[node.name]?.ready) return failed("Cilium's agent does not run")
  putFile(node, `${folder}/tried`, 'table same\nfilters first', 0o600)
  return said('', 500)
}

export const handoverScripts: Readonly<Record<string, Handler>> = {
  'put-program': putProgram,
  'read-keeper': readKeeper,
  'try-release': tryRelease,
  handover: (state, node, { args: [name = '', ...args] }) => {
    const command = commands[name]
    if (!command) throw new Error(`the simulator does not know the command ${name} of the handover`)
    return command(state, node, args)
  },
}

function tunnelTo({ nodes }: ClusterState, node: NodeState, router: string): string {
  const peer = Object.values(nodes).find((one) => isReached(one) && one.handover?.router === router)
  if (peer === undefined) return 'unknown'
  return has(node, 'cilium_vxlan') && has(peer, 'cilium_vxlan') ? 'passed' : 'stuck'
}

export const handoverSections: SectionsOf = (state, node) => {
  const { handover, links, files } = node
  if (!handover) return [['handover.state', '']]
  const triesTunnels = handover.network === 'flannel' && links.some(({ name }) => name === 'cilium_vxlan')
  const lines = [
    'keeper active',
    `network ${handover.network ?? ''}`,
    `decision ${handover.decision}`,
    ...(handover.committed ? ['committed'] : []),
    ...(files[adoptingConflist] ? ['plugin'] : []),
    ...links.filter(({ master }) => master === 'cni0').map(({ name }) => `bridged ${name}`),
    ...(files[`${folder}/tried`]?.text.split('\n') ?? []).map((line) => `tried ${line}`),
    ...(triesTunnels ? ['priority 2'] : []),
    ...(triesTunnels ? handover.peers : []).map((peer) => `tunnel ${peer} ${tunnelTo(state, node, peer)}`),
  ]
  return [['handover.state', `${lines.join('\n')}\n`]]
}

/** Every adopted pod is as Cilium's own: that is the node's program's work, and its own tests run it. */
export const movedSections: SectionsOf = (_state, node) => {
  const moved = runningSandboxes(node).filter(({ lxc }) => lxc !== undefined)
  return [['moved.pods', moved.map(({ pod }) => `like ${pod}\n`).join('')]]
}
