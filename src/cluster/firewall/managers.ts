/** What ufw and firewalld do with a packet, and the commands that make them let it in. Pure. */

import { isInCidr } from '../../model/facts/cidr.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import type { FirewallFacts } from '../host/firewall.ts'
import { forFirewalld } from './firewall.ts'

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
export function isFor(to: string, { port, protocol }: Packet): boolean {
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
  if (own !== undefined) return [own]
  return zones.filter(({ sources, target }) => device !== undefined && sources.length === 0 && target !== 'ACCEPT')
}

function byZone({ target, ports, richRules }: Zone, packet: Packet): Verdict {
  const accepted = richRules.map((rule) => /^rule family="ipv[46]" source address="([^"]+)" accept$/.exec(rule)?.[1])
  if (target === 'ACCEPT' || ports.some((one) => isFor(one.replace('-', ':'), packet))) return 'open'
  if (accepted.some((range) => range !== undefined && isInCidr(packet.source, range))) return 'open'
  return accepted.includes(undefined) ? 'unknown' : 'closed'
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

interface Wording {
  /** @param allow the command up to the rule's conditions */
  ufw(allow: string, stopped: readonly Packet[]): string[]
  /** The options of one firewall-cmd. */
  firewalld(zones: readonly Zone[], stopped: Packet): string[]
}

/** The commands for each firewall that stops one of the packets. */
function commandsFor({ firewall }: NodeFacts, packets: readonly Packet[], wording: Wording): string {
  const { ufw, firewalld } = firewall ?? {}
  const commands: string[] = []
  const stopped = packets.filter((packet) => ufw && byUfw(ufw, packet) !== 'open')
  // A new rule comes last, behind one that denies.
  const allow = stopped.some((packet) => ufw && ruleFor(ufw, packet)) ? 'ufw prepend allow' : 'ufw allow'
  if (stopped.length > 0) commands.push(...wording.ufw(allow, stopped))
  const options = packets.flatMap((packet) =>
    firewalld && byFirewalld(firewalld, packet) !== 'open' ? wording.firewalld(firewalld, packet) : [],
  )
  return [...commands, ...[...new Set(options)].map(forFirewalld)].join(' && ')
}

/** Lets everything in from the packets' sources. */
export const trustingCommands = (node: NodeFacts, packets: readonly Packet[]): string =>
  commandsFor(node, packets, {
    ufw: (allow, stopped) => stopped.map(({ source }) => `${allow} from ${source}`),
    firewalld(zones, packet) {
      const { source } = packet
      const [zone] = zonesFor(zones, packet)
      // A source that has a zone keeps it.
      const rule = `rule family="${source.includes(':') ? 'ipv6' : 'ipv4'}" source address="${source}" accept`
      return [zone ? `--zone=${zone.name} --add-rich-rule='${rule}'` : `--zone=trusted --add-source=${source}`]
    },
  })

/** Opens one port to the packets' sources. */
export function openingCommands(node: NodeFacts, packets: readonly Packet[]): string {
  const { port, protocol } = packets[0] ?? {}
  const sources = packets.map(({ source }) => source).join(' ')
  return commandsFor(node, packets, {
    ufw: (allow) => [`for node in ${sources}; do ${allow} proto ${protocol} from $node to any port ${port}; done`],
    firewalld: (zones, packet) =>
      zonesFor(zones, packet).map(({ name }) => `--zone=${name} --add-port=${port}/${protocol}`),
  })
}
