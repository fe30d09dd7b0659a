/** What Cilium's range of NodePorts takes from a node. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew, namesOf, orFine, readAgain } from '../../model/steps/finding.ts'
import {
  defaultNodePorts,
  kubeProxyRuns,
  nodePortsOf,
  type PortRange,
  portRangeOf,
  rangeText,
} from '../k3s/service-flags.ts'
import { wordsAt } from './devices.ts'
import type { Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

/*
 * An agent reserves the part of the range that overlaps the ephemeral ports, or exits without autoProtectPortRange.
 * Translated connections use the ports above the range. Source: Cilium 1.19.4
 * pkg/kpr/initializer/kube_proxy_replacement.go, bpf/lib/nodeport_egress.h.
 */

export const portsLeft: Check = about('node-port-range', "Cilium's NodePorts leave the nodes enough ports")

const lastPort = 65_535
/** With fewer ports, a node under little load runs out of them. */
const fewestPorts = 1_000
const fewPorts = 10_000
/** Linux's default. */
const usualEphemeral: PortRange = { first: 32_768, last: 60_999 }

/** null: the agent does not start with this `nodePort.range`. */
export function ciliumNodePorts(values: Values): PortRange | null {
  const words = wordsAt(values, 'nodePort.range')
  if (words.length === 0) return defaultNodePorts
  const range = words.length === 2 ? portRangeOf(words.join('-')) : null
  return range && range.first < range.last ? range : null
}

const has = ({ first, last }: PortRange, port: number): boolean => port >= first && port <= last
const covers = (outer: PortRange, inner: PortRange): boolean => has(outer, inner.first) && has(outer, inner.last)

const ephemeralOf = ({ kernel }: NodeFacts): PortRange | null =>
  portRangeOf(kernel?.sysctls['net.ipv4.ip_local_port_range']?.replace(/\s+/, '-') ?? '')

const reservedOf = ({ kernel }: NodeFacts): PortRange[] =>
  (kernel?.sysctls['net.ipv4.ip_local_reserved_ports'] ?? '').split(',').flatMap((one) => portRangeOf(one) ?? [])

function freePorts({ first, last }: PortRange, taken: readonly PortRange[]): number {
  let free = 0
  for (let port = first; port <= last; port++) if (!taken.some((range) => has(range, port))) free++
  return free
}

type Trouble = readonly [level: 'blocks' | 'warns', what: string]

const ifFew = (ports: number, what: string): Trouble | null =>
  ports < fewPorts ? [ports < fewestPorts ? 'blocks' : 'warns', what] : null

/** As `checkNodePortAndEphemeralPortRanges` in Cilium's pkg/kpr/initializer. */
function troubleOn(node: NodeFacts, range: PortRange, values: Values): Trouble | null {
  const [ephemeral, reserved] = [ephemeralOf(node) ?? usualEphemeral, reservedOf(node)]
  const theirs = `the ephemeral ports ${rangeText(ephemeral)}`
  if (range.last < ephemeral.first) return null
  if (range.first > ephemeral.last)
    return ['blocks', `Cilium's agent exits, because the NodePort range lies above ${theirs}`]
  if (reserved.some((one) => covers(one, range))) return null
  if (String(valueAt(values, 'nodePort.autoProtectPortRange')) === 'false')
    return [
      'blocks',
      `Cilium's agent exits, because nodePort.autoProtectPortRange is false and the range overlaps ${theirs}`,
    ]
  const free = freePorts(ephemeral, [...reserved, range])
  const effect = free === 0 ? ': the node opens no connection, not even to the API' : ''
  return ifFew(free, `Cilium's agent reserves the NodePort range, and ${free} of ${theirs} are left${effect}`)
}

/** Cilium translates source ports to those above its range. */
const translationTrouble = ({ last }: PortRange): Trouble | null =>
  last === lastPort
    ? ['blocks', "no port is left above the NodePort range for NAT, so Cilium's agent can't build its programs"]
    : ifFew(lastPort - last, `only ${lastPort - last} ports are left above the NodePort range for NAT`)

/** @param former only the NodePorts in this range count */
function namesOutside({ kube }: Facts, range: PortRange, former?: PortRange): string[] {
  const isOutside = (port: number) => !has(range, port) && (former === undefined || has(former, port))
  const outside = kube.services.filter(({ ports }) => ports.some(({ nodePort }) => nodePort && isOutside(nodePort)))
  return outside.map(({ namespace, name }) => `${namespace}/${name}`)
}

/** Those that answer on 127.0.0.1 today, by kube-proxy or by the installed Cilium, and would not with this range. */
function loopbackLost(facts: Facts, range: PortRange): string[] {
  if (kubeProxyRuns(facts)) return namesOutside(facts, range)
  const { config } = facts.kube.cilium
  if (config?.['kube-proxy-replacement'] !== 'true') return []
  const installed = ciliumNodePorts({ nodePort: { range: config['node-port-range'] ?? '' } })
  return installed ? namesOutside(facts, range, installed) : []
}

const servicesOutside = (facts: Facts, range: PortRange): string => firstFew(namesOutside(facts, range))

function narrowing(facts: Facts, range: PortRange): string {
  const { first, last } = defaultNodePorts
  const narrow = { first: Math.min(range.first, first), last }
  const ports = `make the ephemeral ports ${rangeText(usualEphemeral)} again: sysctl net.ipv4.ip_local_port_range`
  if (range.last <= last) return ports
  if (!covers(nodePortsOf(facts), range)) return `write nodePort.range: "${narrow.first},${last}" in Cilium's values`
  const outside = servicesOutside(facts, narrow)
  const move = outside ? `give ${outside} NodePorts up to ${last}. Then ` : ''
  return `${move}set service-node-port-range to ${rangeText(narrow)} on the servers, also under kube-apiserver-arg, and restart K3s. Or keep kube-proxy`
}

export function nodePortsFit(facts: Facts, values: Values): Finding[] {
  const [range, ofK3s] = [ciliumNodePorts(values), nodePortsOf(facts)]
  const asK3s = `write nodePort.range: "${ofK3s.first},${ofK3s.last}" in Cilium's values`
  if (range === null) {
    const given = JSON.stringify(valueAt(values, 'nodePort.range'))
    return [portsLeft.blocks(`nodePort.range is ${given}. Cilium's agent needs two ports, the lower first`, asK3s)]
  }
  const nodes = Object.values(facts.nodes)
  const told = ([level, what]: Trouble, on = '') =>
    portsLeft[level](`NodePorts are ${rangeText(range)}. ${on}${what}`, narrowing(facts, range))
  const troubled = nodes.flatMap((node) => {
    const trouble = troubleOn(node, range, values)
    return trouble ? [{ name: node.name, trouble }] : []
  })
  const found = [...Map.groupBy(troubled, ({ trouble }) => trouble[1]).values()].flatMap((those) =>
    those[0] ? told(those[0].trouble, `On ${firstFew(those.map(({ name }) => name))}, `) : [],
  )
  const translation = translationTrouble(range)
  if (translation) found.push(told(translation, 'In Cilium, '))
  if (!covers(range, ofK3s)) {
    const outside = servicesOutside(facts, range)
    const detail = `K3s gives NodePorts from ${rangeText(ofK3s)}, and Cilium expects ${rangeText(range)}. NodePorts outside Cilium's range do not answer on 127.0.0.1, and can clash with a node's own connections${outside && `: ${outside}`}`
    const fix = "give both the same range: service-node-port-range in K3s, nodePort.range in Cilium's values"
    const lost = loopbackLost(facts, range)
    found.push(
      lost.length > 0 ? portsLeft.harms(namesOf('loopback-port', lost), detail, fix) : portsLeft.warns(detail, fix),
    )
  }
  if (found.length === 0 && range.last > defaultNodePorts.last && nodes.some((node) => ephemeralOf(node) === null))
    return [portsLeft.unsure("the saved facts do not have the nodes' ephemeral ports", readAgain)]
  return orFine(found, portsLeft, rangeText(range))
}
