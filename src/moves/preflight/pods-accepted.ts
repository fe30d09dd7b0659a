/** Whether pods still reach the nodes' ports when the rules of kube-router and flannel are gone, or the tunnel is. */

import { ciliumPodRanges } from '../../cluster/cilium/kept-range.ts'
import { firewallOf } from '../../cluster/firewall/firewall.ts'
import { howToOpen } from '../../cluster/firewall/how-to-open.ts'
import { ruleName } from '../../cluster/firewall/idle-rules.ts'
import {
  type OwnNodeRules,
  type OwnPort,
  otherNodeRules,
  ownNodeRules,
  ownPorts,
} from '../../cluster/firewall/own-node.ts'
import { mostListeners } from '../../cluster/host/network.ts'
import type { Finding } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import { howToAccept, isAccepted } from '../../model/facts/accepted.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew, orFine } from '../../model/steps/finding.ts'
import { denyingInputs } from './netfilter-checks.ts'

const check = about('own-rules-accept', "the nodes' own rules accept packets of Cilium's pods")

const tcp = (port: number): OwnPort => ({ protocol: 'tcp', port })
const [api, kubelet] = [tcp(6443), tcp(10_250)]
/** Stands for the ports that no rule names. */
const anyOther = tcp(9)

const unique = (items: readonly string[]): string[] => [...new Set(items)]

/** As recorded flows to that port are named, so that one entry accepts both. */
const lossName = ({ protocol, port }: OwnPort, range: string): string =>
  `* -> nodes${protocol === 'icmp' ? '' : `:${port}`}/${protocol}${range.includes(':') ? '6' : ''}`

const portText = ({ port, protocol, owner }: OwnPort): string =>
  protocol === 'icmp' ? 'ping' : `${port}/${protocol}${owner ? ` (${owner})` : ''}`

const portsText = (ports: readonly OwnPort[]): string => firstFew(unique(ports.map(portText)))

const refusingRules = (ports: readonly OwnPort[], rules: OwnNodeRules): string =>
  firstFew(unique(ports.flatMap(rules.refusals).map(({ rule }) => `"${rule.text.slice(0, 200)}"`)))

function findingsOn(facts: Facts, node: NodeFacts, range: string, rules: OwnNodeRules, accepted: readonly string[]) {
  const here = check.on(node.name)
  const isRefused = (port: OwnPort) => rules.refusals(port).length > 0
  const isLost = (port: OwnPort) => isRefused(port) && rules.isOpenToday(port)
  const fix = (ports: readonly OwnPort[]) => howToOpen(node, range, ports, rules)

  const needed = (node.unit.role === 'server' ? [api, kubelet] : [kubelet]).filter(isRefused)
  const [denying] = needed.length === 0 ? [] : denyingInputs(node, range)
  if (denying !== undefined)
    return here.blocks(
      `INPUT denies by default in ${denying.ruleset}, and no rule accepts ${range}: pods would not reach the API and the kubelet of their node`,
      fix(needed),
    )

  const { given = [], lost = [] } = Object.groupBy(ownPorts(facts, node).filter(isLost), (port) =>
    isAccepted(lossName(port, range), accepted) ? 'given' : 'lost',
  )
  const loss = (what: string, ports: readonly OwnPort[]) =>
    `pods on ${node.name} would lose access to ${what}. Only a rule of kube-router, or one for flannel's pods, lets them in today. These rules of yours will refuse them: ${refusingRules(ports, rules)}`
  if (lost.length > 0)
    return here.blocks(
      loss(`${portsText(lost)} of their own node`, lost),
      `${fix(lost)}. If no pod needs these ports, ${howToAccept(lost.map((port) => lossName(port, range)))}`,
    )
  const { tcpListeners } = node.network
  const isUnknown = isLost(anyOther) && (tcpListeners === undefined || tcpListeners.length >= mostListeners)
  if (given.length > 0 && !isUnknown)
    return here.notes(`${loss(`${portsText(given)} of their own node`, given)} (accepted)`)
  if (!isLost(anyOther)) return []
  const others = loss('the ports of their own node that your rules do not open', [anyOther])
  return isUnknown
    ? here.harms(
        rules.refusals(anyOther).map(({ rule }) => ruleName(rule.text)),
        `${others}. It is not known which programs listen on these ports`,
        fix([anyOther]),
      )
    : here.warns(`${others}. No server is known to listen at such a port now`, fix([anyOther]))
}

/** @param accepted the inventory's `accept` */
export function nodesAcceptPods(facts: Facts, move: Move, accepted: readonly string[] = []): Finding[] {
  const ranges = ciliumPodRanges(facts, move)
  const found = Object.values(facts.nodes).flatMap((node) => {
    const firewall = firewallOf(node)
    return ranges.flatMap((range) =>
      findingsOn(facts, node, range, ownNodeRules(facts, node, firewall, { range, ranges }), accepted),
    )
  })
  return orFine(found, check, 'no rule was found that would newly refuse the pods')
}

const sshPort = 22

/**
 * For a run after which Cilium routes natively. Most firewalls admit SSH only from the nodes' network, and pods hardly use it,
 * so that port counts only if a pod was seen to call it.
 * @param planned the facts of the plan, which have the recorded flows
 */
export function nodesAcceptRoutedPods(now: Facts, move: Move, planned: Facts): Finding[] {
  const flows = planned.flows ?? planned.formerFlows
  const facts = flows === undefined ? now : { ...now, flows }
  const isSshCalled = flows?.flows.some(
    ({ client, server, port, answered }) =>
      client.kind === 'workload' && server.kind === 'node' && port === sshPort && answered,
  )
  return Object.values(facts.nodes).flatMap((node) => {
    const firewall = firewallOf(node)
    const ports = ownPorts(facts, node).filter(({ port }) => port !== sshPort || isSshCalled)
    return ciliumPodRanges(facts, move).flatMap((range) => {
      const rules = otherNodeRules(facts, node, firewall, range)
      const lost = ports.filter((port) => rules.refusals(port).length > 0)
      if (lost.length === 0) return []
      return check.on(node.name).harms(
        lost.map((port) => lossName(port, range)),
        `pods of other nodes would lose access to ${portsText(lost)} of ${node.name}. Today they arrive with their node's address. With native routing they arrive with their own, which these rules of yours refuse: ${refusingRules(lost, rules)}`,
        howToOpen(node, range, lost, rules),
      )
    })
  })
}
