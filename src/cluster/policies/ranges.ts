/**
 * Whom the ipBlocks of a rule name. Cilium matches no pod and no node by its address, and can say the same in other words only for
 * all pods, all nodes, or the API servers. Pure.
 */

import type { Entity, NodePolicy } from '../../access/kube/correction.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf, isDualStack } from '../../model/facts/ipv6.ts'
import { isOfServiceLb } from '../pods/turns.ts'
import { added, type Correction } from './correction.ts'
import { portKey } from './ends.ts'
import { type Enforcer, kubeRouter } from './enforcers.ts'
import { apiServers, senderAddress, translatedPorts } from './node-addresses.ts'
import { callOf } from './translation.ts'
import {
  areOpen,
  blocksIn,
  type Direction,
  directions,
  isPort,
  type Policy,
  type Rule,
  rulesOf,
  typesOf,
} from './verdict.ts'

export interface PlacedRule {
  direction: Direction
  rule: Rule
}

export const placedRules = (policy: Policy): PlacedRule[] =>
  directions
    .filter((direction) => typesOf(policy.spec).includes(direction))
    .flatMap((direction) => rulesOf(policy, direction).map((rule) => ({ direction, rule })))

/** Whether kube-router lets this address in, or all of a range. */
const isOpen = (rule: Rule, address: string): boolean =>
  areOpen(blocksIn(rule), (cidr) => isInCidr(address, cidr), kubeRouter)

/** Selectors and entities hold for IPv4 and IPv6 alike, so they say the same only if the ranges of both do. */
export const familiesOf = (facts: Facts): Facts[] =>
  isDualStack(facts.kube) ? [facts, inFamilyOf(facts, { ipv6: true })] : [facts]

const podRanges = (facts: Facts): string[] =>
  familiesOf(facts).flatMap(({ kube }) => kube.nodes.flatMap(({ podCidr }) => podCidr ?? []))

const nodeAddresses = (facts: Facts, direction: Direction): string[] =>
  familiesOf(facts)
    .flatMap((family) =>
      family.kube.nodes.map((node) => (direction === 'Ingress' ? senderAddress(family, node) : node.internalIp)),
    )
    .filter((address) => address !== '')

export function namesAllPods(facts: Facts, rule: Rule): boolean {
  const [ranges, exceptions] = [podRanges(facts), blocksIn(rule).flatMap(({ except }) => except)]
  const isWhole = (range: string) => isOpen(rule, range) && !exceptions.some((one) => isInCidr(one, range))
  return ranges.length > 0 && ranges.every(isWhole)
}

function namesAllNodes(facts: Facts, { direction, rule }: PlacedRule): boolean {
  const addresses = nodeAddresses(facts, direction)
  return addresses.length > 0 && addresses.every((one) => isOpen(rule, one))
}

/** Whether these ports of a rule have that port of a node. */
const hasPort = (ports: Rule['ports'], port: { port: number; protocol: string }): boolean =>
  ports.length === 0 || ports.some((one) => isPort(one, callOf({ kind: 'address', address: '' }, port), kubeRouter))

const lastPort = 65_535

/**
 * A rule's ports without the NodePorts and host ports. Cilium judges these by the node, so at the pod's own node they would open
 * the way to pods that the rule does not name. null: none is left.
 */
function withoutTranslated({ kube }: Facts, ports: Rule['ports']): Rule['ports'] | null {
  const translated = translatedPorts(kube).toSorted((a, b) => a.port - b.port)
  if (translated.length === 0) return ports
  const all = ['TCP', 'UDP', 'SCTP'].map((protocol) => ({ protocol, port: null, endPort: null }))
  const left = (ports.length === 0 ? all : ports).flatMap((one): Rule['ports'] => {
    const { protocol } = one
    const [first, last] = typeof one.port === 'number' ? [one.port, one.endPort ?? one.port] : [1, lastPort]
    const holes = translated.flatMap((hole) =>
      hole.protocol === protocol && first <= hole.port && hole.port <= last ? hole.port : [],
    )
    if (holes.length === 0) return [one]
    return [first - 1, ...holes].flatMap((before, at) => {
      const [port, end] = [before + 1, (holes[at] ?? last + 1) - 1]
      return port > end ? [] : { protocol, port, endPort: port === end ? null : end }
    })
  })
  return left.length === 0 ? null : left
}

/** The NodePorts and host ports that a rule allows at other nodes. There, kube-router too judges a call by the node. */
function portsAtOtherNodes(facts: Facts, placed: PlacedRule): Rule['ports'] {
  const { direction, rule } = placed
  if (direction === 'Ingress' || !namesAllNodes(facts, placed) || namesAllPods(facts, rule)) return []
  // The caller's own node translates a load balancer's port, whichever node is called.
  const ofServiceLb = translatedPorts({ ...facts.kube, services: [], pods: facts.kube.pods.filter(isOfServiceLb) })
  const ports = translatedPorts(facts.kube).filter(
    (port) => hasPort(rule.ports, port) && !ofServiceLb.some((one) => portKey(one) === portKey(port)),
  )
  return [...new Map(ports.map((one) => [portKey(one), { ...one, endPort: null }])).values()].sort(
    (a, b) => a.port - b.port || a.protocol.localeCompare(b.protocol),
  )
}

/** The same nodes as entities, and the ports at which that is so. */
function entitiesOf(facts: Facts, placed: PlacedRule): { entities: Entity[]; ports: Rule['ports'] } | null {
  const { direction, rule } = placed
  const nodes: Entity[] = namesAllNodes(facts, placed) ? ['host', 'remote-node'] : []
  // What a server sends through Cilium's tunnel comes from a `remote-node`, and not from the `kube-apiserver`: bpf/bpf_overlay.c
  if (direction === 'Ingress') return nodes.length > 0 ? { entities: nodes, ports: rule.ports } : null
  // A node has no named ports.
  const numbered = rule.ports.filter(({ port }) => typeof port !== 'string')
  if (numbered.length === 0 && rule.ports.length > 0) return null
  const ports = namesAllPods(facts, rule) ? numbered : withoutTranslated(facts, numbered)
  if (ports === null) return null
  const servers = apiServers(facts)
  const named = servers.filter(({ address }) => isOpen(rule, address))
  const [first] = named
  if (first === undefined) return nodes.length > 0 ? { entities: nodes, ports } : null
  if (named.length === servers.length) return { entities: [...nodes, 'kube-apiserver'], ports }
  // Whoever may call the API at one server gains nothing by calling it at another.
  const api = { protocol: 'TCP', port: first.port } as const
  return hasPort(ports, api) ? { entities: ['kube-apiserver'], ports: [{ ...api, endPort: null }] } : null
}

/** Cilium refuses a longer list: pkg/policy/api/rule_validation.go */
const mostPorts = 40

function toPortsOf(ports: Rule['ports']): Pick<NodePolicy['spec']['egress'][number], 'toPorts'> {
  const all = ports.map(({ port, endPort, protocol }) => ({
    port: String(port ?? 0),
    ...(endPort !== null && { endPort }),
    protocol,
  }))
  const lists = Map.groupBy(all, (_, at) => Math.floor(at / mostPorts))
  return all.length === 0 ? {} : { toPorts: [...lists.values()].map((some) => ({ ports: some })) }
}

/** Nodes that a policy names by their addresses. Only Cilium's own kind of policy can name them otherwise. */
export function nodesInRanges(facts: Facts, policy: Policy, later: Enforcer): Correction[] {
  const isMatched = (rule: Rule, address: string) =>
    !isOpen(rule, address) || areOpen(blocksIn(rule), (cidr) => later.inRange('node', address, cidr), later)
  const called = [...nodeAddresses(facts, 'Egress'), ...apiServers(facts).map(({ address }) => address)]
  // `policyCIDRMatchMode` helps only in egress rules: as a sender, a node has another address under Cilium.
  const unmatched = placedRules(policy).filter(
    ({ direction, rule }) =>
      blocksIn(rule).length > 0 && (direction === 'Ingress' || !called.every((one) => isMatched(rule, one))),
  )
  const correction = (suffix: string, allowedBy: (placed: PlacedRule) => ReturnType<typeof entitiesOf>) => {
    const made = unmatched.flatMap((placed) => {
      const found = allowedBy(placed)
      if (found === null) return []
      const peers = { [placed.direction === 'Ingress' ? 'fromEntities' : 'toEntities']: found.entities }
      return { direction: placed.direction, rule: { ...peers, ...toPortsOf(found.ports) } }
    })
    if (made.length === 0) return []
    const rules = [...Map.groupBy(made, ({ direction }) => direction.toLowerCase())].map(([key, some]) => [
      key,
      some.map(({ rule }) => rule),
    ])
    return added(facts, policy, 'after', suffix, {
      endpointSelector: policy.spec.podSelector,
      ...Object.fromEntries(rules),
    })
  }
  // Two objects, because a run of an earlier release may have made the first, and must find it unchanged.
  return [
    ...correction('nodes', (placed) => entitiesOf(facts, placed)),
    ...correction('other-nodes', (placed) => {
      const ports = portsAtOtherNodes(facts, placed)
      return ports.length === 0 ? null : { entities: ['remote-node'], ports }
    }),
  ]
}
