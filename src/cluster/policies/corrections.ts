import type { KubePod } from '../../access/kube/facts.ts'
import type { LabelSelector, PolicyPeer, PolicySpec } from '../../access/kube/policy-spec.ts'
import { isInCidr } from '../facts/cidr.ts'
import type { Facts } from '../facts/facts.ts'
import type { PolicyDifference } from './compare.ts'
import { isAlive, nodeEnds } from './ends.ts'
import { type Enforcer, kubeRouter } from './enforcers.ts'
import { additionTo, manifestOf, policyManifest } from './manifests.ts'
import {
  areOpen,
  type Block,
  type Direction,
  hasUnknownPorts,
  matches,
  type Policy,
  rulesOf,
  typesOf,
} from './verdict.ts'

/** One object that makes a policy mean the same to kube-router and to Cilium. */
export interface Correction {
  /** `namespace/name` of the policy that it corrects. */
  policy: string
  /** `after`: it is of a kind that exists only once Cilium is installed. */
  apply: 'before' | 'after'
  name: string
  manifest: string
  /** The policy as it is, if the object replaces it. null: it is a second one, and deleting it undoes it. */
  replaces: string | null
}

type Rule = ReturnType<typeof rulesOf>[number]
const directions: readonly Direction[] = ['Ingress', 'Egress']

/** The smallest corrections for these differences. Some have none: see `whatToDo` in checks.ts. */
export function correctionsOf(facts: Facts, differences: readonly PolicyDifference[], later: Enforcer): Correction[] {
  return facts.kube.policies.flatMap((policy) => {
    const name = `${policy.namespace}/${policy.name}`
    const reasons = new Set(differences.filter((one) => one.policy === name).map(({ reason }) => reason))
    const has = (reason: PolicyDifference['reason']) => reasons.has(reason) || reasons.has('several')
    const rules = directions
      .filter((direction) => typesOf(policy.spec).includes(direction))
      .flatMap((direction) => rulesOf(policy, direction).map((rule) => ({ direction, rule })))
    return [
      ...(has('inRange') ? [...podsInRanges(facts, policy, rules), ...nodesInRanges(facts, policy, rules, later)] : []),
      ...(has('bothWays') ? otherWay(facts, policy, rules) : []),
      ...(has('unknownPortOpens') ? allPorts(facts, policy, rules) : []),
      ...(has('narrowestDecides') ? exceptionsEverywhere(policy) : []),
    ].map((one) => ({ ...one, policy: name }))
  })
}

type Made = Omit<Correction, 'policy'>
type Placed = readonly { direction: Direction; rule: Rule }[]

const specOf = (direction: Direction, rules: Placed): object => ({
  policyTypes: [direction],
  ...(direction === 'Ingress'
    ? { ingress: rules.map(({ rule: { peers, ports } }) => ({ from: peers, ports })) }
    : { egress: rules.map(({ rule: { peers, ports } }) => ({ to: peers, ports })) }),
})

/**
 * One policy for each direction: kube-router would apply the rules of a common one both ways. Rules whose port names no pod
 * has are left out: kube-router would open all ports.
 */
const addition = (kube: Facts['kube'], policy: Policy, suffix: string, rules: Placed): Made[] =>
  directions.flatMap((direction) => {
    const own = rules.filter(
      (one) => one.direction === direction && !hasUnknownPorts(kube, policy, one.direction, one.rule),
    )
    if (own.length === 0) return []
    const made = additionTo(policy, `${suffix}-${direction === 'Ingress' ? 'in' : 'out'}`, specOf(direction, own))
    return [{ ...made, apply: 'before', replaces: null }]
  })

const blocksIn = ({ peers }: Rule): Block[] => peers.flatMap(({ ipBlock }) => (ipBlock === null ? [] : [ipBlock]))
/** Whether kube-router lets this address in, or all of a range. */
const isOpen = (blocks: readonly Block[], address: string | null) =>
  areOpen(blocks, (cidr) => isInCidr(address, cidr), kubeRouter)

/** Pods that a rule names by their addresses, by their labels instead. */
function podsInRanges({ kube }: Facts, policy: Policy, rules: Placed): Made[] {
  const pods = kube.pods.filter(isAlive)
  const ranges = kube.nodes.flatMap(({ podCidr }) => podCidr ?? [])
  const selected = rules.flatMap(({ direction, rule }) => {
    const blocks = blocksIn(rule)
    const exceptions = blocks.flatMap(({ except }) => except)
    const isWhole =
      ranges.length > 0 &&
      ranges.every((range) => isOpen(blocks, range) && !exceptions.some((one) => isInCidr(one, range)))
    const peers: PolicyPeer[] = isWhole
      ? [{ podSelector: null, namespaceSelector: everything, ipBlock: null }]
      : selectorsFor(pods, (pod) => isOpen(blocks, pod.ip))
    return peers.length === 0 ? [] : [{ direction, rule: { peers, ports: rule.ports } }]
  })
  return addition(kube, policy, 'pods', selected)
}

const everything: LabelSelector = { matchLabels: {}, matchExpressions: [] }

/** Selectors for exactly these pods, by the labels of their owners. Pods that no label tells apart are left out. */
function selectorsFor(pods: readonly KubePod[], isWanted: (pod: KubePod) => boolean): PolicyPeer[] {
  const groups = Map.groupBy(pods.filter(isWanted), ({ namespace, owner, name }) => `${namespace}/${owner ?? name}`)
  return [...groups.values()].flatMap((group) => {
    const [first] = group
    if (first === undefined) return []
    const shared = Object.entries(first.labels).filter(
      ([key, value]) =>
        !/hash|generation|uid|pod-name|pod-index/.test(key) && group.every((pod) => pod.labels[key] === value),
    )
    const podSelector: LabelSelector = { matchLabels: Object.fromEntries(shared), matchExpressions: [] }
    const others = pods.filter((pod) => pod.namespace === first.namespace && matches(podSelector, pod.labels))
    if (shared.length === 0 || !others.every(isWanted)) return []
    const namespaceSelector = { matchLabels: { 'kubernetes.io/metadata.name': first.namespace }, matchExpressions: [] }
    return [{ podSelector, namespaceSelector, ipBlock: null }]
  })
}

/** Nodes that a rule names by their addresses. Only Cilium's own kind of policy can name them otherwise. */
function nodesInRanges(facts: Facts, policy: Policy, rules: Placed, later: Enforcer): Made[] {
  const nodes = nodeEnds(facts.kube)
  const entitiesFor = ({ peers, ports }: Rule): string[] => {
    const blocks = blocksIn({ peers, ports })
    const named = nodes.filter(({ addresses }) =>
      addresses.some(
        (address) => isOpen(blocks, address) && !areOpen(blocks, (cidr) => later.inRange('node', address, cidr), later),
      ),
    )
    if (named.length === 0) return []
    const isApi =
      ports.length > 0 &&
      ports.every(({ port }) => port === 6443) &&
      named.every(({ name }) => facts.nodes[name]?.unit.role === 'server')
    return isApi ? ['kube-apiserver'] : ['host', 'remote-node']
  }
  const made = rules.flatMap(({ direction, rule }) => {
    const entities = entitiesFor(rule)
    if (entities.length === 0) return []
    const toPorts = rule.ports.length === 0 ? {} : { toPorts: [{ ports: rule.ports.map(ciliumPort) }] }
    return [{ direction, rule: { [direction === 'Ingress' ? 'fromEntities' : 'toEntities']: entities, ...toPorts } }]
  })
  if (made.length === 0) return []
  const of = (wanted: Direction) => made.filter(({ direction }) => direction === wanted).map(({ rule }) => rule)
  const name = `${policy.name.slice(0, 247)}-nodes`
  const object = {
    apiVersion: 'cilium.io/v2',
    kind: 'CiliumNetworkPolicy',
    metadata: { name, namespace: policy.namespace, labels: { 'app.kubernetes.io/managed-by': 'cni-migrate' } },
    spec: {
      endpointSelector: policy.spec.podSelector,
      ...(of('Ingress').length === 0 ? {} : { ingress: of('Ingress') }),
      ...(of('Egress').length === 0 ? {} : { egress: of('Egress') }),
    },
  }
  return [{ name, manifest: manifestOf(object), apply: 'after', replaces: null }]
}

const ciliumPort = ({ port, endPort, protocol }: Rule['ports'][number]) => ({
  port: String(port ?? 0),
  ...(endPort === null ? {} : { endPort }),
  protocol,
})

/**
 * kube-router also applies an egress rule to packets that come in, where the policy selects both ends, and the reverse. The
 * same as a rule of its own, for the pods that the rule names among those of the policy.
 */
function otherWay({ kube }: Facts, policy: Policy, rules: Placed): Made[] {
  if (typesOf(policy.spec).length < 2) return []
  const labels = kube.namespaces.find(({ name }) => name === policy.namespace)?.labels ?? {}
  const { podSelector } = policy.spec
  const opposite = { Ingress: 'Egress', Egress: 'Ingress' } as const
  return rules.flatMap(({ direction, rule }, at) => {
    const peers =
      rule.peers.length === 0 ? [{ podSelector: everything, namespaceSelector: null, ipBlock: null }] : rule.peers
    return peers.flatMap((peer, nth) => {
      const isOwn =
        peer.ipBlock === null && (peer.namespaceSelector === null || matches(peer.namespaceSelector, labels))
      const both = isOwn ? intersection(podSelector, peer.podSelector ?? everything) : null
      if (both === null) return []
      const spec: PolicySpec = { ...policy.spec, podSelector: both }
      const reverse = { peers: [{ podSelector, namespaceSelector: null, ipBlock: null }], ports: rule.ports }
      const suffix = `rule-${at + 1}${peers.length > 1 ? `-${nth + 1}` : ''}`
      return addition(kube, { ...policy, spec }, suffix, [{ direction: opposite[direction], rule: reverse }])
    })
  })
}

/** Selects what both select. null: nothing. */
function intersection(one: LabelSelector, other: LabelSelector): LabelSelector | null {
  const conflicts = Object.entries(one.matchLabels).some(
    ([key, value]) => key in other.matchLabels && other.matchLabels[key] !== value,
  )
  if (conflicts) return null
  return {
    matchLabels: { ...one.matchLabels, ...other.matchLabels },
    matchExpressions: [...one.matchExpressions, ...other.matchExpressions],
  }
}

/** Rules whose port names no pod has: kube-router opens all ports to the pods that they select. */
function allPorts({ kube }: Facts, policy: Policy, rules: Placed): Made[] {
  const open = rules.flatMap(({ direction, rule }) => {
    const peers = rule.peers.filter(({ ipBlock }) => ipBlock === null)
    const isNamed = rule.ports.length > 0 && rule.ports.every(({ port }) => typeof port === 'string')
    return isNamed && peers.length > 0 ? [{ direction, rule: { peers, ports: [] } }] : []
  })
  return addition(kube, policy, 'all-ports', open)
}

/** Every exception of a rule also for its other ranges, as kube-router applies it. */
function exceptionsEverywhere(policy: Policy): Made[] {
  const corrected = (peers: readonly PolicyPeer[]): PolicyPeer[] => {
    const exceptions = peers.flatMap(({ ipBlock }) => ipBlock?.except ?? [])
    return peers.map((peer) => {
      if (peer.ipBlock === null) return peer
      const { cidr, except } = peer.ipBlock
      const all = new Set([...except, ...exceptions.filter((one) => one !== cidr && isInCidr(one, cidr))])
      return { ...peer, ipBlock: { cidr, except: [...all] } }
    })
  }
  const { spec } = policy
  const changed: PolicySpec = {
    ...spec,
    ingress: spec.ingress.map((rule) => ({ ...rule, from: corrected(rule.from) })),
    egress: spec.egress.map((rule) => ({ ...rule, to: corrected(rule.to) })),
  }
  const [before, after] = [policyManifest(policy), policyManifest({ ...policy, spec: changed })]
  return before === after ? [] : [{ name: policy.name, manifest: after, apply: 'before', replaces: before }]
}
