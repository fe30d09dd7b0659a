/** Whether pods still reach the nodes' ports when the rules of kube-router and flannel are gone, or the tunnel is. */

import { ciliumPodRanges } from '../../cluster/cilium/kept-range.ts'
import { type Firewall, filterChains, firewallsOf, type Refusal } from '../../cluster/firewall/firewall.ts'
import { howToOpen, howToTrust } from '../../cluster/firewall/how-to-open.ts'
import { ruleName } from '../../cluster/firewall/idle-rules.ts'
import { type OwnPort, ownNodeRules, ownPorts, routedPodsRefused } from '../../cluster/firewall/own-node.ts'
import { deniesOthers } from '../../cluster/firewall/rules.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { clusterDevice } from '../../cluster/host/cluster-device.ts'
import { mostListeners } from '../../cluster/host/network.ts'
import { rulesetNames } from '../../cluster/netfilter/facts.ts'
import { portsOfValues } from '../../cluster/values/ports.ts'
import type { Finding } from '../../engine/model.ts'
import type { Move } from '../../inventory/move.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isAccepted } from '../../model/facts/accepted.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, firstFew, orFine, withCommands } from '../../model/steps/finding.ts'

export const acceptsPods = about('own-rules-accept', "the nodes' own rules accept packets of Cilium's pods")

const tcp = (port: number): OwnPort => ({ protocol: 'tcp', port })
/** The API and the kubelet. */
export const portsOfK3s = ({ unit }: NodeFacts): OwnPort[] =>
  (unit.role === 'server' ? [6443, 10_250] : [10_250]).map(tcp)
/** Stands for the ports that no rule names. */
export const anyOther = tcp(9)

const unique = (items: readonly string[]): string[] => [...new Set(items)]

/** As recorded flows to that port are named, so that one entry accepts both. */
const lossName = ({ protocol, port }: OwnPort, range: string): string =>
  `* -> nodes${protocol === 'icmp' ? '' : `:${port}`}/${protocol}${range.includes(':') ? '6' : ''}`

const portText = ({ port, protocol, owner }: OwnPort): string =>
  protocol === 'icmp' ? 'ping' : `${port}/${protocol}${owner ? ` (${owner})` : ''}`

const portsText = (ports: readonly OwnPort[], most?: number): string => firstFew(unique(ports.map(portText)), most)

const refusingRules = (refusals: readonly Refusal[]): string =>
  firstFew(unique(refusals.map(({ rule }) => `"${rule.text.slice(0, 200)}"`)))

/** The first rule set of a range's family whose INPUT denies by default. `firewallOpen` judges ufw and firewalld. */
function denyingInput(firewall: Firewall, range: string): string | undefined {
  if (firewall.node.firewall?.ufw || firewall.node.firewall?.firewalld) return undefined
  return rulesetNames
    .filter((ruleset) => ruleset.startsWith('ip6') === range.includes(':'))
    .find((ruleset) => filterChains(firewall, ruleset).some((base) => base.hook === 'input' && deniesOthers(base)))
}

function findingsOn(facts: Facts, firewall: Firewall, range: string, { cilium, accept }: Inventory) {
  const { node } = firewall
  const here = acceptsPods.on(node.name)
  const rules = ownNodeRules(facts, node, firewall, { range, ranges: ciliumPodRanges(facts, cilium.move) })
  const isRefused = (port: OwnPort) => rules.refusals(port).length > 0
  const isLost = (port: OwnPort) => isRefused(port) && rules.isOpenToday(port)
  const { tcpListeners } = node.network
  const isUnknown = isLost(anyOther) && (tcpListeners === undefined || tcpListeners.length >= mostListeners)
  const allow = (ports: readonly OwnPort[]) =>
    `allow ${range} at ${isUnknown ? 'every port, as today, because it is not known at which ports programs listen' : portsText(ports, ports.length)}`
  const opening = (finding: Finding, ports: readonly OwnPort[]) =>
    withCommands(
      finding,
      isUnknown
        ? howToTrust(node, range, anyOther, [anyOther, ...ports].flatMap(rules.refusals))
        : howToOpen(node, [range], ports, rules.refusals),
    )
  const loss = (what: string, ports: readonly OwnPort[]) =>
    `pods on ${node.name} would lose access to ${what}. Only a rule of kube-router, or one for flannel's pods, lets them in today. These rules of yours will refuse them: ${refusingRules(ports.flatMap(rules.refusals))}`
  const harm = (ports: readonly OwnPort[], fix: string) =>
    here.harms(
      ports.map((port) => lossName(port, range)),
      loss(`${portsText(ports)} of their own node`, ports),
      fix,
    )

  const denying = denyingInput(firewall, range)
  const needed = denying === undefined ? [] : portsOfK3s(node).filter(isRefused)
  const isNeeded = (port: OwnPort) => needed.some((one) => lossName(one, range) === lossName(port, range))
  const { given = [], lost = [] } = Object.groupBy(
    ownPorts(facts, node).filter((port) => isLost(port) && !isNeeded(port)),
    (port) => (isAccepted(lossName(port, range), accept) ? 'given' : 'lost'),
  )
  // Cilium's own pods will call these. Hubble's relay calls the nodes' IPv4 addresses.
  const later = portsOfValues(cilium, backendOf(facts))
    .map(({ what, ...port }) => ({ ...port, owner: what }))
    .filter((port) => port.protocol === 'tcp' && !range.includes(':') && isRefused(port))
  const found: Finding[] = []
  if (needed.length > 0) {
    const ports = [...needed, ...later]
    const detail = `INPUT denies by default in ${denying}, and no rule accepts ${range}: pods would not reach the API and the kubelet of their node`
    found.push(opening(here.blocks(detail, allow(ports)), ports))
  }
  if (lost.length > 0) {
    const ports = [...lost, ...later]
    found.push(opening(harm(lost, allow(ports)), ports))
  }
  if (found.length > 0) return found
  const others = () => loss('the ports of their own node that your rules do not open', [anyOther])
  if (isUnknown) {
    const names = rules.refusals(anyOther).map(({ rule }) => ruleName(rule.text))
    return opening(here.harms(names, others(), allow([])), [])
  }
  if (given.length > 0) return harm(given, allow(given))
  if (later.length > 0)
    return opening(here.warns(`pods would not reach ${portsText(later)} of their own node`, allow(later)), later)
  return isLost(anyOther)
    ? here.notes(
        `${others()}. No server is known to listen at such a port now`,
        `if you later start a server there that pods call, allow ${range} at its port`,
      )
    : []
}

export function nodesAcceptPods(facts: Facts, inventory: Inventory): Finding[] {
  const ranges = ciliumPodRanges(facts, inventory.cilium.move)
  const found = firewallsOf(facts).flatMap((one) => ranges.flatMap((range) => findingsOn(facts, one, range, inventory)))
  return orFine(found, acceptsPods, 'no rule was found that would newly refuse the pods')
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
  return firewallsOf(facts).flatMap((firewall) => {
    const { node } = firewall
    const ports = ownPorts(facts, node).filter(({ port }) => port !== sshPort || isSshCalled)
    return ciliumPodRanges(facts, move).flatMap((range) => {
      const refusals = routedPodsRefused(facts, firewall, range)
      const lost = ports.filter((port) => refusals(port).length > 0)
      if (lost.length === 0) return []
      const harm = acceptsPods.on(node.name).harms(
        lost.map((port) => lossName(port, range)),
        `pods of other nodes would lose access to ${portsText(lost)} of ${node.name}. Today they arrive with their node's address. With native routing they arrive with their own, which these rules of yours refuse: ${refusingRules(lost.flatMap(refusals))}`,
        `allow ${range} at ${portsText(lost, lost.length)}`,
      )
      return withCommands(harm, howToOpen(node, [range], lost, refusals, clusterDevice(facts, node.name)?.name))
    })
  })
}
