/** The requests of node-program/, the script that starts it, and the facts `handover`. */
import { programDigests } from '../../../src/access/program/builds.ts'
import { routeText } from '../../../src/moves/in-place/layout.ts'
import { type Answer, type Given, type RequestName, requests } from '../../../src/moves/in-place/requests.ts'
import { adopt, hostMark, markHost, release, runningSandboxes } from '../cluster/handover.ts'
import { adoptingConflist, putFile, removeLink, waitingPlugin } from '../cluster/k3s.ts'
import { askCluster, startKeeper, takeCommitBack, wakeForSwitch } from '../cluster/keeper.ts'
import { chainOf, tableOf } from '../cluster/netfilter.ts'
import { replaceRoutes } from '../cluster/routes.ts'
import { type ClusterState, type HandoverState, isReached, type NodeState } from '../cluster/state.ts'
import { type Ended, failed, type Handler, noSpace, said } from './answer.ts'
import type { SectionsOf } from './facts.ts'
import { removeTree } from './files.ts'

const folder = '/var/lib/cni-migrate/handover'

type Command<Name extends RequestName> = (state: ClusterState, node: NodeState, given: Given<Name>) => Ended
/** Of a node that stands by. */
type Request<Name extends RequestName> = (
  state: ClusterState,
  node: NodeState,
  handover: HandoverState,
  given: Given<Name>,
) => Ended

const answer = <Name extends RequestName>(value: Answer<Name>, tookMs?: number): Ended =>
  said(`${JSON.stringify(value)}\n`, tookMs)
const batch = (routes: Given<'stand-down'>['routes']): string => routes.map(routeText).join('\n')
const has = ({ links }: NodeState, link: string): boolean => links.some(({ name, up }) => name === link && up)
const noDevice = failed('Cannot find device')
const noRoomToHold = failed('write /run/cni-migrate-handover/holder: no space left on device')

const restartKeeper = (state: ClusterState, node: NodeState): void => {
  startKeeper(state, node)
  putFile(node, `${folder}/running`, programDigests.amd64, 0o600)
}

const readKeeper: Handler = (_state, { handover, files }) =>
  said(`${handover ? (files[`${folder}/running`]?.text ?? '') : 'none'}\n`)

const standBy: Command<'stand-by'> = (
  state,
  node,
  { network, settings, flannelRoutes, ciliumRoutes, trialRoutes, peers, tried },
) => {
  if (node.diskFull) return noSpace
  if (tried) putFile(node, `${folder}/tried`, tried, 0o600)
  node.handover = {
    network: null,
    proposal: null,
    switches: [],
    ...(node.handover ?? { isStrict: true }),
    router: settings.families[0]?.router ?? '',
    peers: peers.map(({ router }) => router),
    routes: {
      flannel: batch(flannelRoutes),
      cilium: batch(ciliumRoutes),
      ...(trialRoutes && { trial: batch(trialRoutes) }),
    },
    decision: network,
    committed: network === 'cilium' || node.handover?.committed === true,
  }
  if (network === 'cilium') putFile(node, waitingPlugin, 'the program', 0o700)
  restartKeeper(state, node)
  return replaceRoutes(node, node.handover.routes[network]) ? answer({}, 200) : noDevice
}

const standDown: Command<'stand-down'> = (_state, node, { network, pluginFolder, routes }) => {
  delete node.files[adoptingConflist]
  delete node.files[`${pluginFolder}/cni-migrate`]
  delete node.files[waitingPlugin]
  if (network === 'flannel') {
    for (const link of ['cilium_host', 'cilium_net']) removeLink(node, link)
    if (node.handover && routes.length > 0 && !replaceRoutes(node, batch(routes))) return noDevice
  }
  node.routes = node.routes.filter((route) => !route.includes(' proto 197 '))
  const chain = chainOf(tableOf(node, 'mangle'), 'POSTROUTING')
  if (chain) chain.rules = chain.rules.filter((rule) => rule !== hostMark)
  delete node.handover
  return answer({}, 100)
}

const plugIn: Request<'plug-in'> = (_state, node, _handover, { pluginFolder, configuration }) => {
  if (node.diskFull) return noSpace
  putFile(node, `${pluginFolder}/cni-migrate`, 'the program', 0o700)
  putFile(node, adoptingConflist, `${configuration}\n`, 0o600)
  return answer({})
}

const adoptAll: Request<'adopt'> = (state, node) => {
  const refused = runningSandboxes(node).flatMap((sandbox) => {
    const why = adopt(state, node, sandbox)
    return why === null ? [] : [`${sandbox.pod}: ${why}\n`]
  })
  return refused.length === 0 ? answer({}, 500) : failed(refused.join(''))
}

const releaseAll: Command<'release'> = (state, node) => {
  if (!node.handover) return answer({})
  if (node.handover.network !== 'flannel') return failed('the pods of this node are still on Cilium')
  delete node.files[adoptingConflist]
  for (const sandbox of runningSandboxes(node)) release(state, node, sandbox)
  return answer({}, 500)
}

const uptimeOf = (state: ClusterState, node: NodeState, afterMs: number): number =>
  Math.round(state.nowMs + afterMs - node.bootedMs)

/** A request that waits for the switches before it. `lockedMs`: when its turn comes. Its `tookMs` counts from then. */
type Locked<Name extends RequestName> = (...call: [...Parameters<Request<Name>>, lockedMs: number]) => Ended

const locked =
  <Name extends RequestName>(carryOut: Locked<Name>): Request<Name> =>
  (state, node, handover, args) => {
    const lockedMs = handover.switches.at(-1)?.atMs ?? state.nowMs
    const ended = carryOut(state, node, handover, args, lockedMs)
    return { ...ended, tookMs: lockedMs - state.nowMs + ended.tookMs }
  }

const propose: Locked<'propose'> = (state, node, handover, given, lockedMs) => {
  const { network, atMs: uptimeMs, forMs, earlyMs, lateMs } = given
  if (network === 'flannel' && handover.committed) return failed('this node is committed to Cilium')
  let wantedMs = node.bootedMs + uptimeMs
  const isTooEarly = wantedMs - lockedMs > earlyMs
  if (network === 'cilium') {
    if (lockedMs - wantedMs >= lateMs) return failed('the request to switch came too late')
    if (isTooEarly) return failed('the request to switch is for a moment too far ahead')
    if (handover.network === 'flannel') handover.isStrict = true
  } else {
    if (uptimeMs === 0 || isTooEarly) wantedMs = lockedMs
    const { proposal, decision } = handover
    if (proposal?.network === 'cilium' && decision === 'flannel' && proposal.untilMs > lockedMs)
      wantedMs = Math.min(wantedMs, proposal.untilMs)
    handover.decision = network
  }
  handover.proposal = { network, untilMs: wantedMs + forMs }
  const atMs = Math.max(wantedMs, lockedMs)
  handover.switches.push({ network, atMs })
  wakeForSwitch(state, node, atMs)
  return answer({ lateMs: 100 }, atMs - lockedMs + 100)
}

const renew: Locked<'renew'> = (_state, _node, handover, { network, forMs }, lockedMs) => {
  if ((handover.switches.at(-1) ?? handover).network !== network) return failed('the node has switched back by itself')
  handover.proposal = { network, untilMs: lockedMs + forMs }
  return answer({})
}

const commit: Request<'commit'> = (_state, node, handover) => {
  const plugins = ['cilium-cni', 'loopback', 'portmap'].map((name) => `/opt/cni/bin/${name}`)
  const missing = ['/etc/cni/net.d/05-cilium.conflist', ...plugins].find((path) => !node.files[path])
  if (missing !== undefined) return failed(`${missing} is missing: without flannel, no pod could start`)
  if (node.diskFull) return noSpace
  putFile(node, waitingPlugin, 'the program', 0o700)
  if (handover.network !== 'cilium') return failed('flannel carries the pods of this node')
  handover.committed = true
  delete handover.uncommitted
  return answer({})
}

const uncommit: Command<'uncommit'> = (state, node) => {
  if (node.handover?.committed && !has(node, 'flannel.1')) return failed('flannel.1 does not exist yet')
  delete node.files[waitingPlugin]
  if (!node.handover?.committed) return answer({})
  takeCommitBack(state, node, node.handover)
  return answer({}, 200)
}

/** The simulated Cilium fits, and takes no dry run. The program's own tests run it. */
const tryRelease: Command<'try-release'> = (state, node) => {
  if (node.diskFull) return noSpace
  if (!node.handover || !state.cilium.agents[node.name]?.ready) return failed('the agent does not answer')
  putFile(node, `${folder}/tried`, 'table same\nfilters first', 0o600)
  return answer({}, 500)
}

const request =
  <Name extends RequestName>(carryOut: Request<Name>): Command<Name> =>
  (state, node, args) =>
    node.handover ? carryOut(state, node, node.handover, args) : failed('this node has no keeper')

const commands: { [Name in Exclude<RequestName, 'look'>]: Command<Name> } = {
  'try-release': tryRelease,
  'try-way-back': request((_state, _node, { unprotected = [] }) => answer({ unprotected }, 200)),
  'stand-by': standBy,
  'stand-down': standDown,
  'take-over': request((state, node) => {
    if (node.diskFull) return noSpace
    restartKeeper(state, node)
    return answer({}, 200)
  }),
  ask: request((state, node, handover) => {
    if (handover.network === 'cilium') delete handover.stays
    const network = askCluster(state, node, handover)
    return network ? answer({ network }) : failed('connection refused')
  }),
  stay: request((_state, _node, handover) => {
    Object.assign(handover, { stays: true, decision: 'flannel' })
    return answer({})
  }),
  'plug-in': request(plugIn),
  adopt: request(adoptAll),
  release: releaseAll,
  'get-ready': request((state, node, handover, args) => {
    const { flannel, cilium, trial = cilium } = handover.routes
    handover.routes = { flannel, cilium: trial }
    markHost(node)
    return adoptAll(state, node, handover, args)
  }),
  // The uptime is read last.
  clock: (state, node) => answer({ uptimeMs: uptimeOf(state, node, 0) }),
  measure: (state, node) => answer({ aheadMs: 350, uptimeMs: uptimeOf(state, node, 50), tookMs: 50 }, 50),
  propose: request(locked(propose)),
  renew: request(locked(renew)),
  commit: request(commit),
  uncommit,
  // No simulated pod waits in its start. The program's own tests run that.
  hold: request((_state, node, _handover, { waitMs }) =>
    node.runFull ? noRoomToHold : answer({ waiting: [], longestWaitMs: 0 }, waitMs || undefined),
  ),
  identify: (state, node) => answer({ isBuilt: state.cilium.agents[node.name]?.ready === true, identities: [] }),
}

function carryOut(state: ClusterState, node: NodeState, name: string, input: string): Ended {
  if (!(name in commands)) throw new Error(`the simulator does not know the request ${name}`)
  if (!node.handover && name !== 'stand-by') return failed('', 96)
  // Only the whole of it is JSON.
  if (!input.endsWith('}') || input.split('{').length !== input.split('}').length)
    return failed("the request can't be read")
  const given = requests[name as RequestName].given.parse(JSON.parse(input))
  return commands[name as keyof typeof commands](state, node, given as never)
}

const movedPods = (node: NodeState) => runningSandboxes(node).flatMap(({ lxc, pod }) => (lxc === undefined ? [] : pod))

export const handoverScripts: Readonly<Record<string, Handler>> = {
  'read-keeper': readKeeper,
  // Every adopted pod is as Cilium's own: that is the program's work, and its own tests run it.
  'look-at-moved': (_state, node) => said(JSON.stringify({ like: movedPods(node), unlike: [] })),
  handover: (state, node, { args: [name = ''], input }) => {
    const ended = carryOut(state, node, name, input)
    if (!node.handover) removeTree(node, folder)
    return ended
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
  const tunnels = handover.peers.map((peer) => ({ peer, result: tunnelTo(state, node, peer) }))
  const lines = [
    'keeper active',
    `network ${handover.network ?? ''}`,
    `decision ${handover.decision}`,
    ...(handover.committed ? ['committed'] : []),
    ...(handover.uncommitted ? ['uncommitted'] : []),
    ...(files[adoptingConflist] ? ['plugin'] : []),
    ...links.filter(({ master }) => master === 'cni0').map(({ name }) => `bridged ${name}`),
    ...links.filter(({ name, master }) => /^lxc.{12}$/.test(name) && !master).map(({ name }) => `unbridged ${name}`),
    ...(handover.isStrict ? ['strict'] : []),
    ...(handover.lines ?? []),
    ...(files[`${folder}/tried`]?.text.split('\n') ?? []).map((line) => `tried ${line}`),
    ...(triesTunnels ? [`look ${JSON.stringify({ filterPriority: 2, tunnels })}`] : []),
  ]
  return [['handover.state', `${lines.join('\n')}\n`]]
}

export const movedSections: SectionsOf = (_state, node) => [
  ['moved.any', movedPods(node).length > 0 ? '' : { code: 1 }],
]
