/** The corrections that keep exactly what a policy means today. What has none is left to the owner: see checks.ts. Pure. */
import { hash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { correctionLabel } from '../../access/kube/correction.ts'
import type { LabelSelector, PolicyPeer, PolicySpec } from '../../access/kube/policy-spec.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { comparePolicies, type PolicyComparison, type PolicyDifference, type Reason } from './compare.ts'
import { added, type Correction, withCorrections } from './correction.ts'
import { type CiliumSettings, ciliumOn, ciliumWith } from './enforcers.ts'
import { policyManifest } from './manifests.ts'
import { namesAllPods, nodesInRanges, type PlacedRule, placedRules } from './ranges.ts'
import { directions, matches, opposite, ownPods, type Policy, type Receivers, receiversIn, typesOf } from './verdict.ts'
import { possibleDifferences } from './waiting.ts'

export interface Corrected {
  /** Those that the cluster does not have yet. */
  corrections: Correction[]
  /** With them. */
  facts: Facts
  /** What differs even then. */
  comparison: PolicyComparison
}

/** One difference can hide another, so the policies are compared again after each round. */
const mostRounds = 3

function correct(given: Facts, settings: CiliumSettings): Omit<Corrected, 'facts'> {
  const corrections: Correction[] = []
  let facts = given
  const receivers = receiversIn(given.kube)
  const add = (some: readonly Correction[]) => {
    corrections.push(...some)
    facts = withCorrections(facts, some)
  }
  // Also of policies that select no pod now, such as those of a CronJob.
  add(given.kube.policies.flatMap((policy) => podsInRanges(given, receivers, policy)))
  add(ciliumCorrections(given, settings))
  const compare = (then: Facts) => comparePolicies(then, ciliumOn(then, settings))
  add(ofDifferences(facts, receivers, possibleDifferences(facts, compare)))
  for (let round = 1; ; round++) {
    const comparison = compare(facts)
    const more = round > mostRounds ? [] : ofDifferences(facts, receivers, comparison.differences)
    if (more.length === 0) return { corrections, comparison }
    add(more)
  }
}

/** Those of Cilium's own kind. They depend on no pod, and on no other correction. */
export function ciliumCorrections(facts: Facts, settings: CiliumSettings): Correction[] {
  const later = ciliumWith(settings)
  return facts.kube.policies.flatMap((policy) => nodesInRanges(facts, policy, later))
}

/** Several checks and a step ask about the same cluster, and a run asks again on fresh facts. */
const results = new LRUCache<string, Omit<Corrected, 'facts'>>({ max: 4 })

/** All that a comparison and its corrections depend on. */
function keyOf({ kube, nodes }: Facts, { version, move, values, correctPolicies }: MoveSettings): string {
  const { policies, pods, namespaces, services, cilium } = kube
  const ofNodes = Object.values(nodes).map(({ name, unit, k3s, network, host }) =>
    hash('sha256', JSON.stringify([name, unit.role, k3s.flags, k3s.settings, network, host.commands])),
  )
  const ofKube = [policies, pods, namespaces, services, kube.nodes, cilium.corrections, cilium.rules]
  return hash('sha256', JSON.stringify([ofKube, ofNodes, version, move, values, correctPolicies]))
}

type MoveSettings = CiliumSettings & { correctPolicies: boolean }

/** The policies as a move with these settings leaves them. */
export function afterMove(facts: Facts, settings: MoveSettings): Corrected {
  const key = keyOf(facts, settings)
  const { corrections, comparison } =
    results.get(key) ??
    (settings.correctPolicies
      ? correct(facts, settings)
      : { corrections: [], comparison: comparePolicies(facts, ciliumOn(facts, settings)) })
  results.set(key, { corrections, comparison })
  return { corrections, comparison, facts: withCorrections(facts, corrections) }
}

export const corrected = (facts: Facts, settings: CiliumSettings): Corrected =>
  afterMove(facts, { ...settings, correctPolicies: true })

function ofDifferences(facts: Facts, receivers: Receivers, differences: readonly PolicyDifference[]): Correction[] {
  const byPolicy = Map.groupBy(differences, ({ policy }) => policy)
  return facts.kube.policies.flatMap((policy) => {
    const has = (wanted: Reason) =>
      byPolicy.get(namespacedName(policy))?.some(({ reason }) => reason === wanted || reason === 'several')
    return [
      ...(has('bothWays') ? otherWay(facts, receivers, policy) : []),
      ...(has('unknownPortOpens') ? allPorts(facts, receivers, policy) : []),
      ...(has('narrowestDecides') ? exceptionsEverywhere(policy) : []),
    ]
  })
}

/**
 * One policy for each direction: kube-router would apply the rules of a common one both ways. Rules whose port names no pod
 * has are left out: kube-router would open all ports.
 * @param isWaiting no pod could have these names now, so they are taken to be right
 */
const addition = (
  facts: Facts,
  receivers: Receivers,
  policy: Policy,
  suffix: string,
  rules: readonly PlacedRule[],
  isWaiting = false,
): Correction[] =>
  directions.flatMap((direction) => {
    const own = rules
      .filter((one) => one.direction === direction && (isWaiting || !receivers.lackPorts(policy, direction, one.rule)))
      .map(({ rule: { peers, ports } }) => ({ [direction === 'Ingress' ? 'from' : 'to']: peers, ports }))
    if (own.length === 0) return []
    const spec = { podSelector: policy.spec.podSelector, policyTypes: [direction], [direction.toLowerCase()]: own }
    return added(facts, policy, 'before', `${suffix}-${direction === 'Ingress' ? 'in' : 'out'}`, spec)
  })

const everything: LabelSelector = { matchLabels: {}, matchExpressions: [] }
const allPods: PolicyPeer = { podSelector: null, namespaceSelector: everything, ipBlock: null }

/** Rules that name all pods by their addresses, with a selector instead. */
function podsInRanges(facts: Facts, receivers: Receivers, policy: Policy): Correction[] {
  const rules = placedRules(policy)
    .filter(({ rule }) => namesAllPods(facts, rule) && !rule.peers.some((peer) => isDeepStrictEqual(peer, allPods)))
    .map(({ direction, rule }) => ({ direction, rule: { ...rule, peers: [allPods] } }))
  return addition(facts, receivers, policy, 'pods', rules)
}

/**
 * kube-router also applies an egress rule to packets that come in, where the policy selects both ends, and the reverse. The
 * same as a rule of its own, for the pods that the rule names among those of the policy.
 */
function otherWay(facts: Facts, receivers: Receivers, policy: Policy): Correction[] {
  if (typesOf(policy.spec).length < 2) return []
  const labels = facts.kube.namespaces.find(({ name }) => name === policy.namespace)?.labels ?? {}
  const { podSelector } = policy.spec
  return placedRules(policy).flatMap(({ direction, rule }, at) => {
    const peers = rule.peers.length === 0 || namesAllPods(facts, rule) ? [allPods] : rule.peers
    const ports = opensAllPorts(receivers, policy, { direction, rule }) && peers === rule.peers ? [] : rule.ports
    const isWaiting = receivers.of(policy, direction, { ...rule, peers }).length === 0
    return peers.flatMap((peer, nth) => {
      const isOwn =
        peer.ipBlock === null && (peer.namespaceSelector === null || matches(peer.namespaceSelector, labels))
      const both = isOwn ? intersection(podSelector, peer.podSelector ?? everything) : null
      if (both === null) return []
      const spec: PolicySpec = { ...policy.spec, podSelector: both }
      const reverse = { peers: [ownPods(policy)], ports }
      const suffix = `rule-${at + 1}${peers.length > 1 ? `-${nth + 1}` : ''}`
      return addition(
        facts,
        receivers,
        { ...policy, spec },
        suffix,
        [{ direction: opposite[direction], rule: reverse }],
        isWaiting,
      )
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

/** Without any pod that receives, the name may be right, and its pods only scaled down. */
const opensAllPorts = (receivers: Receivers, policy: Policy, { direction, rule }: PlacedRule): boolean =>
  receivers.lackPorts(policy, direction, rule) && receivers.of(policy, direction, rule).length > 0

/** Rules whose port names no pod has: kube-router opens all ports to the pods that they select. */
function allPorts(facts: Facts, receivers: Receivers, policy: Policy): Correction[] {
  const open = placedRules(policy).flatMap((placed) => {
    const peers = placed.rule.peers.filter(({ ipBlock }) => ipBlock === null)
    return peers.length > 0 && opensAllPorts(receivers, policy, placed) ? { ...placed, rule: { peers, ports: [] } } : []
  })
  return addition(facts, receivers, policy, 'all-ports', open)
}

/** Every exception of a rule also for its other ranges, as kube-router applies it. */
function exceptionsEverywhere(policy: Policy): Correction[] {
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
  if (isDeepStrictEqual(spec, changed)) return []
  const manifest = policyManifest({ ...policy, spec: changed }, { [correctionLabel]: 'edited' })
  return [
    { policy: namespacedName(policy), name: policy.name, manifest, apply: 'before', replaces: policyManifest(policy) },
  ]
}
