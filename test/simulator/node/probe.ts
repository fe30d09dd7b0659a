import { probeRequests } from '../../../src/cluster/probes/requests.ts'
import { attempt, overLine } from '../cluster/reach.ts'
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
    const results = targets.map(({ id, netns, address, port }) => ({
      id,
      result: attempt(state, node, netns, address, port) === 'ok' ? 'passed' : 'unknown',
    }))
    return answered({ results }, 300)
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
  // The simulated kernels have no nftables, and their agents drop in silence.
  'expect-datagrams': () => answered({ expecting: [] }, 50),
  'count-datagrams': () => answered({ counted: [] }, 50),
  'watch-drops': () => answered({}, 50),
  'read-drops': () => answered({ said: '' }, 50),
})

export const probeScripts: Readonly<Record<string, Handler>> = {
  ...requested,
  'stop-probe': stopProbe,
  'forget-probe': forgetProbe,
}
