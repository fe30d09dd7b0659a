/** NetworkPolicies as entries of a pod's policy map. Pure. */
import { crc32 } from 'node:zlib'
import { type LabelSelector, matchesSelector } from '../api/selectors.ts'
import type { ApiObject } from '../context.ts'
import { contains, range } from './addresses.ts'
import { type Peer, reserved } from './identity.ts'
import { be16, type Entry, protocols, u8, u32 } from './maps.ts'

export type Enforcement = 'default' | 'always' | 'never'
export const directions = ['ingress', 'egress'] as const
type Direction = (typeof directions)[number]

interface Port {
  protocol?: string
  port?: number | string
  endPort?: number
}
interface Selecting {
  podSelector?: LabelSelector
  namespaceSelector?: LabelSelector
  ipBlock?: { cidr: string; except?: string[] }
  /** Only of a CiliumNetworkPolicy. */
  entity?: string
}
interface Rule {
  from?: Selecting[]
  to?: Selecting[]
  ports?: Port[]
}

/** Identity 0 is everybody. The first `portBits` of a port must be those of `port`. */
export interface Allowance {
  identity: number
  protocol: string
  port: number
  portBits: number
}
/** null: nothing is enforced. */
export type Verdict = Record<Direction, Allowance[] | null>

const everything = { protocol: 'ANY', port: 0, portBits: 0 }
const peersOf = (rule: Rule): Selecting[] => rule.from ?? rule.to ?? []

interface CiliumRule {
  fromEntities?: string[]
  toEntities?: string[]
  toPorts?: { ports: { port: string; endPort?: number; protocol?: string }[] }[]
}

/** The servers have no identity of their own here. */
const entities: Record<string, number[]> = {
  host: [reserved.host],
  'remote-node': [reserved.remoteNode],
  'kube-apiserver': [reserved.host, reserved.remoteNode],
}

/** A CiliumNetworkPolicy whose rules all name nodes, in the form of a NetworkPolicy. Empty: it says something else. */
export function fromCiliumPolicy(policy: ApiObject): ApiObject[] {
  const { endpointSelector: podSelector, ...given } = policy.spec ?? {}
  const named = ({ fromEntities, toEntities }: CiliumRule) => fromEntities ?? toEntities ?? []
  const ruleOf = (rule: CiliumRule): Rule => ({
    from: named(rule).map((entity) => ({ entity })),
    ports: (rule.toPorts ?? [])
      .flatMap(({ ports }) => ports)
      .map(({ port, ...rest }) => ({ ...rest, ...(port !== '0' && { port: Number(port) || port }) })),
  })
  const used = directions.filter((direction) => given[direction]?.length > 0)
  const rules: CiliumRule[] = used.flatMap((direction) => given[direction])
  if (!rules.every((rule) => named(rule).length > 0 && named(rule).every((one) => one in entities))) return []
  const byDirection = Object.fromEntries(used.map((direction) => [direction, given[direction].map(ruleOf)]))
  return [{ ...policy, spec: { podSelector, policyTypes: used, ...byDirection } }]
}

/** Each range that an ipBlock names has an identity of its own, which only this node knows. */
export function rangeIdentities(policies: readonly ApiObject[]): Map<string, number> {
  const rules: Rule[] = policies.flatMap(({ spec }) => [...(spec.ingress ?? []), ...(spec.egress ?? [])])
  const named = rules
    .flatMap(peersOf)
    .flatMap(({ ipBlock }) => (ipBlock ? [ipBlock.cidr, ...(ipBlock.except ?? [])] : []))
  const own = named.filter((cidr) => !cidr.includes(':')).map((cidr) => [cidr, 2 ** 24 + (crc32(cidr) >>> 8)] as const)
  return new Map([...own, ['0.0.0.0/0', reserved.world]])
}

const isWithin = (inner: string, outer: string): boolean =>
  !outer.includes(':') && range(inner).size <= range(outer).size && contains(outer, inner.replace(/\/.*/, ''))

/** A range of ports, as the blocks that a map of prefixes can hold. */
function blocks(first: number, last: number): { port: number; portBits: number }[] {
  if (first > last) return []
  let size = 1
  while (first % (2 * size) === 0 && first + 2 * size - 1 <= last) size *= 2
  return [{ port: first, portBits: 16 - Math.log2(size) }, ...blocks(first + size, last)]
}

/** A name is looked up on the pods that are connected to. */
function portsOf({ ports = [] }: Rule, receivers: readonly Peer[]): Omit<Allowance, 'identity'>[] {
  if (ports.length === 0) return [everything]
  return ports.flatMap(({ protocol = 'TCP', port, endPort }) => {
    if (port === undefined) return [{ ...everything, protocol }]
    const named = receivers
      .flatMap((one) => one.namedPorts)
      .filter((one) => one.name === port && one.protocol === protocol)
    const found =
      typeof port === 'number' ? blocks(port, endPort ?? port) : named.flatMap((one) => blocks(one.port, one.port))
    return found.map((block) => ({ protocol, ...block }))
  })
}

export interface Addressed {
  identity: number
  addresses: string[]
}

/** What the policies of the cluster allow one pod. @param addressed the pods and nodes that an ipBlock can match */
export function verdict(
  own: Peer,
  policies: readonly ApiObject[],
  pods: readonly Peer[],
  mode: Enforcement,
  addressed: readonly Addressed[] = [],
): Verdict {
  const ranges = [
    ...[...rangeIdentities(policies)].map(([cidr, identity]) => ({ identity, cidrs: [cidr] })),
    ...addressed.map(({ identity, addresses }) => ({ identity, cidrs: addresses.map((one) => `${one}/32`) })),
  ]
  const identities = ({ entity, ipBlock, namespaceSelector, podSelector = {} }: Selecting): number[] => {
    if (entity !== undefined) return entities[entity] ?? []
    if (ipBlock !== undefined)
      return ranges.flatMap(({ identity, cidrs }) => {
        const has = (outer: string) => cidrs.some((cidr) => isWithin(cidr, outer))
        return has(ipBlock.cidr) && !ipBlock.except?.some(has) ? identity : []
      })
    const isInNamespace = (pod: Peer) =>
      namespaceSelector ? matchesSelector(namespaceSelector, pod.namespaceLabels) : pod.namespace === own.namespace
    return pods
      .filter((pod) => isInNamespace(pod) && matchesSelector(podSelector, pod.labels))
      .map((pod) => pod.identity)
  }
  const of = (direction: Direction): Allowance[] | null => {
    const selecting = policies.filter(({ metadata, spec }) => {
      const types: string[] = spec.policyTypes ?? ['Ingress', ...(spec.egress ? ['Egress'] : [])]
      const hasDirection = types.some((type) => type.toLowerCase() === direction)
      return hasDirection && metadata.namespace === own.namespace && matchesSelector(spec.podSelector ?? {}, own.labels)
    })
    if (mode === 'never' || (mode === 'default' && selecting.length === 0)) return null
    return selecting
      .flatMap(({ spec }): Rule[] => spec[direction] ?? [])
      .flatMap((rule) => {
        const allowed = new Set(peersOf(rule).length === 0 ? [0] : peersOf(rule).flatMap(identities))
        const ports = portsOf(rule, direction === 'ingress' ? [own] : pods)
        return [...allowed].flatMap((identity) => ports.map((port) => ({ identity, ...port })))
      })
  }
  return { ingress: of('ingress'), egress: of('egress') }
}

/** A pod's own node may always reach it. */
export function allowances(all: Verdict, direction: Direction): Allowance[] {
  const ofNode = direction === 'ingress' ? [{ identity: reserved.host, ...everything }] : []
  return [...ofNode, ...(all[direction] ?? [{ identity: 0, ...everything }])]
}

export const policyEntries = (endpoint: number, all: Verdict): Entry[] =>
  directions.flatMap((direction, isEgress) =>
    allowances(all, direction).map(({ identity, protocol, port, portBits }): Entry => {
      const bits = protocol === 'ANY' ? 72 : 80 + portBits
      const key = u32(bits) + u32(endpoint) + u32(identity) + u8(isEgress) + u8(protocols[protocol] ?? 0) + be16(port)
      return ['policy', key, u32(0)]
    }),
  )
