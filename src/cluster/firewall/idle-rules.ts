/** Rules that lose their effect although nothing opens today, such as a mark, a log or a translation. Pure. */
import { sha256 } from '../../engine/json.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { flannelBridge, flannelInterfaces } from '../flannel/names.ts'
import { nodePortsOf } from '../k3s/service-flags.ts'
import { routesInBpf, servesServices } from '../values/datapath.ts'
import { bridgeChainsOf, copiesIn, type Firewall, nftChainsOf } from './firewall.ts'
import { elementsOf } from './nft-rule.ts'
import type { Cause, Transition } from './openings.ts'
import { isBeforeTranslation } from './passages.ts'
import {
  type BaseChain,
  type Condition,
  dropperOf,
  type Field,
  type Packet,
  portRange,
  type Reached,
  reachedFrom,
} from './rules.ts'

const longestName = 160

/**
 * In `accept`. It is one word, so that it can be copied from any terminal.
 * @param rule with its table, as `Rule.text` has it
 */
export function ruleName(rule: string): string {
  const word = rule.replace(/[^\w.:/!+*=,-]+/g, '_')
  return `firewall-rule:${word.length > longestName ? `${word.slice(0, longestName)}_${sha256(rule).slice(0, 8)}` : word}`
}

const valuesOf = (conditions: readonly Condition[], ...fields: Field[]): string[] =>
  conditions.flatMap(({ field, values, isNegated }) => (fields.includes(field) && !isNegated ? values : []))

const namesRange = (conditions: readonly Condition[], ranges: readonly string[]): boolean =>
  valuesOf(conditions, 'source', 'destination').some((one) => ranges.some((range) => isInCidr(one, range)))

const namesCilium = (conditions: readonly Condition[]): boolean =>
  valuesOf(conditions, 'in', 'out').some((name) => /^(lxc|cilium)/.test(name))

const isOfFlannel = (name: string): boolean =>
  flannelInterfaces.some((link) => link === name || (/.\*$/.test(name) && link.startsWith(name.slice(0, -1))))

/** It is for packets that come from outside with a pod's address. No honest connection meets it, so none is seen to open. */
const isAgainstForgery = (conditions: readonly Condition[], podRanges: readonly string[]): boolean =>
  valuesOf(conditions, 'in').some((name) => !isOfFlannel(name)) &&
  valuesOf(conditions, 'source').some((one) => podRanges.some((range) => isInCidr(one, range)))

/** So many pods stand for all that a rule names. */
const mostClients = 8

/** Whether a rule stops a pod on its way to a ClusterIP. Cilium translates that address before netfilter: bpf/bpf_lxc.c */
function closesClusterIp({ kube }: Facts, base: BaseChain, { rule, conditions }: Reached): boolean {
  const isEarly = isBeforeTranslation(base)
  const named = valuesOf(conditions, isEarly ? 'destination' : 'originalDestination')
  const sources = valuesOf(conditions, 'source')
  const isAmong = (ranges: readonly string[], address: string) => ranges.some((range) => isInCidr(address, range))
  if (named.length === 0) return false
  const clientsOf = (isIpv6: boolean) =>
    kube.pods
      .flatMap(({ hostNetwork, ip, ip6 }) => (hostNetwork ? [] : ((isIpv6 ? ip6 : ip) ?? [])))
      .filter((address) => sources.length === 0 || isAmong(sources, address))
      .slice(0, mostClients)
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

function causeOf({ facts, from, to, served }: Transition, base: BaseChain, reached: Reached): Cause | null {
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
  if (!isForwarding) return null
  if (rule.action.kind === 'drop') {
    if (from.isCilium) return null
    if (closesClusterIp(facts, base, reached)) return 'cluster-ip'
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

export function idleRules(transition: Transition, { chains }: Firewall): { rule: string; cause: Cause }[] {
  const isCopied = copiesIn(chains)
  return chains.flatMap((base) => {
    const ofKind = (...kinds: string[]) => base.reached.filter(({ rule }) => kinds.includes(rule.action.kind))
    return [
      ...ofKind('other', 'drop').flatMap((one) => {
        const cause = causeOf(transition, base, one)
        return cause === null || (cause === 'forward' && isCopied(one)) ? [] : [{ rule: one.rule.text, cause }]
      }),
      ...forFormerPort(transition, ofKind('other')).map((rule) => ({ rule, cause: 'tunnel' as const })),
    ]
  })
}

/**
 * Rules of nftables for flannel's interfaces or a range that goes, in chains that have no rule of that kind for Cilium's pods.
 * Those that drop are judged by what opens. One that accepts has no effect in a chain that drops nothing.
 */
export function nftRulesForFlannel(node: NodeFacts, gone: readonly string[], podRanges: readonly string[]): string[] {
  const found = nftChainsOf(node).chains.flatMap((base) => {
    const rules = reachedFrom(base).map(({ rule }) => rule)
    const forCilium = rules.filter(({ conditions }) => namesCilium(conditions) || namesRange(conditions, podRanges))
    const covered = new Set(forCilium.map(({ action }) => JSON.stringify(action)))
    const drops = rules.some(({ action }) => action.kind === 'drop')
    return rules
      .filter(({ action }) => drops || action.kind !== 'accept')
      .filter(({ action }) => action.kind !== 'drop' && !covered.has(JSON.stringify(action)))
      .filter(({ conditions }) => valuesOf(conditions, 'in', 'out').some(isOfFlannel) || namesRange(conditions, gone))
  })
  return [...new Set(found.map(({ text }) => text))]
}

const namesFlannelBridge = (conditions: readonly Condition[]): boolean =>
  valuesOf(conditions, 'assumed').some((text) =>
    [...text.matchAll(/\b[io]br(?:idge)?name (\{[^{}]*\}|"[^"]*")/g)].some(([, names = '']) =>
      elementsOf(names).some(isOfFlannel),
    ),
  )

/**
 * Rules of bridge tables for flannel's bridge, any veth or the pods' addresses. Cilium's pods are on no bridge. One that accepts
 * has no effect in a chain that drops nothing.
 */
export function bridgeRulesForPods(node: NodeFacts, podRanges: readonly string[]): string[] {
  const isForPods = (conditions: readonly Condition[]) =>
    namesFlannelBridge(conditions) ||
    valuesOf(conditions, 'in', 'out').includes('veth*') ||
    namesRange(conditions, podRanges)
  const found = bridgeChainsOf(node).flatMap((base) => {
    const reached = reachedFrom(base)
    const drops = reached.some(({ rule }) => rule.action.kind === 'drop')
    return reached.filter(
      ({ rule: { action }, conditions }) =>
        (['drop', 'other'].includes(action.kind) || (drops && action.kind === 'accept')) && isForPods(conditions),
    )
  })
  return [...new Set(found.map(({ rule }) => rule.text))]
}

const podSides: Partial<Record<Field, string>> = { source: 'from', in: 'from', destination: 'to', out: 'to' }

/**
 * Rules for Cilium's interfaces or its own range, unless a rule at the same hook does the same to flannel's pods. Those in the
 * FORWARD that Kubernetes uses have no effect today, and neither has one that accepts in a chain that drops nothing.
 * @param gone Cilium's pod range, if it has its own
 */
export function rulesForCilium({ chains }: Firewall, gone: string | undefined, podRanges: readonly string[]): string[] {
  const isKept = (value: string) =>
    isOfFlannel(value) || podRanges.some((range) => isInCidr(value, range) || isInCidr(range, value))
  // lxcbr0 is LXC's.
  const goes = (value: string) =>
    /^(lxc(?!br)|cilium(?!_wg))/.test(value) || (gone !== undefined && isInCidr(value, gone))
  const names = (pods: typeof goes, { field, values }: Condition) => field in podSides && values.some(pods)
  const isLost = (one: Condition) => names(goes, one) && !names(isKept, one)
  const forAnyPod = (one: Condition) =>
    JSON.stringify(names(goes, one) || names(isKept, one) ? [podSides[one.field], one.isNegated] : one)
  const deedOf = ({ action, text }: Reached['rule']) => (action.kind === 'other' ? text.split(' -j ')[1] : action.kind)
  const all = chains.flatMap((base) => base.reached.map((one) => ({ ...one, base })))
  const staying = all.filter(({ conditions }) => !conditions.some(isLost))
  const lost = all.filter(({ base, rule, conditions }) => {
    const isAccepting = rule.action.kind === 'accept'
    if (!rule.conditions.some(isLost) || base.isSharedForward) return false
    if (isAccepting && !base.reached.some((one) => one.rule.action.kind === 'drop')) return false
    const own = new Set(conditions.map(forAnyPod))
    return !staying.some(
      (other) =>
        // An accepting rule counts only in its own chain. Any other must name the pods, or a rule before it may accept them.
        (isAccepting
          ? other.base === base
          : other.base.hook === base.hook && other.conditions.some((one) => names(isKept, one))) &&
        deedOf(other.rule) === deedOf(rule) &&
        other.conditions.every((one) => own.has(forAnyPod(one))),
    )
  })
  return [...new Set(lost.map(({ rule }) => rule.text))]
}
