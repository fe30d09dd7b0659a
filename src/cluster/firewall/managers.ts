/** What ufw and firewalld do with a packet, and the commands that change that. Pure. */

import { readableCommand } from '../../base/quote.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import type { FirewallFacts } from '../host/firewall.ts'

/*
 * K3s asks firewalld and ufw to trust its own range. A final REJECT in INPUT may not show on flannel, because
 * kube-router's rules accept pods first. With WireGuard, a packet of the tunnel passes INPUT twice: on the uplink, and
 * on cilium_wg0. Cilium keeps it out of conntrack, so a rule for the state NEW does not match it.
 */

type Ufw = NonNullable<FirewallFacts['ufw']>
type Zone = NonNullable<FirewallFacts['firewalld']>[number]
export type Verdict = 'open' | 'closed' | 'unknown'

export interface Packet {
  /** An address or a range. */
  source: string
  port: number
  protocol: string
  /** The interface on which it arrives. undefined: not known, as each pod has its own. */
  device: string | undefined
}

const bare = (text: string): string => text.replace(/ on \S+/, '').replace(/ \(v6\)/, '')

/** Whether a range or address of ufw includes another one. `Anywhere` includes all of its family. */
const includes = (outer: string, inner: string): boolean =>
  bare(outer) === 'Anywhere' ? inner.includes(':') === outer.includes('(v6)') : isInCidr(inner, bare(outer))

/** Whether `8472/udp`, `2379:2380/tcp`, `22` or `Anywhere` includes a port. An address or interface may be added. */
function isFor(to: string, { port, protocol }: Packet): boolean {
  if (bare(to) === 'Anywhere') return true
  const [, ports, ofProtocol] = /^(?:[0-9a-f.:/]+ )?([\d:,]+)(?:\/(tcp|udp))?$/.exec(bare(to)) ?? []
  if (ports === undefined || (ofProtocol !== undefined && ofProtocol !== protocol)) return false
  return ports.split(',').some((range) => {
    const [from = 0, until] = range.split(':').map(Number)
    return port >= from && port <= (until ?? from)
  })
}

/** The first matching rule decides. */
const ruleFor = ({ rules }: Ufw, packet: Packet) =>
  rules.find(
    ({ to, from }) =>
      isFor(to, packet) &&
      includes(from, packet.source) &&
      [undefined, packet.device].includes(/ on (\S+)/.exec(to)?.[1]),
  )

const byUfw = (ufw: Ufw, packet: Packet): Verdict =>
  /^(allow|limit)/i.test(ruleFor(ufw, packet)?.action ?? ufw.incoming) ? 'open' : 'closed'

/**
 * The zone of the source decides, or else that of the interface, or else the default zone: firewalld.zones(5). Not every
 * release says which that is, so each that may be it counts.
 */
function zonesFor(zones: readonly Zone[], { source, device }: Packet): Zone[] {
  const own =
    zones.find(({ sources }) => sources.some((one) => isInCidr(source, one))) ??
    zones.find(({ interfaces }) => device !== undefined && interfaces.includes(device))
  return own ? [own] : zones.filter(({ sources, target }) => sources.length === 0 && target !== 'ACCEPT')
}

const acceptingRule =
  /^rule family="ipv[46]" source address="([^"]+)"(?: port port="([\d-]+)" protocol="(\w+)")? accept$/

function byZone({ target, ports, richRules }: Zone, packet: Packet): Verdict {
  const isAmong = (some: string) => isFor(some.replace('-', ':'), packet)
  const read = richRules.map((rule) => acceptingRule.exec(rule))
  const accepts = ([, range = '', some, protocol]: RegExpExecArray) =>
    isInCidr(packet.source, range) && (some === undefined || isAmong(`${some}/${protocol}`))
  if (target === 'ACCEPT' || ports.some(isAmong) || read.some((rule) => rule !== null && accepts(rule))) return 'open'
  return read.includes(null) ? 'unknown' : 'closed'
}

const worstOf = (verdicts: readonly Verdict[]): Verdict =>
  (['closed', 'unknown'] as const).find((one) => verdicts.includes(one)) ?? 'open'

function byFirewalld(zones: readonly Zone[], packet: Packet): Verdict {
  const deciding = zonesFor(zones, packet)
  return deciding.length === 0 ? 'unknown' : worstOf(deciding.map((zone) => byZone(zone, packet)))
}

/** unknown: the firewall did not answer, or has rules of a kind that is not read. */
export function firewallVerdict(node: NodeFacts | undefined, packet: Packet): Verdict {
  if (!node?.firewall || node.firewall.silent.length > 0) return 'unknown'
  const { ufw, firewalld } = node.firewall
  // There may still be other nftables rules.
  if (!ufw && !firewalld) return node.host.services.nftables === 'active' ? 'unknown' : 'open'
  return worstOf([ufw ? byUfw(ufw, packet) : 'open', firewalld ? byFirewalld(firewalld, packet) : 'open'])
}

/** @param line for one source, or for the variable of a loop over them */
const forEach = (sources: readonly string[], line: (source: string) => string): string =>
  sources.length === 1
    ? line(readableCommand(sources))
    : `for node in ${readableCommand(sources)}; do ${line('$node')}; done`

const familyOf = (address: string): string => (address.includes(':') ? 'ipv6' : 'ipv4')

/** For now and for later. A reload would empty iptables: policies are then open until kube-router's next sync. */
const forFirewalld = (option: string): string => `firewall-cmd ${option} && firewall-cmd --permanent ${option}`

const richRule = (zone: Zone | undefined, rule: string): string =>
  forFirewalld(`${zone ? `--zone=${readableCommand([zone.name])} ` : ''}--add-rich-rule="rule ${rule}"`)

/** A new rule comes last, behind one that denies. */
const allowIn = (ufw: Ufw, packets: readonly Packet[]): string =>
  packets.some((packet) => ruleFor(ufw, packet)) ? 'ufw prepend allow' : 'ufw allow'

export type ManagerCommands = Record<'ufw' | 'firewalld', string[]>

/** Lets everything in from the packet's source. */
export function trustingCommands({ firewall }: NodeFacts, packet: Packet): ManagerCommands {
  const { ufw, firewalld } = firewall ?? {}
  const source = readableCommand([packet.source])
  // A source that has a zone keeps it.
  const zone = firewalld?.find(({ sources }) => sources.some((one) => isInCidr(packet.source, one)))
  const inFirewalld = zone
    ? richRule(zone, `family=${familyOf(source)} source address=${source} accept`)
    : forFirewalld(`--zone=trusted --add-source=${source}`)
  return {
    ufw: ufw && byUfw(ufw, packet) !== 'open' ? [`${allowIn(ufw, [packet])} from ${source}`] : [],
    firewalld: firewalld && byFirewalld(firewalld, packet) !== 'open' ? [inFirewalld] : [],
  }
}

/** Opens one port to these sources, in each manager that stops one of them. The command line of ufw has no rules for ICMP. */
export function openingCommands(
  { firewall }: NodeFacts,
  sources: readonly string[],
  wanted: Omit<Packet, 'source'>,
): ManagerCommands {
  const { ufw, firewalld } = firewall ?? {}
  const { port, protocol } = wanted
  const packets = sources.map((source) => ({ ...wanted, source }))
  const isStoppedByUfw = ufw && protocol !== 'icmp' && packets.some((packet) => byUfw(ufw, packet) !== 'open')
  const inZones = packets.flatMap((packet) => {
    if (!firewalld || byFirewalld(firewalld, packet) === 'open') return []
    const deciding = zonesFor(firewalld, packet)
    // A command without a zone is for the default zone.
    return (deciding.length > 0 ? deciding : [undefined]).map((zone) => ({ zone, source: packet.source }))
  })
  const what = protocol === 'icmp' ? 'icmp-type name=echo-request' : `port port=${port} protocol=${protocol}`
  return {
    ufw: isStoppedByUfw
      ? [forEach(sources, (source) => `${allowIn(ufw, packets)} proto ${protocol} from ${source} to any port ${port}`)]
      : [],
    firewalld: [...Map.groupBy(inZones, ({ zone }) => zone)].map(([zone, some]) =>
      forEach(
        some.map(({ source }) => source),
        (source) => richRule(zone, `family=${familyOf(sources[0] ?? '')} source address=${source} ${what} accept`),
      ),
    ),
  }
}

/**
 * Closes a port that is open on an interface to all but these sources. Empty: the node has no manager.
 * @param packet of a stranger
 */
export function closingCommands(
  { firewall }: NodeFacts,
  admitted: readonly string[],
  packet: Packet & { device: string },
): string[] {
  const { ufw, firewalld } = firewall ?? {}
  const { port, protocol, device, source: stranger } = packet
  const inOrder = (deny: string, allow: (source: string) => string) =>
    admitted.length === 0 ? deny : `${deny} && ${forEach(admitted, allow)}`
  if (ufw) {
    const rule = (verb: string, source: string) =>
      `ufw prepend ${verb} in on ${readableCommand([device])} proto ${protocol} from ${source} to any port ${port}`
    return [inOrder(rule('deny', stranger.includes(':') ? '::/0' : '0.0.0.0/0'), (source) => rule('allow', source))]
  }
  // A negative priority puts a rule before the zone's open ports: firewalld.richlanguage(5).
  const [family, what] = [`family=${familyOf(stranger)}`, `port port=${port} protocol=${protocol}`]
  return zonesFor(firewalld ?? [], packet).map((zone) =>
    inOrder(richRule(zone, `priority=-1 ${family} ${what} drop`), (source) =>
      richRule(zone, `priority=-2 ${family} source address=${source} ${what} accept`),
    ),
  )
}
