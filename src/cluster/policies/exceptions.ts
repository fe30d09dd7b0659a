/** The addresses at which a comparison of policies tries the exceptions of ipBlocks. Pure. */
import { freeAddressIn, isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isDualStack } from '../../model/facts/ipv6.ts'
import { k3sPodRange } from '../cilium/kept-range.ts'
import { ipv6PodRange } from '../flannel/network.ts'
import { apiServers } from './node-addresses.ts'
import { placedRules } from './ranges.ts'
import { blocksIn, type Policy } from './verdict.ts'

/** The exceptions that another range of the same rule allows. */
const contestedIn = (policy: Policy): string[] =>
  placedRules(policy).flatMap(({ rule }) => {
    const blocks = blocksIn(rule)
    const isAllowed = (one: string) =>
      blocks.some(({ cidr, except }) => isInCidr(one, cidr) && !except.some((other) => isInCidr(one, other)))
    return blocks.length < 2 ? [] : blocks.flatMap(({ except }) => except).filter(isAllowed)
  })

const blocksOfAll = (policies: readonly Policy[]) => policies.flatMap(placedRules).flatMap(({ rule }) => blocksIn(rule))

/** Each range is one more end for every pod that a policy selects. */
const mostRanges = 50

/** No address is of a node or a pod. `incomplete`: namespaces with a contested exception that is not tried in full. */
export function triedExceptions(facts: Facts): { addresses: string[]; incomplete: string[] } {
  const { kube } = facts
  const ofCluster = [
    k3sPodRange(facts),
    ipv6PodRange(facts),
    ...kube.nodes.flatMap(({ internalIp, podCidr }) => [internalIp, podCidr]),
    ...apiServers(facts).map(({ address }) => address),
  ].flatMap((one) => one || [])
  // A dual-stack cluster is compared once for each family.
  const isOfFamily = (range: string) =>
    !isDualStack(kube) || range.includes(':') === kube.nodes.some(({ podCidr }) => podCidr?.includes(':'))
  const addressesIn = (ranges: readonly string[], named: readonly string[]): string[] =>
    [...new Set(ranges)].filter(isOfFamily).flatMap((range) => {
      const narrower = named.filter((one) => isInCidr(one, range) && !isInCidr(range, one))
      return freeAddressIn(range, [...narrower, ...ofCluster]) ?? []
    })

  // A narrower range of the namespace can hide a difference at its own addresses, so each part is tried.
  const contested = [...Map.groupBy(kube.policies, ({ namespace }) => namespace)].flatMap(([namespace, policies]) => {
    const exceptions = [...new Set(policies.flatMap(contestedIn))]
    if (exceptions.length === 0) return []
    const named = [...new Set(blocksOfAll(policies).flatMap(({ cidr, except }) => [cidr, ...except]))]
    const first = exceptions.slice(0, mostRanges + 1)
    const parts = named.filter((one) => first.some((exception) => isInCidr(one, exception)))
    return { namespace, isCut: parts.length > mostRanges, own: addressesIn(parts.slice(0, mostRanges), parts) }
  })
  const others = [...new Set(blocksOfAll(kube.policies).flatMap(({ except }) => except))].slice(0, mostRanges)
  const addresses = [...new Set([...contested.flatMap(({ own }) => own), ...addressesIn(others, [])])].slice(
    0,
    mostRanges,
  )
  return {
    addresses,
    incomplete: contested
      .filter(({ isCut, own }) => isCut || own.some((one) => !addresses.includes(one)))
      .map(({ namespace }) => namespace),
  }
}
