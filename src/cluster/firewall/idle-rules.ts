/** Rules that lose their effect although nothing opens today, such as a mark, a log or a translation. Pure. */
import { sha256 } from '../../engine/json.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { flannelBridge, flannelInterfaces } from '../flannel/names.ts'
import { nodePortsOf } from '../k3s/service-flags.ts'
import { routesInBpf, servesServices } from '../values/datapath.ts'
import { copiesIn, type Firewall } from './firewall.ts'
import { howToCopy } from './how-to-copy.ts'
import type { Cause, NamedRule, Transition } from './openings.ts'
import { isBeforeTranslation } from './passages.ts'
import { type BaseChain, type Condition, dropperOf, type Packet, portRange, type Reached, valuesOf } from './rules.ts'
import { addressesIn } from './sides.ts'

const longestName = 160

/**
 * In `accept`. It is one word, so that it can be copied from any terminal.
 * @param rule with its table, as `Rule.text` has it
 */
export function ruleName(rule: string): string {
  const word = rule.replace(/[^\w.:/!+*=,-]+/g, '_')
  return `firewall-rule:${word.length > longestName ? `${word.slice(0, longestName)}_${sha256(rule).slice(0, 8)}` : word}`
}

export const namesRange = (conditions: readonly Condition[], ranges: readonly string[]): boolean =>
  valuesOf(conditions, 'source', 'destination').some((one) => ranges.some((range) => isInCidr(one, range)))

const namesCilium = (conditions: readonly Condition[]): boolean =>
  valuesOf(conditions, 'in', 'out').some((name) => /^(lxc|cilium)/.test(name))

export const isOfFlannel = (name: string): boolean =>
  flannelInterfaces.some((link) => link === name || (/.\*$/.test(name) && link.startsWith(name.slice(0, -1))))

/** It is for packets that come from outside with a pod's address. No honest connection meets it, so none is seen to open. */
const isAgainstForgery = (conditions: readonly Condition[], podRanges: readonly string[]): boolean =>
  valuesOf(conditions, 'in').some((name) => !isOfFlannel(name)) &&
  valuesOf(conditions, 'source').some((one) => podRanges.some((range) => isInCidr(one, range)))

/** Whether a rule stops a pod on its way to a ClusterIP. Cilium translates that address before netfilter: bpf/bpf_lxc.c */
function closesClusterIp(
  { facts: { kube }, from }: Transition,
  base: BaseChain,
  { rule, conditions }: Reached,
): boolean {
  const isEarly = isBeforeTranslation(base)
  const named = valuesOf(conditions, isEarly ? 'destination' : 'originalDestination')
  const sources = valuesOf(conditions, 'source')
  const isAmong = (ranges: readonly string[], address: string) => ranges.some((range) => isInCidr(address, range))
  if (named.length === 0) return false
  const clientsOf = (isIpv6: boolean) =>
    [...sources, ...from.podRanges]
      .flatMap((range) => addressesIn(range).slice(0, 1))
      .filter((address) => address.includes(':') === isIpv6 && isAmong(from.podRanges, address))
  const packetsTo = (address: string, protocol: string, port: string): Packet[] =>
    clientsOf(address.includes(':')).map((source) => ({
      family: address.includes(':') ? 'ipv6' : 'ipv4',
      protocol,
      source,
      // After the translation, any pod stands for the server.
      destination: isEarly ? address : source,
      port,
      originalDestination: address,
      originalPort: port,
      in: flannelBridge,
      out: isEarly ? '' : flannelBridge,
      state: isEarly ? ['new'] : ['new', 'dnat'],
      destinationType: 'unicast',
      traits: ['of-pod'],
      assumed: [],
    }))
  return kube.services.some(({ clusterIp, clusterIp6, ports }) =>
    [clusterIp, clusterIp6]
      .flatMap((address) => (address && isAmong(named, address) ? address : []))
      .flatMap((address) =>
        ports.flatMap(({ protocol, port }) => packetsTo(address, protocol.toLowerCase(), `${port}`)),
      )
      .some((packet) => dropperOf(base, packet) === rule),
  )
}

/** For a rule on the packets of a node's own programs. Without kube-proxy, Cilium translates a ClusterIP in their sockets. */
function namesClusterIp({ kube }: Facts, { priority }: BaseChain, conditions: readonly Condition[]): boolean {
  const named = valuesOf(conditions, priority < -100 ? 'destination' : 'originalDestination')
  return kube.services.some(({ clusterIp, clusterIp6 = null }) =>
    named.some((range) => isInCidr(clusterIp, range) || isInCidr(clusterIp6, range)),
  )
}

function causeOf(transition: Transition, base: BaseChain, reached: Reached): Cause | null {
  const { facts, from, to, served } = transition
  const { rule, conditions } = reached
  const begins = (does: typeof routesInBpf) => does(to.values) && !does(from.values)
  const ranges = valuesOf(conditions, isBeforeTranslation(base) ? 'port' : 'originalPort').map(portRange)
  const isForwarding = base.hook !== 'input' && base.hook !== 'output'
  if (isForwarding && begins(servesServices)) {
    const nodePorts = nodePortsOf(facts)
    const isServed = ([first, last]: [number, number]) => served.some(({ port }) => port >= first && port <= last)
    // It would not close the next Service either.
    const isForLater = ([first, last]: [number, number]) =>
      first <= nodePorts.last && last >= nodePorts.first && (first < last || !isServed([first, last]))
    if (ranges.some(rule.action.kind === 'drop' ? isForLater : isServed)) return 'services'
  }
  if (base.hook === 'output')
    return rule.action.kind === 'drop' && begins(servesServices) && namesClusterIp(facts, base, conditions)
      ? 'services'
      : null
  if (!isForwarding) return null
  if (rule.action.kind === 'drop') {
    if (from.isCilium) return null
    if (closesClusterIp(transition, base, reached)) return 'cluster-ip'
    return base.isSharedForward && isAgainstForgery(conditions, from.podRanges) ? 'forward' : null
  }
  if (!namesRange(conditions, to.podRanges) && !namesCilium(conditions)) return null
  if (base.isSharedForward) return from.isCilium ? null : 'forward'
  return begins(routesInBpf) ? 'host-routing' : null
}

/** Rules for flannel's port, unless the same rule is there for Cilium's. */
function forFormerPort({ from, to }: Transition, reached: readonly Reached[]): string[] {
  const [former, next] = [from, to].map(({ listeners }) => listeners.find(({ protocol }) => protocol === 'udp')?.port)
  const naming = (port?: number) => reached.filter(({ rule }) => valuesOf(rule.conditions, 'port').includes(`${port}`))
  if (from.isCilium || next === undefined || naming(next).length > 0) return []
  return naming(former).map(({ rule }) => rule.text)
}

export function idleRules(transition: Transition, { node, chains }: Firewall): (NamedRule & { cause: Cause })[] {
  const isCopied = copiesIn(chains)
  const named = (rule: string, cause: Cause) => ({ node: node.name, rule, cause, commands: [] })
  return chains.flatMap((base) => {
    const ofKind = (...kinds: string[]) => base.reached.filter(({ rule }) => kinds.includes(rule.action.kind))
    return [
      ...ofKind('other', 'drop').flatMap((one) => {
        const cause = causeOf(transition, base, one)
        if (cause !== 'forward') return cause === null ? [] : named(one.rule.text, cause)
        if (isCopied(one)) return []
        return { ...named(one.rule.text, cause), commands: howToCopy(transition, node, base, one.rule) }
      }),
      ...forFormerPort(transition, ofKind('other')).map((rule) => named(rule, 'tunnel')),
    ]
  })
}
