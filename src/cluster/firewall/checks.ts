/** Whether what the nodes' firewalls close stays closed: docs/firewalls.md */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isAccepted } from '../../model/facts/accepted.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { type About, about, firstFew, orFine, withAccepted, withCommands } from '../../model/steps/finding.ts'
import { ciliumPodRanges, installedPool } from '../cilium/kept-range.ts'
import { clusterDevice } from '../host/cluster-device.ts'
import { ciliumOn } from '../policies/enforcers.ts'
import { usesWireguard } from '../values/agent-flags.ts'
import { isNative } from '../values/ends.ts'
import { isOn, type Values } from '../values/paths.ts'
import { valuesAsked } from '../values/ports.ts'
import { bridgeRulesForPods } from './bridge-rules.ts'
import { ciliumDatapath, type Datapath, flannelDatapath, type Listener } from './datapath.ts'
import { closesAnything, type Firewall, firewallOf, firewallsOf, isClosed, unjudgedRules } from './firewall.ts'
import { clusterAt, howToClose } from './how-to-close.ts'
import { howToOpen } from './how-to-open.ts'
import { idleRules, ruleName } from './idle-rules.ts'
import { type Cause, closingRulesOn, type NamedRule, type Opening, openingsOn, type Transition } from './openings.ts'
import { nodeAddresses, otherNodesRefused } from './own-node.ts'
import { toListener } from './passages.ts'
import { rulesForCilium } from './rules-for-pods.ts'
import { openingName, servedPorts } from './served-ports.ts'
import { type Side, sidesOf } from './sides.ts'

export const kept = about('firewall-kept', "what the nodes' firewalls block stays blocked")
export const passing = about('firewall-passes', "the nodes' firewalls let the pods' packets through as before")

/** `keep` lets the rule work, and `close` is the better way where something opens. */
const causes: Record<Cause, { why: string; keep: string; close?: string }> = {
  services: {
    why: 'without kube-proxy, Cilium takes the packets of Services before any firewall rule sees them',
    keep: 'keep kube-proxy',
    close:
      "keep kube-proxy, or give the pods behind that port a NetworkPolicy that admits only their real clients. If some are outside the cluster, also set externalTrafficPolicy: Local on the Service, and list the nodes' addresses under the ipBlock's except: docs/firewalls.md#keep-it-closed",
  },
  'cluster-ip': {
    why: 'Cilium translates a ClusterIP that a pod calls before any firewall rule sees the packet',
    keep: 'write a NetworkPolicy that does what the rule did, and then delete the rule or exclude the pod range from it',
  },
  'host-routing': {
    why: "with eBPF host routing, pods' packets to and from outside bypass the firewall's rules",
    keep: "write bpf.hostLegacyRouting: true in Cilium's values",
  },
  forward: {
    why: "Cilium accepts its pods' packets at the top of FORWARD",
    keep: 'repeat the rule and its exceptions in FORWARD of the table mangle, with DROP in place of REJECT: docs/firewalls.md#keep-it-closed',
  },
  'between-pods': {
    why: "Cilium's traffic between pods bypasses the firewall's rules",
    keep: 'write a NetworkPolicy that does what the rule did, and exclude the pod range from the rule',
  },
  bridge: {
    why: "Cilium's pods are on no bridge, so no bridge table sees their packets",
    keep: 'write a NetworkPolicy that does what the rule did, and then accept the name of the rule',
  },
  names: {
    why: "Cilium's pods have other interfaces or addresses",
    keep: "repeat the rule and its exceptions for Cilium's interfaces, or for its pod range",
  },
  tunnel: {
    why: "pods' packets between nodes will use another port, or bypass conntrack",
    keep: 'add the same rule for the new port, without a condition on the state',
    close: 'close the new port to all but the nodes',
  },
  listener: {
    why: "Cilium listens on these ports, and your rules close only the pod network's UDP port",
    keep: 'close these ports to all but the nodes and your monitoring',
  },
}

const unique = (items: readonly string[]): string[] => [...new Set(items)]
const nodesOf = (some: readonly { node: string }[]): string => firstFew(unique(some.map(({ node }) => node)))
const rulesOf = (some: readonly { rule: string }[]): string =>
  firstFew(
    unique(some.map(({ rule }) => `"${rule.length > 240 ? `${rule.slice(0, 160)} ... ${rule.slice(-60)}` : rule}"`)),
  )

/** With the commands for these rules. It names those for which there is none, unless it has no command at all. */
function advising(some: readonly NamedRule[], finding: Finding): Finding {
  const left = some.filter(({ commands }) => commands.length === 0)
  const isPartial = left.length > 0 && left.length < some.length
  return withCommands(
    isPartial
      ? { ...finding, fix: `migrate has no command for ${rulesOf(left)}. For such a rule, ${finding.fix}` }
      : finding,
    some.flatMap(({ commands }) => commands),
  )
}

/** For rules that are accepted by their own names. None: no finding. */
function ruleHarm(check: About, some: readonly NamedRule[], what: string, fix: string): Finding[] {
  if (some.length === 0) return []
  const names = some.map(({ rule }) => ruleName(rule))
  return [advising(some, check.harms(names, `rules on ${nodesOf(some)} ${what}. Your rules: ${rulesOf(some)}`, fix))]
}

const withoutCommands = ({ name }: NodeFacts, rules: readonly string[]): NamedRule[] =>
  rules.map((rule) => ({ node: name, rule, commands: [] }))

function openingFindings(
  openings: readonly Opening[],
  accepted: readonly string[],
  podRanges: readonly string[],
): Finding[] {
  const wayToClose = (cause: Cause) =>
    cause === 'names' ? `${causes.names.keep} ${podRanges.join(' or ')}` : (causes[cause].close ?? causes[cause].keep)
  // Apart, so that no command closes what is accepted.
  const { given = [], open = [] } = Object.groupBy(openings, ({ name }) =>
    isAccepted(name, accepted) ? 'given' : 'open',
  )
  // One finding for each cause, however many nodes have it.
  return [open, given].flatMap((all) =>
    [...Map.groupBy(all, ({ cause }) => cause)].map(([cause, some]) => {
      const names = some.map(({ name }) => name)
      const detail = `${firstFew(unique(some.map(({ what }) => what)))} would become reachable on ${nodesOf(some)}: ${causes[cause].why}. Your rules: ${rulesOf(some)}`
      const harm = withAccepted(kept.harms(names, detail, wayToClose(cause)), accepted)
      return all === open ? advising(some, harm) : harm
    }),
  )
}

const tunnelOf = ({ listeners }: Datapath): Listener | undefined => listeners.find(({ isTunnel }) => isTunnel)
export const tunnelNew = about('tunnel-new', 'no new port leads to the pods')

/** Where a stranger reaches this port of the node. The tunnel runs over the nodes' IPv4 addresses. */
function openSides(facts: Facts, firewall: Firewall, datapath: Datapath, port: Listener): Side[] {
  return sidesOf(facts, firewall.node, datapath.podRanges.slice(0, 1)).filter((side) =>
    side.strangers.usual.some((source) => !isClosed(firewall, toListener(side, port), datapath, { source })),
  )
}

const isOpen = (...given: Parameters<typeof openSides>): boolean => openSides(...given).length > 0

/** A tunnel that strangers would reach on these nodes. With WireGuard, the nodes' own packets arrive on another interface. */
function tunnelOpens(facts: Facts, firewalls: readonly Firewall[], datapath: Datapath, port: Listener): Finding {
  const hasWireguard = usesWireguard(datapath.values)
  const commands = firewalls.flatMap((firewall) =>
    openSides(facts, firewall, datapath, port).flatMap((side) =>
      howToClose(firewall, side, port, hasWireguard ? [] : clusterAt(facts, firewall.node, side)),
    ),
  )
  const harm = tunnelNew.harms(
    [openingName(facts, { ...port, address: null })],
    `${port.what} listens at ${port.port}/udp on ${firstFew(firewalls.map(({ node }) => node.name))}, and anyone who reaches it can send packets to pods. Today no port allows that`,
    `on each of these nodes, now and at every boot: close ${port.port}/udp ${hasWireguard ? 'on every interface but cilium_wg0' : 'to all but the nodes'}`,
  )
  return withCommands(harm, commands)
}

/** The nodes whose firewall keeps strangers from flannel's tunnel. */
export function nodesClosingFlannelPort(facts: Facts): string[] {
  const flannel = flannelDatapath(facts)
  const port = tunnelOf(flannel)
  if (port === undefined) return []
  return firewallsOf(facts).flatMap((firewall) =>
    closesAnything(firewall) && !isOpen(facts, firewall, flannel, port) ? firewall.node.name : [],
  )
}

/**
 * For the way from a Cilium with these values to flannel.
 * @param before the move. Then only nodes count that closed the port then, and whose rules are all known now
 * @param closing more nodes that closed it then, which the facts of a take-over don't show
 */
export function flannelPortClosed(
  facts: Facts,
  values: Values,
  before?: Facts,
  closing: readonly string[] = [],
): Finding[] {
  const to = flannelDatapath(before ?? facts)
  const from = ciliumDatapath(values, to.podRanges)
  const [former, next] = [tunnelOf(from), tunnelOf(to)]
  if (next === undefined) return []
  const counts = ({ node, unread }: Firewall) => {
    if (before === undefined) return true
    const was = before.nodes[node.name]
    const isKnown = Object.values(node.netfilter.rulesets).some(Boolean) && unread.length === 0
    return was !== undefined && isKnown && (closing.includes(node.name) || !isOpen(before, firewallOf(was), to, next))
  }
  const opened = firewallsOf(facts).filter(
    (one) => counts(one) && isOpen(facts, one, to, next) && !(former && isOpen(facts, one, from, former)),
  )
  return opened.length === 0 ? [] : [tunnelOpens(facts, opened, to, next)]
}

/**
 * For the way from Cilium to flannel.
 * @param before the move. A rule that did nothing for flannel's pods then does not count
 */
export function rulesOutliveCilium(facts: Facts, before?: Facts): Finding[] {
  const { podRanges } = flannelDatapath(before ?? facts)
  const lostOn = (node?: NodeFacts) => (node ? rulesForCilium(firewallOf(node), installedPool(facts), podRanges) : [])
  const lost = Object.values(facts.nodes).flatMap((node) => {
    const known = lostOn(before?.nodes[node.name])
    return withoutCommands(
      node,
      lostOn(node).filter((rule) => !known.includes(rule)),
    )
  })
  const fix = `if you need these rules, add the same rules for flannel's pod range ${podRanges.join(' or ')}`
  return ruleHarm(kept, lost, "will stop working: flannel's pods have other interfaces or addresses", fix)
}

/** WireGuard and host-gw had no port that takes a stranger's packets for pods. */
function firstTunnel({ facts, from, to }: Transition, firewalls: readonly Firewall[]): Finding[] {
  const next = tunnelOf(to)
  if (tunnelOf(from) !== undefined || next === undefined) return []
  const open = firewalls.filter((one) => isOpen(facts, one, to, next))
  if (open.length === 0) return [tunnelNew.fine(`the nodes' firewalls close ${next.port}/udp to strangers`)]
  return [tunnelOpens(facts, open, to, next)]
}

/** For a Cilium that gets a tunnel. A move tries the port itself, and WireGuard brings the packets in on another interface. */
function tunnelPasses({ facts, from, to }: Transition, firewalls: readonly Firewall[]): Finding[] {
  const next = tunnelOf(to)
  if (!from.isCilium || next === undefined || tunnelOf(from)?.port === next.port || usesWireguard(to.values)) return []
  const closing = firewalls.flatMap((firewall) => {
    const [{ node }, refusals] = [firewall, otherNodesRefused(facts, firewall, next)]
    const device = clusterDevice(facts, node.name)?.name
    const commands = howToOpen(node, nodeAddresses(facts), [next], () => refusals, device)
    return refusals.map(({ rule }) => ({ node: node.name, rule: rule.text, commands }))
  })
  return ruleHarm(
    passing,
    closing,
    `close Cilium's tunnel at ${next.port}/udp to other nodes, so pods on different nodes would lose each other`,
    `allow ${next.port}/udp from the other nodes, on every node and in every firewall between them`,
  )
}

function transitionOf(facts: Facts, { cilium }: Inventory, before: Values | 'flannel', after: Values): Transition {
  const ranges = ciliumPodRanges(facts, cilium.move)
  const staysEnforced =
    (before !== 'flannel' || cilium.move.kind === 'in-place') &&
    after.policyEnforcementMode !== 'never' &&
    !isOn(after, 'policyAuditMode')
  return {
    facts,
    from: before === 'flannel' ? flannelDatapath(facts) : ciliumDatapath(before, ranges),
    to: ciliumDatapath(after, ranges),
    served: servedPorts(facts),
    routesNatively: isNative(after) || isNative(valuesAsked(cilium)),
    enforcer: staysEnforced ? ciliumOn(facts, { ...cilium, values: after }) : null,
  }
}

/**
 * For stages that follow a move. The move's own advice closes again what flannel's rules close today, and the stages would open that
 * once more. So it is named in the same plan.
 */
export function firewallKeptAfterMove(facts: Facts, inventory: Inventory, start: Values, end: Values): Finding[] {
  const firewalls = firewallsOf(facts)
  const between = (before: Values | 'flannel', after: Values) => {
    const transition = transitionOf(facts, inventory, before, after)
    return firewalls.flatMap((one) => openingsOn(transition, one))
  }
  const keyOf = ({ node, name, cause }: Opening) => `${node} ${name} ${cause}`
  const known = new Set([...between('flannel', start), ...between(start, end)].map(keyOf))
  const more = between('flannel', end).filter((one) => !known.has(keyOf(one)))
  const found = openingFindings(more, inventory.accept, ciliumPodRanges(facts, inventory.cilium.move))
  return [...firewallKept(facts, inventory, start, end), ...found]
}

/** @param before Cilium's values, or flannel */
export function firewallKept(
  facts: Facts,
  inventory: Inventory,
  before: Values | 'flannel',
  after: Values,
  judged: readonly NodeFacts[] = Object.values(facts.nodes),
): Finding[] {
  const transition = transitionOf(facts, inventory, before, after)
  const ranges = transition.to.podRanges
  const firewalls = judged.map(firewallOf)
  const openings = firewalls.flatMap((one) => openingsOn(transition, one))
  const closing = firewalls.flatMap((one) => closingRulesOn(transition, one))
  const named = new Set(openings.map(({ rule }) => rule))
  const ofBridges = (node: NodeFacts) =>
    withoutCommands(node, before === 'flannel' ? bridgeRulesForPods(node, transition.from.podRanges) : []).map(
      (one) => ({ ...one, cause: 'bridge' as const }),
    )
  const idle = firewalls
    .flatMap((one) => [...idleRules(transition, one), ...ofBridges(one.node)])
    .filter(({ rule }) => !named.has(rule))
  const unjudged = firewalls.flatMap((one) =>
    withoutCommands(one.node, [...one.unread.map((table) => `nft list table ${table}`), ...unjudgedRules(one)]),
  )
  const found = [
    ...openingFindings(openings, inventory.accept, ranges),
    ...ruleHarm(
      passing,
      closing,
      'would drop packets from or to pods that pass today: the pods get other interfaces, and Cilium translates Services earlier',
      `before these rules, accept the same packets by Cilium's interfaces, or by the pod range ${ranges.join(' and ')}`,
    ),
    ...tunnelPasses(transition, firewalls),
    ...[...Map.groupBy(idle, ({ cause }) => causes[cause])].flatMap(([{ why, keep }, some]) =>
      ruleHarm(kept, some, `will stop working: ${why}`, `if you need these rules, ${keep}`),
    ),
    ...ruleHarm(
      kept,
      unjudged,
      "are not understood, so migrate can't tell whether they will still work under Cilium",
      'compare them with docs/firewalls.md#rules-that-stop-working, and replace those that stop working',
    ),
  ]
  return [...orFine(found, kept, 'no firewall rule was found to stop working'), ...firstTunnel(transition, firewalls)]
}
