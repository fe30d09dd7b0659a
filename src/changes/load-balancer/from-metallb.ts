/** MetalLB's pools and advertisements in Cilium's terms. */
import type { LabelSelector } from '../../access/kube/policy-spec.ts'
import { isInRanges } from '../../base/address-range.ts'
import { matches } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Advertisement, BalancedService, Marks, MetalLb, MetalLbPool } from './facts.ts'
import {
  allOf,
  byTitle,
  everything,
  having,
  type Layout,
  labelsForCilium,
  leftToItsClass,
  notSilenced,
  type Placed,
  type Policy,
  policiesFor,
  rangesOf,
} from './layout.ts'
import { marks, namespaceLabel } from './names.ts'

const excludedLabel = 'node.kubernetes.io/exclude-from-external-load-balancers'

const anyMatches = (selectors: readonly LabelSelector[], labels: Record<string, string>): boolean =>
  selectors.some((selector) => matches(selector, labels))

/** MetalLB takes any of several selectors, and none means all. */
const alternatives = (selectors: readonly LabelSelector[]) => (selectors.length > 0 ? selectors : [everything])

export const holdsAddressOf = ({ addresses }: BalancedService, pool: MetalLbPool): boolean =>
  addresses.some((address) => isInRanges(address, rangesOf(pool.addresses, pool.avoidBuggyIPs)))

/** Whom the pool serves, as one selector. null: no selector says that, so its Services get a label. */
function servedBy({ kube }: Facts, pool: MetalLbPool, holders: readonly BalancedService[]): LabelSelector | null {
  if (!pool.autoAssign || pool.serviceSelectors.length > 1) return null
  const selected = kube.namespaces.filter(({ labels }) => anyMatches(pool.namespaceSelectors, labels))
  const namespaces = [...new Set([...pool.namespaces, ...selected.map(({ name }) => name)])].sort()
  const selector = allOf(
    ...pool.serviceSelectors,
    namespaces.length > 0 ? having(namespaceLabel, 'In', ...namespaces) : everything,
  )
  return holders.every((service) => matches(selector, labelsForCilium(service))) ? selector : null
}

/** MetalLB announces only from nodes with a speaker, and Cilium's agents run on all. */
function speakingNodes({ kube }: Facts, { namespace, speaker, ignoresExclusion }: MetalLb): LabelSelector {
  const speakers = kube.pods.filter((pod) => pod.namespace === namespace && pod.owner === `DaemonSet/${speaker.name}`)
  const withSpeaker = kube.nodes.filter(({ name }) => speakers.some(({ node }) => node === name))
  const hostname = 'kubernetes.io/hostname'
  const isEverywhere = withSpeaker.length === 0 || withSpeaker.length === kube.nodes.length
  return allOf(
    isEverywhere
      ? everything
      : having(hostname, 'In', ...withSpeaker.map(({ name, labels }) => labels[hostname] ?? name)),
    ignoresExclusion ? everything : having(excludedLabel, 'DoesNotExist'),
  )
}

function advertises({ pools, poolSelectors }: Advertisement, { name, labels }: MetalLbPool): boolean {
  return pools.length + poolSelectors.length === 0 || pools.includes(name) || anyMatches(poolSelectors, labels)
}

/**
 * MetalLB advertises pools, and Cilium announces Services. Advertisements that differ only in their pools become one policy. If
 * that leaves pools out, the label marks their Services.
 */
function policiesOf(
  facts: Facts,
  metalLb: MetalLb,
  labelled: ReadonlySet<string>,
): { policies: Policy[]; toLabel: string[] } {
  const all = metalLb.advertisements.flatMap((advertisement) =>
    alternatives(advertisement.nodeSelectors).flatMap((nodes) =>
      alternatives(advertisement.serviceSelectors).map((services) => ({ advertisement, nodes, services })),
    ),
  )
  const groups = Map.groupBy(all, ({ advertisement, nodes, services }) =>
    JSON.stringify([nodes, services, advertisement.interfaces]),
  )
  const policies: Policy[] = []
  const toLabel: string[] = []
  for (const group of groups.values()) {
    const [first] = group
    const isIn = (pool: MetalLbPool) => group.some(({ advertisement }) => advertises(advertisement, pool))
    const inside = metalLb.pools.filter(isIn).map(({ name }) => name)
    const outside = metalLb.pools.filter((pool) => !isIn(pool)).map(({ name }) => name)
    if (first === undefined || inside.length === 0) continue
    // A new Service of a pool for everyone has no label, and must be announced too.
    const [operator, named] = inside.every((name) => labelled.has(name)) ? ['In', inside] : ['NotIn', outside]
    if (outside.length > 0) toLabel.push(...named)
    let { name } = first.advertisement
    for (let number = 2; policies.some((policy) => policy.name === name); number++)
      name = `${first.advertisement.name}-${number}`
    policies.push({
      name,
      nodes: allOf(first.nodes, speakingNodes(facts, metalLb)),
      services: allOf(
        first.services,
        outside.length > 0 ? having(marks.pool.key, operator, ...named) : everything,
        notSilenced,
      ),
      interfaces: first.advertisement.interfaces,
    })
  }
  return { policies, toLabel }
}

/** @param sharers all Services with its address, in the order of their names */
function addressMarks(service: BalancedService, sharers: readonly BalancedService[]): Marks {
  const isShared = sharers.length > 1
  const namespaces = [...new Set(sharers.map(({ namespace }) => namespace))]
  const needsAddress = service.specAddress === null && (isShared || service.asksForAddress || service.asksForPool)
  return {
    ...(needsAddress ? { ips: service.addresses.join(',') } : {}),
    ...(service.sharedAs === null ? {} : { sharedAs: service.sharedAs }),
    ...(namespaces.length > 1 ? { sharedWith: namespaces.join(',') } : {}),
  }
}

export function layoutOfMetalLb(facts: Facts, metalLb: MetalLb): Layout {
  const services = (facts.balancers?.services ?? []).toSorted(byTitle)
  const classless = services.filter((service) => service.class === null)
  const holdersOf = (pool: MetalLbPool) => classless.filter((service) => holdsAddressOf(service, pool))
  const selectors = new Map(metalLb.pools.map((pool) => [pool.name, servedBy(facts, pool, holdersOf(pool))]))
  const byLabel = new Set([...selectors].flatMap(([name, selector]) => (selector === null ? name : [])))
  const { policies, toLabel } = policiesOf(facts, metalLb, byLabel)
  const sharers = Map.groupBy(classless, ({ addresses }) => addresses[0])
  const announced = new Set<string>()
  const placed = services.map((service): Placed => {
    const [address] = service.addresses
    if (service.class !== null) return leftToItsClass(service)
    if (address === undefined) return { service, addresses: [], marks: {} }
    const pool = metalLb.pools.find((one) => holdsAddressOf(service, one))?.name
    const needed: Marks = addressMarks(service, sharers.get(address) ?? [])
    if (pool !== undefined && (byLabel.has(pool) || toLabel.includes(pool))) needed.pool = pool
    // Cilium elects a node for each Service, so two nodes would answer for a shared address.
    if (announced.has(address)) needed.announce = 'false'
    const one = { service, addresses: service.addresses, marks: needed }
    if (policiesFor(one, policies).length > 0) announced.add(address)
    return one
  })
  const pools = metalLb.pools.map(({ name, addresses, avoidBuggyIPs }) => ({
    name,
    ranges: rangesOf(addresses, avoidBuggyIPs),
    selector: selectors.get(name) ?? having(marks.pool.key, 'In', name),
  }))
  return { from: 'MetalLB', pools: pools.filter(({ ranges }) => ranges.length > 0), policies, placed }
}
