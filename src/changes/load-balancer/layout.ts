/** What Cilium needs to serve the addresses: pools, announcement policies, and marks on Services. */
import type { LabelSelector } from '../../access/kube/policy-spec.ts'
import { type AddressRange, addressOf, isInRanges, parseAddressRange, withoutEdges } from '../../base/address-range.ts'
import { matches } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { BalancedService, Marks } from './facts.ts'
import { marks, type Named, namespaceLabel, titleOf } from './names.ts'

export interface Pool {
  name: string
  ranges: AddressRange[]
  selector: LabelSelector
}

export interface Policy {
  name: string
  nodes: LabelSelector
  services: LabelSelector
  /** Empty: all that Cilium uses. */
  interfaces: string[]
}

export interface Placed {
  service: BalancedService
  /** Those that it has in the end. Empty: Cilium chooses, or the Service is not Cilium's. */
  addresses: string[]
  /** Only those that the move needs. */
  marks: Marks
}

export interface Layout {
  from: 'MetalLB' | 'ServiceLB'
  pools: Pool[]
  policies: Policy[]
  placed: Placed[]
}

export const everything: LabelSelector = { matchLabels: {}, matchExpressions: [] }

export const having = (key: string, operator: string, ...values: string[]): LabelSelector => ({
  matchLabels: {},
  matchExpressions: [{ key, operator, values }],
})

/** Selects what all of them select. */
export const allOf = (...selectors: readonly LabelSelector[]): LabelSelector => ({
  matchLabels: {},
  matchExpressions: selectors.flatMap(({ matchLabels, matchExpressions }) => [
    ...Object.entries(matchLabels).map(([key, value]) => ({ key, operator: 'In', values: [value] })),
    ...matchExpressions,
  ]),
})

/** Every policy has it, so that a person can keep later Services from being announced too. */
export const notSilenced: LabelSelector = having(marks.announce.key, 'NotIn', 'false')

export const rangesOf = (texts: readonly string[], avoidsEdges: boolean): AddressRange[] =>
  texts.flatMap((text) => parseAddressRange(text) ?? []).flatMap((range) => (avoidsEdges ? withoutEdges(range) : range))

export const byTitle = (a: Named, b: Named): number => (titleOf(a) < titleOf(b) ? -1 : 1)

/** When a policy is created, Cilium announces Services of other classes too. */
export const leftToItsClass = (service: BalancedService): Placed => ({
  service,
  addresses: [],
  marks: service.addresses.length > 0 ? { announce: 'false' } : {},
})

export function* addressesIn(ranges: readonly AddressRange[]): Generator<string> {
  for (const { first, last } of ranges) for (let number = first; number <= last; number++) yield addressOf(number)
}

/** Gives each Service an address of the pool, in the order of their names. One that has or asks for such an address keeps it. */
export function layoutOfPool({ balancers }: Facts, range: string): Layout {
  const ranges = rangesOf([range], true)
  const services = (balancers?.services ?? []).toSorted(byTitle)
  const ownOf = ({ specAddress, marks, addresses }: BalancedService) =>
    specAddress ?? marks.ips ?? addresses.find((address) => isInRanges(address, ranges))
  const taken = new Set(services.flatMap((service) => ownOf(service) ?? []))
  const free = addressesIn(ranges).filter((address) => !taken.has(address))
  const placed = services.map((service): Placed => {
    if (service.class !== null) return leftToItsClass(service)
    const address = ownOf(service) ?? free.next().value
    if (address === undefined) return { service, addresses: [], marks: {} }
    return { service, addresses: [address], marks: service.specAddress === null ? { ips: address } : {} }
  })
  return {
    from: 'ServiceLB',
    pools: [{ name: 'default', ranges, selector: everything }],
    policies: [{ name: 'default', nodes: everything, services: notSilenced, interfaces: [] }],
    placed,
  }
}

export const labelsForCilium = ({ namespace, labels }: BalancedService) => ({ ...labels, [namespaceLabel]: namespace })

/** The policies that announce a Service once it has its marks. */
export function policiesFor(one: Placed, policies: readonly Policy[]): Policy[] {
  const labels: Record<string, string> = labelsForCilium(one.service)
  for (const name of ['pool', 'announce'] as const) {
    const value = one.marks[name]
    if (value !== undefined) labels[marks[name].key] = value
  }
  return one.addresses.length === 0 ? [] : policies.filter(({ services }) => matches(services, labels))
}
