import { ciliumPodRanges, k3sPodRange } from '../../cluster/cilium/kept-range.ts'
import type { Port } from '../../cluster/firewall/datapath.ts'
import { firewallOf } from '../../cluster/firewall/firewall.ts'
import { howToOpen, howToTrust, wireguardLink } from '../../cluster/firewall/how-to-open.ts'
import { firewallVerdict } from '../../cluster/firewall/managers.ts'
import { nodeAddresses, type OwnPort, otherNodesRefused } from '../../cluster/firewall/own-node.ts'
import { flannelBridge, flannelVxlan } from '../../cluster/flannel/names.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { clusterDevice } from '../../cluster/host/cluster-device.ts'
import { usesWireguard } from '../../cluster/values/agent-flags.ts'
import { tunnelPortOf, valuesAsked } from '../../cluster/values/ports.ts'
import type { Finding, NodeCommand } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, onEachNode, readAgain, withCommands } from '../../model/steps/finding.ts'
import { pathsOfValues } from '../../traffic/probes/node-paths.ts'
import { anyOther, portsOfK3s } from './pods-accepted.ts'
import { otherTunnelEnds } from './uplink.ts'

const addressOf = ({ kube }: Facts, node: string): string =>
  kube.nodes.find(({ name }) => name === node)?.internalIp ?? ''

/**
 * The commands that open a port of this node to the nodes. Empty: its own rules don't close it.
 * @param from the nodes about which ufw and firewalld are asked
 */
function openingToNodes(facts: Facts, node: NodeFacts, port: Port, from: string[], link?: string): NodeCommand[] {
  const device = link ?? clusterDevice(facts, node.name)?.name
  const refusals = otherNodesRefused(facts, firewallOf(node), port, link)
  const verdicts = from.map((name) => firewallVerdict(node, { ...port, source: addressOf(facts, name), device }))
  const isClosed = refusals.length > 0 || verdicts.includes('closed')
  return isClosed ? howToOpen(node, nodeAddresses(facts), [port], () => refusals, device) : []
}

export const allowsPods = about('firewall-pods', "the firewall allows Cilium's pods")

export const notReloaded = about('firewall-reload', 'no firewall is reloaded during the run')

/** A firewall may allow flannel's pod range, as K3s' documentation says, and not Cilium's. Ports between nodes: see portsOpen. */
export function firewallOpen(facts: Facts, { cilium }: Inventory): Finding[] {
  const ranges = ciliumPodRanges(facts, cilium.move)
  return onEachNode(facts, 'firewall', allowsPods, ({ ufw, firewalld, silent }, here, node) => {
    if (silent.length > 0)
      return here.unknown(
        `${silent.join(' and ')} is active, but did not list its rules`,
        `make sure that its rules allow ${ranges.join(' and ')}`,
      )
    const active = [...(ufw ? ['ufw'] : []), ...(firewalld ? ['firewalld'] : [])].join(' and ')
    if (active === '') return here.fine('neither ufw nor firewalld is active')
    const isOpen = (source: string, port: OwnPort, device?: string) =>
      firewallVerdict(node, { ...port, source, device }) === 'open'
    const today = k3sPodRange(facts)
    const isTrusted = isOpen(today, anyOther, flannelBridge)
    // firewalld forwards only the packets of pods that it trusts.
    const needed = firewalld && isTrusted ? [anyOther] : portsOfK3s(node)
    const allows = (range: string) => needed.every((port) => isOpen(range, port))
    const reload = notReloaded
      .on(node.name)
      .warns(
        `${active} is active. A reload of the firewall deletes or reorders the rules of Cilium and kube-proxy`,
        "change the firewall's rules before the run, and do not reload the firewall until the run is done",
      )
    const closed = ranges.filter((range) => !allows(range))
    if (closed.length === 0) return [here.fine(`${active} allows ${ranges.join(' and ')}`), reload]
    const ofK3s = portsOfK3s(node).map(({ port }) => `${port}/tcp`)
    const fix = `allow ${closed.join(' and ')} at ${isTrusted ? "every port, as flannel's pods are" : ofK3s.join(' and ')}`
    const commands = closed.flatMap((range) =>
      isTrusted ? howToTrust(node, range, anyOther) : howToOpen(node, [range], portsOfK3s(node), () => []),
    )
    return [
      withCommands(
        allows(today)
          ? here.blocks(`${active} allows ${today}, but not ${closed.join(' and ')}`, fix)
          : here.warns(
              `${active} has no rule that allows ${closed.join(' or ')}. Pods may not reach the API and the kubelet of their node`,
              fix,
            ),
        commands,
      ),
      reload,
    ]
  })
}

const ports = about('ports-open', 'the ports between the nodes are open')

type Path = NonNullable<Facts['paths']>[number]

const nameOf = ({ protocol, port }: Path) => (protocol === 'icmp' ? 'ICMP echo' : `${port}/${protocol}`)

/** Cilium works without its health checks. Without the other ports, pods on different nodes cannot connect. */
const isVital = ({ protocol, port, what }: Path) => protocol !== 'icmp' && port !== 4240 && what !== 'Hubble'

/** If a program listens there, `refused` comes from a firewall. If none does, it comes from the node, which was reached. */
const isThrough = ({ outcome, listening }: Path) => outcome === 'open' || (outcome === 'refused' && !listening)

function judge(paths: readonly Path[], facts: Facts): Finding[] {
  const [first] = paths
  if (!first) return []
  const ends = ({ from, to }: Path) => `${from} to ${to}`
  const open = `allow ${nameOf(first)} from the other nodes, on every node and in every firewall between them`
  const worst = isVital(first) ? ports.unknown : ports.unsure
  const failed = paths.filter((path) => !isThrough(path))
  const { port, protocol, what } = first
  const opening = (node: NodeFacts): NodeCommand[] => {
    const from = failed.flatMap((path) => (path.to === node.name ? path.from : []))
    if (protocol === 'icmp' || from.length === 0) return []
    return openingToNodes(facts, node, { protocol, port, ...(what === "Cilium's tunnel" && { isTunnel: true }) }, from)
  }
  const closing = Map.groupBy(Object.values(facts.nodes).flatMap(opening), ({ node }) => node)
  const { closed = [], untried = [] } = Object.groupBy(
    failed.filter(({ to }) => !closing.has(to)),
    ({ outcome }) => (outcome === 'not-tried' ? 'untried' : 'closed'),
  )
  const findings = [...closing].map(([node, commands]) => {
    const found = ports.on(node)[isVital(first) ? 'blocks' : 'warns']
    return withCommands(
      found(`the node's own firewall closes ${nameOf(first)}`, `allow ${nameOf(first)} from the nodes`),
      commands,
    )
  })
  if (closed.length > 0) {
    const found = `${closed.length} of ${paths.length} connections to ${nameOf(first)} failed: ${firstFew(closed.map((path) => `${ends(path)} (${path.outcome})`))}`
    findings.push(isVital(first) ? ports.blocks(found, open) : ports.warns(found, open))
  }
  for (const [why, those] of Map.groupBy(untried, (path) => path.why ?? '')) {
    const found = `${nameOf(first)} was not tested: ${firstFew(those.map(ends))}: ${why}`
    findings.push(otherEvidence(first, found, those, facts) ?? worst(found, open))
  }
  return findings.length > 0 ? findings : [ports.fine(`all ${paths.length} connections to ${nameOf(first)} worked`)]
}

/** For a port that could not be tried: a tunnel that uses it today, or the nodes' firewall rules. */
function otherEvidence({ protocol, port }: Path, found: string, those: readonly Path[], facts: Facts): Finding | null {
  const carries = (link: string) => protocol === 'udp' && those.every(({ to }) => usesPort(facts, to, link, port))
  if (carries(flannelVxlan)) return ports.fine(`flannel uses ${port}/udp today`)
  if (carries('cilium_vxlan')) return ports.fine(`Cilium uses ${port}/udp already`)
  if (protocol === 'icmp') return null
  const byRules = those.map(({ from, to }) => {
    const device = clusterDevice(facts, to)?.name
    return firewallVerdict(facts.nodes[to], { source: addressOf(facts, from), port, protocol, device })
  })
  return byRules.every((verdict) => verdict === 'open')
    ? ports.unsure(
        `${found}. The nodes' own firewalls allow this port`,
        'if there is a firewall between the nodes, make sure that it allows this port',
      )
    : null
}

const usesPort = (facts: Facts, node: string, name: string, port: number) =>
  facts.nodes[node]?.network.links.some((link) => link.name === name && link.up && link.vxlanPort === port) === true

/** Every port between the nodes that K3s uses and Cilium will use. Each was tried. */
export function portsOpen(facts: Facts, ofValues: readonly Path[] = []): Finding[] {
  if (Object.keys(facts.nodes).length === 1) return [ports.fine('there is only one node')]
  // sameUplink blocks with the true reason: these paths were never meant to work.
  if (otherTunnelEnds(facts).length > 0) return []
  if (facts.paths === undefined) return [ports.unknown('the saved facts lack "paths"', readAgain)]
  const among = [...new Set([...facts.paths, ...ofValues])].filter(({ to }) => facts.nodes[to] !== undefined)
  const groups = Map.groupBy(among, (path) => `${path.what} ${path.protocol} ${path.port}`)
  return [...groups.values()].flatMap((paths) =>
    judge(paths, facts).map((one) => ({ ...one, detail: `${paths[0]?.what}: ${one.detail}` })),
  )
}

/**
 * With WireGuard, the tunnel's packets arrive once more, on an interface that does not exist yet. So only the rules can tell.
 * Where they can't, the step `proved` does.
 */
export function tunnelOpenInWireguard(facts: Facts, { cilium }: Inventory): Finding[] {
  const backend = backendOf(facts)
  const later = usesWireguard(valuesAsked(cilium)) ? tunnelPortOf(cilium, backend) : undefined
  const port = backend === 'wireguard-native' ? cilium.tunnelPort : later
  if (port === undefined) return []
  const device = wireguardLink
  const tunnel = { port, protocol: 'udp', isTunnel: true } as const
  return onEachNode(facts, 'netfilter', ports, (_, here, node) => {
    const others = facts.kube.nodes.flatMap(({ name }) => (name === node.name ? [] : name))
    const commands = openingToNodes(facts, node, tunnel, others, device)
    const detail = `Cilium's tunnel: the node's own firewall closes ${port}/udp on ${device}`
    const fix = `allow ${port}/udp from the nodes on ${device}`
    return commands.length === 0 ? null : withCommands(here.blocks(detail, fix), commands)
  })
}

export const portsAreOpen: Rule = {
  checks: [ports],
  about: ['installs-cilium'],
  step: 'network-open',
  reads: ['paths', 'unit', 'k3s', 'host', 'network', 'netfilter', 'firewall', 'etcd', 'kube'],
  onlyAtStart: true,
  find: (now, { inventory }) => [
    ...portsOpen(now, pathsOfValues(now, inventory.cilium)),
    ...tunnelOpenInWireguard(now, inventory),
  ],
  reason:
    'Each node tries [the ports that K3s uses and Cilium will use](../firewalls.md#ports) on the others. If only a health check or Hubble is blocked, this rule warns.',
  remedy: 'Allow the port from the other nodes, on every node and in every firewall between them.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/operations/system_requirements.rst' },
  examples: [{ fires: { 'paths.0.outcome': 'lost' }, remedy: 'undo' }],
}

export const tunnelStaysInTailscale: Rule = {
  checks: [about('tailscale-tunnel', "Cilium's tunnel stays inside Tailscale")],
  accepts: { 'tunnel-leaves-vpn:NODE': "about one workload in 256 on that node can't reach other nodes" },
  about: ['switches-pods'],
  step: 'network-open',
  reads: ['host', 'network', 'kube'],
  when: ({ inventory }) => inventory.nodes.length > 1,
  find: (now, _run, check) =>
    onEachNode(now, 'network', check, ({ rules }, here, { name }) => {
      const first = (pattern: RegExp) => Number.parseInt(rules.find((rule) => pattern.test(rule)) ?? '', 10)
      const bypass = first(/ fwmark 0x80000\/0xff0000 /)
      if (Number.isNaN(bypass) || !clusterDevice(now, name)?.name.startsWith('tailscale')) return []
      return first(/ fwmark 0x400\/0xf00 lookup 52\b/) < bypass
        ? here.fine('a routing rule keeps the tunnel inside Tailscale')
        : here.harms(
            [`tunnel-leaves-vpn:${name}`],
            "about one workload in 256 gets a packet mark that Tailscale uses too. The pods of a workload with that mark can't reach other nodes (cilium#36104)",
            `on ${name}, now and at every boot: ip rule add fwmark 0x400/0xf00 lookup 52 priority ${Math.min(bypass - 1, 5199)}`,
          )
    }),
  reason:
    "Cilium marks a tunnel's packets with the pod's identity. One identity in 256 then looks like Tailscale's own mark, whose packets leave outside the VPN.",
  remedy: "Add a routing rule for Cilium's mark before Tailscale's, now and at every boot.",
  restsOn: { report: 'cilium#36104' },
  examples: [
    {
      fires: {
        'a1.network.links.1.name': 'tailscale0',
        'a1.network.rules+': '5210: from all fwmark 0x80000/0xff0000 lookup main',
      },
      remedy: { 'a1.network.rules+': '5199: from all fwmark 0x400/0xf00 lookup 52' },
    },
  ],
}
