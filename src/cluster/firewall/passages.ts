/** The ways of a connection through a node, and what each of netfilter's hooks sees of it with each datapath. Pure. */
import { isInCidr } from '../../model/facts/cidr.ts'
import { flannelBridge } from '../flannel/names.ts'
import { routesInBpf, servesServices } from '../values/datapath.ts'
import type { Datapath, Port } from './datapath.ts'
import { type BaseChain, type Field, type Packet, portRange, type Reached, valuesOf } from './rules.ts'
import type { ServedPort } from './served-ports.ts'
import { addressesIn, type Freedom, type Side } from './sides.ts'

/*
 * Cilium's programs are at tc's ingress, which the kernel runs before every hook of netfilter, also before the ingress
 * hook of nftables. Without kube-proxy they translate a Service there, and send it on to another node at once. For a pod
 * of the same node the translated packet goes up the stack, unless eBPF host routing is on: then only packets to and from
 * the node itself do. In FORWARD, Cilium puts its chain first, and accepts all from lxc+ and to cilium_host. Its tunnel
 * is kept out of conntrack.
 *
 * Source: Cilium 1.19.4 bpf/bpf_host.c (handle_ipv4), bpf/lib/nodeport.h, pkg/datapath/iptables/iptables.go.
 */

type FreeField = 'source' | 'destination' | 'port' | 'protocol'
/** One connection of a passage. */
export type Choice = Partial<Pick<Packet, FreeField | 'assumed'>>

export interface Passage {
  free: Partial<Record<FreeField, Freedom>>
  /** null: the packet does not come to this chain. */
  seenBy(base: BaseChain, datapath: Datapath, choice: Choice): Packet | null
  /** Absent: every rule that drops. */
  counts?(closer: Reached, base: BaseChain): boolean
}

const hooks = {
  received: ['ingress', 'prerouting', 'input'],
  forwarded: ['ingress', 'prerouting', 'forward', 'postrouting'],
  sent: ['output', 'postrouting'],
}

export const isBeforeTranslation = ({ hook, priority }: BaseChain): boolean =>
  hook === 'ingress' || (hook === 'prerouting' && priority <= -100)

function packetOf({ family, address, strangers }: Side, given: Partial<Packet>): Packet {
  const { destination = address, port = '' } = given
  return {
    family,
    protocol: 'tcp',
    source: strangers.usual[0] ?? '',
    destination,
    port,
    originalDestination: destination,
    originalPort: port,
    in: '',
    out: '',
    state: ['new'],
    destinationType: destination === address ? 'local' : 'unicast',
    traits: [],
    assumed: [],
    ...given,
  }
}

function along(
  way: keyof typeof hooks,
  base: BaseChain,
  { isCilium, values }: Datapath,
  packet: Packet,
): Packet | null {
  if (!hooks[way].includes(base.hook)) return null
  if (way === 'forwarded' && (routesInBpf(values) || (isCilium && base.isSharedForward))) return null
  return hooks.received.includes(base.hook) ? { ...packet, out: '' } : packet
}

const podRangeOf = ({ podRanges }: Datapath, { family }: Side): string => podRanges[Number(family === 'ipv6')] ?? ''

/** A pod keeps its address if the range stays. */
function podAddress(datapath: Datapath, side: Side, chosen: string | null = null): string {
  const range = podRangeOf(datapath, side)
  return chosen !== null && isInCidr(chosen, range) ? chosen : range.replace(/0?\/\d+$/, '9')
}

/** From a stranger to a program of the node. */
export const toListener = (side: Side, { protocol, port, isTunnel }: Port): Passage => ({
  free: { source: side.strangers },
  seenBy(base, datapath, choice) {
    const state = [datapath.isCilium && isTunnel ? 'untracked' : 'new']
    const packet = packetOf(side, { in: side.link, protocol, port: `${port}`, state, ...choice })
    return along('received', base, datapath, packet)
  },
})

interface Placing {
  /** The cluster has no other node. */
  isAlone?: boolean
  /** The pod is on the host network of this node. */
  isOnHost?: boolean
}

/** From a stranger to the pod behind a port. */
export const toServedPort = (side: Side, served: ServedPort, { isAlone, isOnHost }: Placing = {}): Passage => ({
  free: { source: side.strangers },
  seenBy(base, datapath, choice) {
    const sent = { in: side.link, protocol: served.protocol, ...choice }
    const called = { destination: served.address ?? side.address, port: `${served.port}` }
    const way = isOnHost ? 'received' : 'forwarded'
    const out = datapath.isCilium ? 'cilium_host' : flannelBridge
    const destination = isOnHost ? side.address : podAddress(datapath, side)
    const toPod = { ...sent, out, destination, port: `${served.podPort}` }
    if (servesServices(datapath.values))
      return served.isLocal || isAlone || isOnHost ? along(way, base, datapath, packetOf(side, toPod)) : null
    if (isBeforeTranslation(base)) return packetOf(side, { ...sent, ...called })
    const translated = packetOf(side, {
      ...toPod,
      originalDestination: called.destination,
      originalPort: called.port,
      state: ['new', 'dnat'],
      traits: isOnHost ? [] : served.isLocal ? ['of-pod'] : ['of-pod', 'masqueraded'],
    })
    return along(way, base, datapath, translated)
  },
})

export type End = 'pods' | 'nodes' | 'outside'

const anyService: Passage['free'] = {
  // Cilium drops all other protocols.
  protocol: { usual: ['tcp', 'udp'], within: (named) => (named.endsWith('icmp') ? [named] : []) },
  port: { usual: ['9'], within: (named) => [`${portRange(named)[1]}`] },
}

/**
 * Whether a rule that happens to stop pods was written for them. One for a port or a ping in PREROUTING means the node's. And
 * pre-flight itself asks that a node which denies by default lets pods in.
 */
function isMeantForPods([client, server]: readonly [End, End], { conditions }: Reached, { hook }: BaseChain): boolean {
  const names = (...fields: Field[]) => conditions.some(({ field, isNegated }) => fields.includes(field) && !isNegated)
  if ((client === 'pods' && names('source', 'in')) || (server === 'pods' && names('destination', 'out'))) return true
  if (client === 'nodes' || server === 'nodes') return false
  if (client === server) return hook === 'forward' && !names('assumed')
  const isForNode = names('port') || valuesOf(conditions, 'protocol').some((one) => one.endsWith('icmp'))
  return !hooks.received.includes(hook) || !isForNode
}

/**
 * From or to a pod's own address, at any port.
 * @param flannelLink behind which the pod is today: the bridge, or a tunnel
 */
export function withPods(
  side: Side,
  [client, server]: readonly [End, End],
  today: Datapath,
  flannelLink: string,
): Passage {
  const within = (named: string) => addressesIn(named).filter((one) => isInCidr(one, podRangeOf(today, side)))
  const freedoms: Record<End, Freedom> = {
    pods: { usual: [podAddress(today, side)], within },
    nodes: { usual: [side.address], within: () => [] },
    outside: side.strangers,
  }
  const way = client === 'nodes' ? 'sent' : server === 'nodes' ? 'received' : 'forwarded'
  return {
    free: { ...anyService, source: freedoms[client], destination: freedoms[server] },
    counts: (closer, base) => isMeantForPods([client, server], closer, base),
    seenBy(base, datapath, choice) {
      const { isCilium } = datapath
      if (isCilium && client === server) return null
      const addressOf = (end: End, chosen = freedoms[end].usual[0] ?? '') =>
        end === 'pods' ? podAddress(datapath, side, chosen) : chosen
      const linkOf = (end: End, ofCilium: string, ofFlannel = flannelLink) =>
        ({ pods: isCilium ? ofCilium : ofFlannel, nodes: '', outside: side.link })[end]
      const packet = packetOf(side, {
        ...choice,
        source: addressOf(client, choice.source),
        destination: addressOf(server, choice.destination),
        in: linkOf(client, flannelLink === flannelBridge ? 'lxc0' : 'cilium_vxlan'),
        out: linkOf(server, 'cilium_host', client === server ? flannelBridge : flannelLink),
        traits: isCilium ? [] : ['of-pod'],
      })
      return along(way, base, datapath, packet)
    },
  }
}
