/**
 * The peers that two programs may treat differently. A comparison of policies judges only these, because the pairs of all pods
 * grow with the square of the policies. Pure.
 */
import type { KubePod } from '../../access/kube/facts.ts'
import type { PolicyPeer } from '../../access/kube/policy-spec.ts'
import { rangeFinder } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { rangesOf } from './ends.ts'
import { type Enforcer, inRange } from './enforcers.ts'
import { podFinder } from './selectors.ts'
import {
  areOpen,
  blocksIn,
  type Direction,
  directions,
  type End,
  type Evaluator,
  opposite,
  ownPods,
  type Policy,
  receiversIn,
  rulesOf,
  typesOf,
} from './verdict.ts'

/** A set of ends, with one bit for each place in their list. */
type Ends = bigint
const only = (place: number): Ends => 1n << BigInt(place)
const union = (sets: readonly Ends[]): Ends => sets.reduce((all, one) => all | one, 0n)

function placesIn(set: Ends): number[] {
  const digits = set.toString(2)
  return [...digits.matchAll(/1/g)].map(({ index }) => digits.length - 1 - index).reverse()
}

/** Ends that are let in at a port, a range of ports, a port's name, or at `allPorts`. */
type Grant = readonly [ports: string, peers: Ends]
const allPorts = ''

/** Reads what an evaluator decides for one connection, for all peers of a pod at once. */
function grantReader(kube: Facts['kube'], ends: readonly End[], { enforcer, selecting }: Evaluator) {
  const places = new Map(ends.flatMap((end, place) => (end.kind === 'pod' ? [[end.pod, place] as const] : [])))
  const podsOf = podFinder(kube.namespaces, [...places.keys()], enforcer.seesLabel)
  const [byPeer, byPolicy] = [new Map<string, Ends>(), new Map<Policy, Record<Direction, Grant[]>>()]
  const selectedBy = (namespace: string, peer: PolicyPeer): Ends =>
    byPeer.getOrInsertComputed(JSON.stringify([peer, peer.namespaceSelector === null && namespace]), () =>
      union(podsOf(namespace, peer).map((pod) => only(places.get(pod) ?? 0))),
    )
  const [everybody, addresses, receivers] = [
    only(ends.length) - 1n,
    byRanges(kube, ends, enforcer),
    receiversIn(kube, enforcer),
  ]

  const grantsOf = (policy: Policy, direction: Direction): Grant[] =>
    rulesOf(policy, direction).flatMap((rule): Grant[] => {
      const blocks = blocksIn(rule)
      const labelled = union(rule.peers.map((peer) => selectedBy(policy.namespace, peer)))
      const inRanges = addresses.flatMap(({ isIn, set }) => (areOpen(blocks, isIn, enforcer) ? set : []))
      const peers = rule.peers.length === 0 ? everybody : union([labelled, ...inRanges])
      if (rule.ports.length === 0) return [[allPorts, peers]]
      const opensAll = enforcer.unknownPortOpens && receivers.lackPorts(policy, direction, rule)
      const ports = rule.ports.filter(({ protocol }) => protocol !== 'SCTP' || enforcer.sctp)
      return [...ports.map((one): Grant => [JSON.stringify(one), peers]), [allPorts, opensAll ? labelled : 0n]]
    })

  return (pod: KubePod, place: number, direction: Direction): Map<string, Ends> => {
    const policies = selecting(pod, direction)
    const open = new Map([[allPorts, policies.length === 0 ? everybody : 0n]])
    const add = (ports: string, peers: Ends) => open.set(ports, (open.get(ports) ?? 0n) | peers)
    for (const policy of policies) {
      const grants = byPolicy.getOrInsertComputed(policy, () => ({
        Ingress: grantsOf(policy, 'Ingress'),
        Egress: grantsOf(policy, 'Egress'),
      }))
      for (const [ports, peers] of grants[direction]) add(ports, peers)
      if (!enforcer.bothWays || !typesOf(policy.spec).includes(opposite[direction])) continue
      for (const [ports, peers] of grants[opposite[direction]])
        if (peers & only(place)) add(ports, selectedBy(policy.namespace, ownPods(policy)))
    }
    return open
  }
}

/** The ends in groups that no range can tell apart. */
function byRanges({ policies }: Facts['kube'], ends: readonly End[], enforcer: Enforcer) {
  const rangesWith = rangeFinder(rangesOf(policies))
  const all = ends.flatMap((end, place) => {
    const address = end.kind === 'pod' ? end.pod.ip : end.kind === 'address' ? end.address : null
    return address ? { role: end.kind === 'pod' ? ('pod' as const) : ('other' as const), address, place } : []
  })
  const keyOf = (peer: (typeof all)[number]) => `${peer.role} ${enforcer.seenAs(peer).flatMap(rangesWith)}`
  return [...Map.groupBy(all, keyOf).values()].map((alike) => ({
    isIn: (cidr: string) => alike[0] !== undefined && inRange(enforcer, alike[0], cidr),
    set: union(alike.map(({ place }) => only(place))),
  }))
}

/**
 * For each pod among these ends, the places of the others whose connection with it the two programs may decide differently. At
 * all others, the policies of both ends open the same ports for both programs.
 * @param ends pods and other machines, and no node
 */
export function doubtfulPeers(
  kube: Facts['kube'],
  ends: readonly End[],
  evaluators: readonly [Evaluator, Evaluator],
): (place: number, direction: Direction) => number[] {
  const [today, later] = [grantReader(kube, ends, evaluators[0]), grantReader(kube, ends, evaluators[1])]
  const doubtful = { Ingress: ends.map((): Ends => 0n), Egress: ends.map((): Ends => 0n) }
  const add = (direction: Direction, place: number, peers: Ends) => {
    doubtful[direction][place] = (doubtful[direction][place] ?? 0n) | peers
  }
  const openAt = (grants: Map<string, Ends>, ports: string) => (grants.get(ports) ?? 0n) | (grants.get(allPorts) ?? 0n)
  for (const [place, end] of ends.entries()) {
    if (end.kind !== 'pod') continue
    for (const direction of directions) {
      const [one, other] = [today(end.pod, place, direction), later(end.pod, place, direction)]
      const peers = union([...one.keys(), ...other.keys()].map((ports) => openAt(one, ports) ^ openAt(other, ports)))
      add(direction, place, peers)
      for (const peer of placesIn(peers)) add(opposite[direction], peer, only(place))
    }
  }
  return (place, direction) => placesIn(doubtful[direction][place] ?? 0n).filter((peer) => peer !== place)
}
