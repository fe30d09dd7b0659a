import { probeRequests } from '../../../src/traffic/probes/requests.ts'
import { areApart, attempt, isCut, overLine } from '../cluster/reach.ts'
import { type ClusterState, isReached, type NodeState } from '../cluster/state.ts'
import { answered, carryingOut, type Handler, noSpace, noUnit, said } from './answer.ts'
import { mkdirs, removeEmpty, removeTree } from './files.ts'

const stopProbe: Handler = (_state, node, { args: [folder = '', unit = ''] }) => {
  node.units = node.units.filter((one) => one !== unit)
  return said(node.files[`${folder}/results`] ? 'there\n' : 'none\n', 30)
}

const forgetProbe: Handler = (_state, node, { args: [folder = ''] }) => {
  removeTree(node, folder)
  const run = folder.slice(0, folder.lastIndexOf('/'))
  removeEmpty(node, run)
  removeEmpty(node, run.slice(0, run.lastIndexOf('/')))
  return said('')
}

const othersOf = (state: ClusterState, node: NodeState) =>
  Object.values(state.nodes).filter((other) => other !== node && isReached(other))
/** Not in the node's state, which is compared before and after a plan. */
const udpPorts = new WeakMap<NodeState, number[]>()
const counters = new WeakMap<NodeState, Record<string, { mark: string; packets: number }[]>>()

const requested = carryingOut(probeRequests, {
  'follow-targets'(_state, node, { folder, unit, targets }) {
    if (node.diskFull) return noSpace
    if (node.runFull && !node.units.includes(unit)) return noUnit
    mkdirs(node, folder)
    node.files[`${folder}/order`] = { text: JSON.stringify(targets), mode: 0o600 }
    node.files[`${folder}/results`] ??= { text: '', mode: 0o600 }
    if (!node.units.includes(unit)) node.units.push(unit)
    return answered({}, 30)
  },
  'connect-probe'(state, node, { targets }) {
    const rest = { atMs: Math.round(state.nowMs + node.clockSkewMs), durationMs: 3, said: null, firstByteMs: null }
    const attempts = targets.map(({ id, netns, address, port }) => ({
      id,
      outcome: overLine(state, attempt(state, node, netns, address, port)),
      ...rest,
    }))
    return answered({ attempts }, 300)
  },
  // The simulated links carry packets of any size.
  'large-packets'(state, node, { targets }) {
    const isPinged = (address: string) =>
      othersOf(state, node).some(
        (other) =>
          other.links.some(({ addresses }) => addresses.includes(`${address}/32`)) && !areApart(state, node, other),
      )
    const results = targets.map(({ id, kind, netns, address, port }) => {
      const hasPassed = kind === 'ping' ? isPinged(address) : attempt(state, node, netns, address, port) === 'ok'
      return { id, result: hasPassed ? 'passed' : 'unknown' }
    })
    return answered({ results }, 300)
  },
  'try-new-pod'(state, node, { targets }) {
    if (!state.cilium.agents[node.name]?.ready || isCut(state, node.name, 'new pods'))
      return answered({ failure: 'plugin type="cilium-cni" failed (add)', attempts: [] }, 300)
    const rest = { atMs: Math.round(state.nowMs), durationMs: 3, said: null, firstByteMs: null }
    const attempts = [{ id: '', address: '' }, ...targets].map(({ id, address }) => ({
      id,
      outcome: isCut(state, `pods of ${node.name}`, address) ? 'timeout' : 'ok',
      ...rest,
    }))
    return answered({ failure: '', attempts }, 600)
  },
  // Every port between nodes that are switched on is open: the simulated network filters nothing.
  'listen-on-paths'(_state, node, { ports }) {
    udpPorts.set(
      node,
      ports.filter(({ protocol }) => protocol === 'udp').map(({ port }) => port),
    )
    return answered({ listening: ports }, 50)
  },
  'try-paths'(state, node, { paths }) {
    const isOn = (address: string) => othersOf(state, node).some((one) => one.address === address)
    const tried = paths.map(({ id, protocol, address }) => ({
      id,
      outcome: protocol === 'udp' ? 'sent' : isOn(address) ? 'open' : 'timeout',
    }))
    return answered({ tried }, 200)
  },
  'end-paths'(state, node) {
    const ports = udpPorts.get(node)
    const arrived = ports?.flatMap((port) => othersOf(state, node).map(({ name }) => ({ port, from: name }))) ?? []
    return answered({ hasLasted: ports !== undefined, arrived }, 50)
  },
  // The simulated pods have no nftables, and their agents drop in silence. A node counts what arrives at its tunnel's port.
  'expect-datagrams'(_state, node, { token, sinks }) {
    const own = sinks.filter(({ netns }) => netns === '-')
    counters.set(node, {
      ...counters.get(node),
      [token]: own.flatMap(({ marks }) => marks.map((mark) => ({ mark, packets: 0 }))),
    })
    return answered({ expecting: own.map(({ netns }) => netns) }, 50)
  },
  'send-datagrams'(state, node, { sources }) {
    for (const { target, datagrams } of sources) {
      const to = othersOf(state, node).find(({ address }) => address === target.address)
      const counted =
        to && !isCut(state, node.name, `tunnel of ${to.name}`) ? Object.values(counters.get(to) ?? {}).flat() : []
      for (const { mark } of datagrams)
        for (const one of counted) if (one.mark === mark && overLine(state, 'ok') === 'ok') one.packets++
    }
    return answered({ sent: sources.flatMap(({ datagrams }) => datagrams.map(({ mark }) => mark)) }, 50)
  },
  'count-datagrams': (_state, node, { token }) => answered({ counted: counters.get(node)?.[token] ?? [] }, 50),
  'watch-drops': () => answered({}, 50),
  'read-drops': () => answered({ said: '' }, 50),
})

export const probeScripts: Readonly<Record<string, Handler>> = {
  ...requested,
  'stop-probe': stopProbe,
  'forget-probe': forgetProbe,
}
