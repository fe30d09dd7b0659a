/** Whose fault it is when Cilium passes a pod's connection on, and no server accepts it. Pure. */
import { ciliumPodRanges } from '../../cluster/cilium/kept-range.ts'
import { type Firewall, firewallOf } from '../../cluster/firewall/firewall.ts'
import { howToOpen } from '../../cluster/firewall/how-to-open.ts'
import { type OwnNodeRules, type OwnPort, ownNodeRules, refusalsAt } from '../../cluster/firewall/own-node.ts'
import { clusterDevice } from '../../cluster/host/cluster-device.ts'
import { mostListeners } from '../../cluster/host/network.ts'
import { commandsText } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { whyPodsOnly } from '../judge/egress-findings.ts'
import { egressPath } from '../judge/paths.ts'
import { isReached } from '../probes/egress.ts'
import type { Egress } from '../probes/facts.ts'
import type { SeenFlow, Traffic } from './facts.ts'
import { flowName } from './names.ts'

/** From node-program/internal/flows/unanswered.go. */
const [noAnswer, reset] = ['No answer', 'Reset']

export const isUnaccepted = ({ reason }: SeenFlow): boolean => reason === noAnswer || reason === reset

export interface Blame {
  /** `rule`: one of the server's node refuses it now. `way`: its server runs. `control`: a node reaches it. `unknown` only warns. */
  on: 'rule' | 'way' | 'control' | 'unknown'
  reason: string
  remedy: string
}

function mayListen({ network: { tcpListeners, udpPorts } }: NodeFacts, { protocol, port }: OwnPort): boolean {
  if (protocol === 'udp') return udpPorts.includes(port)
  const isWhole = tcpListeners !== undefined && tcpListeners.length < mostListeners
  return !isWhole || tcpListeners.some((one) => one.port === port)
}

interface Server {
  node: NodeFacts
  firewall: Firewall
}

const byName = (nodes: readonly NodeFacts[]): Map<string, Server> =>
  new Map(nodes.map((node) => [node.name, { node, firewall: firewallOf(node) }]))

/** @param source the address of the client's node: it masquerades its pods, with flannel as with Cilium's iptables rules */
function otherNodeRules(facts: Facts, { node, firewall }: Server, source: string): OwnNodeRules {
  const refusals = (port: OwnPort) => refusalsAt(facts, node, firewall, port.address ?? '')(port, { source })
  return { refusals, isOpenToday: (port) => refusals(port).length === 0 }
}

const ofControl = ({ address, control }: Egress): Blame =>
  isReached(control)
    ? { on: 'control', reason: `${address} answers the nodes, and not the pod`, remedy: whyPodsOnly }
    : { on: 'unknown', reason: `${address} does not answer the nodes either`, remedy: 'check whether it is down' }

/** @returns for a flow that `isUnaccepted`. null: its server was stopped */
export function causeFinder(
  { facts, inventory }: PlanningContext,
  kube: Facts['kube'],
  { servers = [], exits = [] }: Traffic,
): (flow: SeenFlow) => Blame | null {
  const [current, planned] = [byName(servers), byName(servers.flatMap(({ name }) => facts.nodes[name] ?? []))]
  const ready = new Set(kube.nodes.filter((node) => node.ready).map(({ name }) => name))
  const running = new Map(
    kube.pods
      .filter(({ phase, hostNetwork, terminating }) => phase === 'Running' && !hostNetwork && !terminating)
      .flatMap((pod) => [pod.ip, pod.ip6].flatMap((address) => (address ? [[address, pod] as const] : []))),
  )

  function ruleAgainst(flow: SeenFlow, { node, firewall }: Server, port: OwnPort): Blame | null {
    const ranges = ciliumPodRanges(facts, inventory.cilium.move)
    const client = kube.nodes.find(({ name }) => name === flow.node)
    const range = ranges.find((one) => one.includes(':') === (flow.ipv6 ?? false))
    const isOwn = flow.node === node.name
    const source = isOwn ? range : flow.ipv6 ? client?.internalIp6 : client?.internalIp
    if (!source) return null
    const rulesOf = (then: Server): OwnNodeRules =>
      isOwn
        ? ownNodeRules(facts, then.node, then.firewall, { range: source, ranges })
        : otherNodeRules(facts, then, source)
    const [judge, before] = [rulesOf({ node, firewall }), planned.get(node.name)]
    const [refusal] = judge.refusals(port)
    // `nodes` stands for all of them, and this one may never have let the client in.
    if (refusal === undefined || (before && !rulesOf(before).isOpenToday(port))) return null
    const device = isOwn ? undefined : clusterDevice(facts, node.name)?.name
    return {
      on: 'rule',
      reason: `${node.name} refuses the flow by the rule "${refusal.rule.text.slice(0, 200)}"`,
      remedy: `allow the flow, and save the rule with your other rules. ${commandsText(howToOpen(node, [source], [port], judge.refusals, device))}`,
    }
  }

  /** @param node the server's */
  function ofSilence({ reason, protocol, node: from }: SeenFlow, node: string): Blame | null {
    // The server's kernel has answered: nothing listens there.
    if (reason === reset) return null
    if (!ready.has(node)) return { on: 'unknown', reason: `${node} is not ready`, remedy: `bring ${node} back` }
    const remedy = `check the server, and the firewall of ${[...new Set([from, node])].join(' and ')}`
    return protocol === 'udp'
      ? { on: 'unknown', reason: 'a UDP flow may need no answer', remedy }
      : { on: 'way', reason: `no answer comes from ${node}, although the flow's server runs there`, remedy }
  }

  return (flow) => {
    const { server, serverNode, address = '', protocol, port, reason, node: from } = flow
    if (server.kind === 'workload') {
      const node = running.get(address)?.node
      return node ? ofSilence(flow, node) : null
    }
    const read = current.get(serverNode ?? '')
    if (read === undefined) {
      if (reason === reset) return null
      const probe = exits.find((one) => one.flow === flowName(flow))
      const result = probe && egressPath(probe).result
      if (result === 'answers' && protocol === 'tcp') return null
      if (probe && result === 'silent') return ofControl(probe)
      const what =
        serverNode === undefined ? "the flow's server is outside the cluster" : `${serverNode} could not be read`
      return {
        on: 'unknown',
        reason: `${what}, so it is not known whether the move is the cause`,
        remedy: `connect to the server from ${from} itself. If the server answers there, check that node's rules for forwarding and masquerading`,
      }
    }
    const called = { protocol, port: port ?? 0, address }
    if (!mayListen(read.node, called)) return null
    return ruleAgainst(flow, read, called) ?? ofSilence(flow, read.node.name)
  }
}
