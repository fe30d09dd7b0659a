import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { ciliumPodRange, k3sPodRange } from '../cilium/kept-range.ts'
import { isInCidr } from '../facts/cidr.ts'
import type { Facts } from '../facts/facts.ts'
import { flannelVxlan } from '../flannel/names.ts'
import { clusterDevice } from '../host/cluster-device.ts'
import type { FirewallFacts } from '../host/firewall.ts'
import { type About, about, firstFew, onEachNode, orFine, readAgain } from '../steps/finding.ts'
import { otherTunnelEnds } from './uplink.ts'

type Ufw = NonNullable<FirewallFacts['ufw']>

/** Whether a range or address of ufw or firewalld includes another one. `Anywhere` includes all of its family. */
function includes(outer: string, inner: string): boolean {
  const bare = outer.replace(/ on \S+$/, '').replace(/ \(v6\)$/, '')
  return bare === 'Anywhere' ? inner.includes(':') === outer.includes('(v6)') : isInCidr(inner, bare)
}

/** Whether ufw's `8472/udp`, `2379:2380/tcp`, `22` or `Anywhere` includes a port. An address or interface may be added. */
function isFor(to: string, port: number, protocol: string): boolean {
  const bare = to.replace(/ on \S+$/, '').replace(/ \(v6\)$/, '')
  if (bare === 'Anywhere') return true
  const [, ports, ofProtocol] = /^(?:[0-9a-f.:/]+ )?([\d:,]+)(?:\/(tcp|udp))?$/.exec(bare) ?? []
  if (ports === undefined || (ofProtocol !== undefined && ofProtocol !== protocol)) return false
  return ports.split(',').some((range) => {
    const [from = 0, until] = range.split(':').map(Number)
    return port >= from && port <= (until ?? from)
  })
}

/** The first matching rule decides, or else the default. Rules for only one interface are ignored. */
function byUfw({ incoming, rules }: Ufw, source: string, port: number, protocol: string): 'open' | 'closed' {
  const rule = rules.find(({ to, from }) => isFor(to, port, protocol) && includes(from, source) && !/ on \S+$/.test(to))
  const action = rule?.action ?? incoming
  return /^(allow|limit)/i.test(action) ? 'open' : 'closed'
}

/** The commands that open a port to all nodes, in a node's own firewall. The same for every node, so that they can be pasted on each. */
function openingCommand({ nodes, kube }: Facts, node: string, port: number, protocol: string): string {
  const firewalld = nodes[node]?.firewall?.firewalld
  if (firewalld) {
    const zone = firewalld.find(({ interfaces }) => interfaces.length > 0)?.name ?? 'public'
    return `firewall-cmd --permanent --zone=${zone} --add-port=${port}/${protocol} && firewall-cmd --reload. To close it again: --remove-port`
  }
  const addresses = kube.nodes.map(({ internalIp }) => internalIp).join(' ')
  return `for node in ${addresses}; do ufw allow proto ${protocol} from $node to any port ${port}; done. To close it again: ufw delete allow`
}

type Zone = NonNullable<FirewallFacts['firewalld']>[number]

/** The zone of the source decides, or else that of the interface: firewalld.zones(5). */
function byFirewalld(
  zones: readonly Zone[],
  source: string,
  uplink: string | undefined,
  port: number,
  protocol: string,
) {
  const zone =
    zones.find(({ sources }) => sources.some((one) => includes(one, source))) ??
    zones.find(({ interfaces }) => uplink !== undefined && interfaces.includes(uplink))
  if (!zone) return 'unknown'
  if (zone.target === 'ACCEPT') return 'open'
  const listed = zone.ports.some((one) => isFor(one.replace('-', ':'), port, protocol))
  return listed ? 'open' : zone.richRules.length > 0 ? 'unknown' : 'closed'
}

/** Whether a node's ufw or firewalld lets packets to a port in. unknown: it did not answer, or has rules of a kind that is not read. */
export function firewallVerdict(
  facts: Facts,
  node: string,
  source: string,
  port: number,
  protocol: string,
): 'open' | 'closed' | 'unknown' {
  const firewall = facts.nodes[node]?.firewall
  if (!firewall || firewall.silent.length > 0) return 'unknown'
  if (firewall.firewalld !== null)
    return byFirewalld(firewall.firewalld, source, clusterDevice(facts, node)?.name, port, protocol)
  if (firewall.ufw !== null) return byUfw(firewall.ufw, source, port, protocol)
  // There may still be other nftables rules.
  return facts.nodes[node]?.host.services.nftables === 'active' ? 'unknown' : 'open'
}

/** A firewall may allow flannel's pod range, as K3s' documentation says, and not Cilium's. Ports between nodes: see portsOpen. */
export function firewallOpen(facts: Facts, { cilium }: Inventory): Finding[] {
  const check = about('firewall-pods', "the firewall allows Cilium's pods")
  const podCidr = ciliumPodRange(facts, cilium.move)
  return onEachNode(facts, 'firewall', check, ({ ufw, firewalld, silent }, here, { name }) => {
    if (silent.length > 0)
      return here.unknown(
        `${silent.join(' and ')} is active, but did not list its rules`,
        `make sure that its rules allow ${podCidr}`,
      )
    const active = [...(ufw ? ['ufw'] : []), ...(firewalld ? ['firewalld'] : [])]
    if (active.length === 0) return here.fine('neither ufw nor firewalld is active')
    const cluster = k3sPodRange(facts)
    const allows = (cidr: string) =>
      (ufw === null || byUfw(ufw, cidr, 10250, 'tcp') === 'open') &&
      (firewalld === null || byFirewalld(firewalld, cidr, undefined, 10250, 'tcp') === 'open')
    const command =
      ufw === null
        ? `firewall-cmd --permanent --zone=trusted --add-source=${podCidr} && firewall-cmd --reload`
        : `ufw allow from ${podCidr}`
    const reload = about('firewall-reload', 'no firewall is reloaded during the run')
      .on(name)
      .warns(
        `${active.join(' and ')} is active. A reload deletes or reorders the rules of Cilium and kube-proxy`,
        'change its rules before the run, and leave it alone until the run is done',
      )
    if (allows(podCidr)) return [here.fine(`${active.join(' and ')} allows ${podCidr}`), reload]
    return [
      allows(cluster)
        ? here.blocks(`${active.join(' and ')} allows ${cluster}, but not ${podCidr}`, command)
        : here.warns(
            `${active.join(' and ')} has no rule that allows ${podCidr}. Pods may not reach the API and the kubelet of their node`,
            command,
          ),
      reload,
    ]
  })
}

type Path = NonNullable<Facts['paths']>[number]

const nameOf = ({ protocol, port }: Path) => (protocol === 'icmp' ? 'ICMP echo' : `${port}/${protocol}`)

/** Cilium works without its health checks. Without the other ports, pods on different nodes cannot connect. */
const isVital = ({ protocol, port }: Path) => protocol !== 'icmp' && port !== 4240 && port !== 4244

/** If a program listens there, `refused` comes from a firewall. If none does, it comes from the node, which was reached. */
const isThrough = ({ outcome, listening }: Path) => outcome === 'open' || (outcome === 'refused' && !listening)

function judge(what: string, paths: readonly Path[], facts: Facts): Finding[] {
  const [first] = paths
  if (!first) return []
  const here = about('ports-open', `${nameOf(first)} is open between the nodes (${what})`)
  const ends = ({ from, to }: Path) => `${from} to ${to}`
  const open = `allow ${nameOf(first)} from the other nodes, on every node and in every firewall between them`
  const worst = isVital(first) ? here.unknown : here.unsure
  const failed = paths.filter((path) => path.outcome !== 'not-tried' && !isThrough(path))
  const { own = [], between: closed = [] } = Object.groupBy(failed, ({ to, address, port, protocol }) =>
    protocol !== 'icmp' && firewallVerdict(facts, to, address, port, protocol) === 'closed' ? 'own' : 'between',
  )
  const untried = paths.filter(({ outcome }) => outcome === 'not-tried')
  const findings = [...new Set(own.map(({ to }) => to))].map((node) => {
    const itself = here.on(node)
    const [found, fix] = [
      "the node's own firewall closes it",
      openingCommand(facts, node, first.port, first.protocol),
    ] as const
    return isVital(first) ? itself.blocks(found, fix) : itself.warns(found, fix)
  })
  if (closed.length > 0) {
    const found = `${closed.length} of ${paths.length} connections failed: ${firstFew(closed.map((path) => `${ends(path)} (${path.outcome})`))}`
    findings.push(isVital(first) ? here.blocks(found, open) : here.warns(found, open))
  }
  for (const [why, those] of Map.groupBy(untried, (path) => path.why ?? '')) {
    const found = `not tried: ${firstFew(those.map(ends))}: ${why}`
    const fix = first.protocol === 'icmp' ? 'install ping there, to check it. Cilium works without it' : open
    findings.push(otherEvidence(here, first, found, those, facts) ?? worst(found, fix))
  }
  return findings.length > 0 ? findings : [here.fine(`all ${paths.length} connections worked`)]
}

/** For a port that could not be tried: a tunnel that uses it today, or the nodes' firewall rules. */
function otherEvidence(
  here: About,
  { protocol, port }: Path,
  found: string,
  those: readonly Path[],
  facts: Facts,
): Finding | null {
  const carries = (link: string) => protocol === 'udp' && those.every(({ to }) => usesPort(facts, to, link, port))
  if (carries(flannelVxlan)) return here.fine('flannel uses it today')
  if (carries('cilium_vxlan')) return here.fine("Cilium's tunnel uses it already")
  if (protocol === 'icmp') return null
  const byRules = those.map(({ to, address }) => firewallVerdict(facts, to, address, port, protocol))
  return byRules.every((verdict) => verdict === 'open')
    ? here.unsure(
        `${found}. The nodes' own firewalls allow it`,
        'if there is a firewall between the nodes, make sure that it allows this port',
      )
    : null
}

const usesPort = (facts: Facts, node: string, name: string, port: number) =>
  facts.nodes[node]?.network.links.some((link) => link.name === name && link.up && link.vxlanPort === port) === true

/** Every port between the nodes that K3s uses and Cilium will use. Each was tried. */
export function portsOpen(facts: Facts): Finding[] {
  const check = about('ports-open', 'the ports between the nodes are open')
  if (Object.keys(facts.nodes).length === 1) return [check.fine('there is only one node')]
  // sameUplink blocks with the true reason: these paths were never meant to work.
  if (otherTunnelEnds(facts).length > 0) return []
  if (facts.paths === undefined) return [check.unknown('the saved facts lack "paths"', readAgain)]
  const among = facts.paths.filter(({ to }) => facts.nodes[to] !== undefined)
  const groups = Map.groupBy(among, (path) => `${path.what} ${path.protocol} ${path.port}`)
  return [...groups.values()].flatMap((paths) => judge(paths[0]?.what ?? '', paths, facts))
}

/**
 * Cilium marks a tunnel's packets with the pod's identity. One identity in 256 then looks like Tailscale's own mark, whose packets
 * must leave outside the VPN: docs/facts/cilium.md#tailscale
 */
export function tunnelStaysInTailscale(facts: Facts): Finding[] {
  if (Object.keys(facts.nodes).length === 1) return []
  return Object.values(facts.nodes).flatMap(({ name, network: { rules } }) => {
    const first = (pattern: RegExp) => Number.parseInt(rules.find((rule) => pattern.test(rule)) ?? '', 10)
    const bypass = first(/ fwmark 0x80000\/0xff0000 /)
    if (Number.isNaN(bypass) || !clusterDevice(facts, name)?.name.startsWith('tailscale')) return []
    const here = about('tailscale-tunnel', "Cilium's tunnel stays inside Tailscale").on(name)
    return first(/ fwmark 0x400\/0xf00 lookup 52\b/) < bypass
      ? here.fine('a routing rule keeps it there')
      : here.warns(
          "about one workload in 256 gets a packet mark that Tailscale uses too. Its pods can't reach other nodes (cilium#36104)",
          `on ${name}, now and at every boot: ip rule add fwmark 0x400/0xf00 lookup 52 priority ${Math.min(bypass - 1, 5199)}`,
        )
  })
}

/**
 * Every node reaches the others without a gateway. autoDirectNodeRoutes makes routes to the nodes' addresses, and the kernel accepts
 * only next hops in the node's own network: docs/facts/cilium.md#native-routing
 */
export function oneSegment(facts: Facts): Finding[] {
  const check = about('one-segment', 'all nodes are in the same network segment')
  const found = Object.values(facts.nodes).flatMap(({ name, network }) => {
    const own = network.links
      .filter((link) => !/^(cilium_|lxc|cni|flannel)/.test(link.name))
      .flatMap((link) => link.addresses)
    const far = facts.kube.nodes.filter(
      (other) => other.name !== name && !own.some((address) => isInCidr(other.internalIp, address)),
    )
    return far.length === 0
      ? []
      : check
          .on(name)
          .blocks(
            `${far.map((other) => `${other.name} (${other.internalIp})`).join(', ')} can be reached only through a gateway`,
            'keep the tunnel. Native routing would need other means, such as BGP, which this runbook does not set up',
          )
  })
  return orFine(found, check, 'no node needs a gateway to reach another')
}
