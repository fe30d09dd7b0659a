/** Edits with which the owner's policies mean to Cilium what they mean to kube-router. None changes anything under kube-router. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { LabelSelector, PolicyPeer, PolicySpec } from '../../access/kube/policy-spec.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import type { PolicyDifference, Reason } from './compare.ts'
import { compareAll } from './differences.ts'
import { calledAddresses } from './ends.ts'
import { type Enforcer, inRange } from './enforcers.ts'
import type { Peer } from './identities.ts'
import { nameBeside } from './manifests.ts'
import { familiesOf, senderAddress } from './node-addresses.ts'
import { isOpen, namesAllPods, type PlacedRule, placedRules, podRanges } from './ranges.ts'
import {
  areOpen,
  blocksIn,
  type Direction,
  matches,
  opposite,
  ownPods,
  type Policy,
  type Receivers,
  type Rule,
  receiversIn,
  rulesOf,
  typesOf,
} from './verdict.ts'

export interface Edit {
  /** The policy as it is. */
  policy: Policy
  /** The same with the edit, and then the further policies that it needs for some of its pods. */
  edited: Policy[]
  /** The differences of the policy that it ends. */
  ends: Pick<PolicyDifference, 'effect' | 'reason'>[]
}

interface Scene {
  facts: Facts
  later: Enforcer
  receivers: Receivers
}

const everything: LabelSelector = { matchLabels: {}, matchExpressions: [] }
const allPods: PolicyPeer = { podSelector: null, namespaceSelector: everything, ipBlock: null }
const rangePeer = (address: string): PolicyPeer => ({
  podSelector: null,
  namespaceSelector: null,
  ipBlock: { cidr: address.includes('/') ? address : `${address}/${address.includes(':') ? 128 : 32}`, except: [] },
})

const distinct = <Item>(items: readonly Item[]): Item[] => [
  ...new Map(items.map((one) => [JSON.stringify(one), one])).values(),
]

function withRules(policy: Policy, rules: (direction: Direction) => readonly Rule[]): Policy {
  const spec: PolicySpec = {
    ...policy.spec,
    ingress: rules('Ingress').map(({ peers, ports }) => ({ from: [...peers], ports })),
    egress: rules('Egress').map(({ peers, ports }) => ({ to: [...peers], ports })),
  }
  return { ...policy, spec }
}

type RuleEdit = (scene: Scene, placed: PlacedRule, policy: Policy) => Rule

const withPeers = (rule: Rule, more: readonly PolicyPeer[]): Rule => ({
  ...rule,
  peers: distinct([...rule.peers, ...more]),
})

/**
 * For a rule that names all pods by their addresses. Not with port names that its pods lack, before the edit or after it: kube-router
 * opens all ports to the pods that such a rule selects.
 */
const podsBySelector: RuleEdit = ({ facts, later, receivers }, { direction, rule }, policy) => {
  const isMatched = (address: string) => isOpenLater(rule, later, { role: 'pod', address })
  const edited = withPeers(rule, [allPods])
  const isNeeded = namesAllPods(facts, rule) && !podRanges(facts).every(isMatched)
  if (!isNeeded || opensAllPorts(receivers, policy, { direction, rule })) return rule
  return receivers.lackPorts(policy, direction, edited) ? rule : edited
}

const isOpenLater = (rule: Rule, later: Enforcer, peer: Peer): boolean =>
  areOpen(blocksIn(rule), (cidr) => inRange(later, peer, cidr), later)

/** Each node that the rule allows, by a range of its own. */
const nodesByAddress: RuleEdit = ({ facts, later }, { direction, rule }) => {
  const peers = familiesOf(facts).flatMap((family) =>
    family.kube.nodes.flatMap((node): Peer[] =>
      direction === 'Ingress'
        ? [{ role: 'calling-node', address: senderAddress(family, node) }]
        : calledAddresses(family, node).map((address) => ({ role: 'own-node', address, node: node.name })),
    ),
  )
  const lost = peers.filter((peer) => isOpen(rule, peer.address) && !isOpenLater(rule, later, peer))
  const addresses = lost.flatMap((peer) => (direction === 'Ingress' ? later.seenAs(peer) : peer.address))
  // A whole range has the pods too.
  return withPeers(rule, addresses.filter((one) => !one.includes('/') || namesAllPods(facts, rule)).map(rangePeer))
}

function withExceptions(rule: Rule, exceptions: readonly string[]): Rule {
  const peers = rule.peers.map((peer) => {
    if (peer.ipBlock === null) return peer
    const { cidr, except } = peer.ipBlock
    const inside = exceptions.filter((one) => isInCidr(one, cidr) && !isInCidr(cidr, one))
    return { ...peer, ipBlock: { cidr, except: [...new Set([...except, ...inside])] } }
  })
  return { ...rule, peers }
}

/** Every exception of a rule also for its other ranges, as kube-router applies it. */
const exceptionsEverywhere: RuleEdit = (_scene, { rule }) =>
  withExceptions(
    rule,
    blocksIn(rule).flatMap(({ except }) => except),
  )

/** For a rule that has no pod today, and would have them all once they get other addresses. */
const newRangeExcepted: RuleEdit = ({ facts, later }, { rule }) => {
  const ranges = podRanges(facts)
  if (ranges.some((range) => isOpen(rule, range))) return rule
  const seen = ranges.flatMap((address) => later.seenAs({ role: 'pod', address }))
  return withExceptions(rule, [...new Set(seen).difference(new Set(ranges))])
}

/** Without any pod that receives, the name may be right, and its pods only scaled down. */
const opensAllPorts = (receivers: Receivers, policy: Policy, { direction, rule }: PlacedRule): boolean =>
  receivers.lackPorts(policy, direction, rule) && receivers.of(policy, direction, rule).length > 0

const adding = (policy: Policy, more: readonly PlacedRule[]): Policy =>
  withRules(policy, (direction) =>
    distinct([...rulesOf(policy, direction), ...more.flatMap((one) => (one.direction === direction ? one.rule : []))]),
  )

type PolicyEdit = (scene: Scene, policy: Policy) => Policy[]

const ofEachRule =
  (edit: RuleEdit): PolicyEdit =>
  (scene, policy) => [
    withRules(policy, (direction) =>
      rulesOf(policy, direction).map((rule) => edit(scene, { direction, rule }, policy)),
    ),
  ]

/** Where no pod has a rule's port names, kube-router opens all ports to the pods that it selects. */
const allPorts: PolicyEdit = ({ receivers }, policy) => {
  const open = placedRules(policy).flatMap((placed) => {
    const peers = placed.rule.peers.filter(({ ipBlock }) => ipBlock === null)
    return peers.length > 0 && opensAllPorts(receivers, policy, placed) ? { ...placed, rule: { peers, ports: [] } } : []
  })
  return [adding(policy, open)]
}

/** Selects what both select. null: nothing. */
function intersection(one: LabelSelector, other: LabelSelector): LabelSelector | null {
  const conflicts = Object.entries(one.matchLabels).some(
    ([key, value]) => key in other.matchLabels && other.matchLabels[key] !== value,
  )
  if (conflicts) return null
  return {
    matchLabels: { ...one.matchLabels, ...other.matchLabels },
    matchExpressions: distinct([...one.matchExpressions, ...other.matchExpressions]),
  }
}

/**
 * kube-router also applies an egress rule to packets that come in, where the policy selects both ends, and the reverse. This says
 * the same as a rule. If the rule names only some of the policy's pods, that takes a policy for these.
 */
const otherWay: PolicyEdit = ({ facts, receivers }, policy) => {
  if (typesOf(policy.spec).length < 2) return [policy]
  const labels = facts.kube.namespaces.find(({ name }) => name === policy.namespace)?.labels ?? {}
  const { podSelector } = policy.spec
  const reversed = placedRules(policy).flatMap(({ direction, rule }) => {
    const peers = rule.peers.length === 0 || namesAllPods(facts, rule) ? [allPods] : rule.peers
    const ports = opensAllPorts(receivers, policy, { direction, rule }) && peers === rule.peers ? [] : rule.ports
    const isWaiting = receivers.of(policy, direction, { ...rule, peers }).length === 0
    return peers.flatMap((peer) => {
      const isOwn =
        peer.ipBlock === null && (peer.namespaceSelector === null || matches(peer.namespaceSelector, labels))
      const both = isOwn ? intersection(podSelector, peer.podSelector ?? everything) : null
      if (both === null) return []
      const placed = { direction: opposite[direction], rule: { peers: [ownPods(policy)], ports } }
      const narrowed = { ...policy, spec: { ...policy.spec, podSelector: both } }
      // With port names that no pod has, kube-router would open all ports.
      return isWaiting || !receivers.lackPorts(narrowed, placed.direction, placed.rule) ? { ...placed, both } : []
    })
  })
  const isForAll = ({ both }: { both: LabelSelector }) => isDeepStrictEqual(both, podSelector)
  const names = new Set(facts.kube.policies.map(namespacedName))
  // One policy for each direction: kube-router would apply the rules of a common one both ways.
  const further = distinct(reversed.filter((one) => !isForAll(one))).flatMap(({ both, ...placed }) => {
    const empty = { podSelector: both, policyTypes: [placed.direction], ingress: [], egress: [] }
    const { spec } = adding({ ...policy, spec: empty }, [placed])
    if (facts.kube.policies.some((one) => one.namespace === policy.namespace && isDeepStrictEqual(one.spec, spec)))
      return []
    for (let nth = 1; ; nth++) {
      const named = {
        namespace: policy.namespace,
        name: nameBeside(policy, `${placed.direction.toLowerCase()}-${nth}`),
      }
      if (names.has(namespacedName(named))) continue
      names.add(namespacedName(named))
      return { ...named, spec }
    }
  })
  return [adding(policy, reversed.filter(isForAll)), ...further]
}

const forNodes = [ofEachRule(nodesByAddress)]
const byReason: Partial<Record<Reason, readonly PolicyEdit[]>> = {
  inRange: [ofEachRule(podsBySelector)],
  newRange: [ofEachRule(podsBySelector), ofEachRule(newRangeExcepted)],
  toNodes: forNodes,
  fromNodes: forNodes,
  exceptsNode: forNodes,
  sender: forNodes,
  narrowestDecides: [ofEachRule(exceptionsEverywhere)],
  unknownPortOpens: [allPorts],
  bothWays: [otherWay],
}

function editedOnce(scene: Scene, policy: Policy, reasons: readonly Reason[]): Policy[] {
  const edits = reasons.includes('several') ? Object.values(byReason) : reasons.map((one) => byReason[one] ?? [])
  return [...new Set(edits.flat())].reduce(
    ([first = policy, ...further], edit) => [...edit(scene, first), ...further],
    [policy],
  )
}

/** One difference can hide another, so the policies are compared again after each round. */
const mostRounds = 3

/** Each edit was compared again: it ends at least one difference of its policy, and brings no other. */
export function editsOf(given: Facts, later: Enforcer, differences: readonly PolicyDifference[]): Edit[] {
  const edited = new Map(given.kube.policies.map((policy) => [namespacedName(policy), [policy]]))
  const factsNow = (): Facts => ({ ...given, kube: { ...given.kube, policies: [...edited.values()].flat() } })
  const of = (all: readonly PolicyDifference[]) => Map.groupBy(all, ({ policy }) => policy)
  const receivers = receiversIn(given.kube)
  let left = differences
  for (let round = 0; round < mostRounds; round++) {
    const [scene, before] = [{ facts: factsNow(), later, receivers }, new Map(edited)]
    for (const [name, own] of of(left)) {
      const [first, ...further] = edited.get(name) ?? []
      const reasons = own.map(({ reason }) => reason)
      if (first) edited.set(name, [...editedOnce(scene, first, reasons), ...further])
    }
    if (isDeepStrictEqual(before, edited)) break
    left = compareAll(factsNow(), later).differences
  }
  const [first, last] = [of(differences), of(left)]
  return given.kube.policies.flatMap((policy) => {
    const own = edited.get(namespacedName(policy)) ?? []
    const kindsIn = (all: typeof first) =>
      distinct(
        own.flatMap((one) => all.get(namespacedName(one)) ?? []).map(({ effect, reason }) => ({ effect, reason })),
      )
    const [was, is] = [kindsIn(first), kindsIn(last)]
    const ends = was.filter((kind) => !is.some((one) => isDeepStrictEqual(one, kind)))
    const isBetter = ends.length > 0 && was.length - ends.length === is.length
    return isBetter && !isDeepStrictEqual(own, [policy]) ? { policy, edited: own, ends } : []
  })
}
