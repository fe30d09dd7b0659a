/**
 * Services whose policies admit or refuse clients outside the cluster by their address. A node that masquerades such a client hides that
 * address from Cilium (docs/load-balancer.md#a-policy-that-admits-clients-by-ipblock). Pure.
 */

import type { KubePod } from '../../access/kube/facts.ts'
import type { Service } from '../../access/kube/services.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import { about, type Check } from '../../model/steps/finding.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { blocksOf } from './ends.ts'
import { senderAddress } from './node-addresses.ts'
import { callsBehind } from './translation.ts'
import { type Direction, type End, evaluatorOf, type Policy, refusersOf } from './verdict.ts'

/** To Cilium, a masqueraded client is just `world`. Only a range of everything has this reserved address. */
export const stranger: End = { kind: 'address', address: '240.0.0.1' }
const stranger6: End = { kind: 'address', address: '100::1' }

const isIpv6 = (address: string): boolean => address.includes(':')
export const strangerLike = (address: string): End => (isIpv6(address) ? stranger6 : stranger)

/** In `accept`. The move and the stage `addresses` can do the same harm. */
export const outsideClientsOf = (service: Pick<Service, 'namespace' | 'name'>): string =>
  `outside-clients:${namespacedName(service)}`

const isOfCluster = ({ nodes }: Facts['kube'], cidr: string): boolean =>
  nodes.some(
    ({ podCidr, internalIp }) =>
      isInCidr(podCidr, cidr) ||
      isInCidr(cidr, podCidr ?? '') ||
      isInCidr(cidr, `${internalIp}/${isIpv6(internalIp) ? 128 : 32}`),
  )

const firstOf = (cidr: string): string => cidr.replace(/\/.*/, '')

/** Each port of a pod behind a Service, in each family that the Service has. */
function targetsOf(facts: Facts, service: Service) {
  return (service.clusterIp6 ? [facts, inFamilyOf(facts, { ipv6: true })] : [facts]).flatMap((family) => {
    const { kube } = family
    const [judge, ipv6] = [evaluatorOf(kube), kube.nodes.some(({ internalIp }) => isIpv6(internalIp))]
    return callsBehind(kube, service).map((call) => {
      const admits = (from: End) => judge.verdict({ ...call, from }).allowed === true
      return {
        family,
        pod: call.to.pod,
        policies: judge.selecting(call.to.pod, 'Ingress'),
        admits,
        admitsStranger: admits(ipv6 ? stranger6 : stranger),
        isOutside: (range: string) => isIpv6(range) === ipv6 && !isOfCluster(kube, range),
      }
    })
  })
}

const at = (range: string): End => ({ kind: 'address', address: firstOf(range) })

export const admitsByAddress = (facts: Facts, service: Service): boolean =>
  targetsOf(facts, service).some(({ family, policies, admits, admitsStranger, isOutside }) => {
    // They stand for the clients of a range that has the pods too. So does the Service's own address.
    const neighbours = family.kube.nodes.flatMap(({ internalIp }) =>
      internalIp === '' ? [] : ['253', '254'].map((last) => internalIp.replace(/[^.:]*$/, last)),
    )
    const clients = [...policies.flatMap(blocksOf).map(({ cidr }) => cidr), ...neighbours, ...(service.addresses ?? [])]
    return !admitsStranger && [...new Set(clients)].filter(isOutside).map(at).some(admits)
  })

/** Whether it admits the clients outside only as the other node at which they enter. Cilium tells them from that node. */
export const admitsAsNode = (facts: Facts, service: Service): boolean =>
  targetsOf(facts, service).some(
    ({ family, pod, admits, admitsStranger }) =>
      !admitsStranger &&
      family.kube.nodes.some((node) => node.name !== pod.node && admits(at(senderAddress(family, node)))),
  )

/** The policies that admit everybody to this Service, except some addresses outside the cluster. */
export const exceptingByAddress = (facts: Facts, service: Service): string[] =>
  targetsOf(facts, service).flatMap(({ policies, admits, admitsStranger, isOutside }) => {
    const isRefused = (range: string) => isOutside(firstOf(range)) && !admits(at(range))
    const excepts = (policy: Policy) => blocksOf(policy).some(({ except }) => except.some(isRefused))
    return admitsStranger ? policies.filter(excepts).map(namespacedName) : []
  })

/** Finds the policies in one direction that keep a pod from a Service's pods. */
const refusingIn =
  (direction: Direction) =>
  ({ kube }: Facts, service: Service, pod: KubePod): string[] => {
    const [judge, from] = [evaluatorOf(kube), { kind: 'pod', pod } as const]
    return callsBehind(kube, service).flatMap((call) =>
      refusersOf(judge, direction, { ...call, from }).map(namespacedName),
    )
  }
export const refusingPolicies = refusingIn('Ingress')
export const policiesHoldingBack = refusingIn('Egress')

/** Whether its policies refuse the clients outside, and would admit them as one of these pods. */
export const admitsOnlyAs = (
  facts: Facts,
  { clusterIp6: _, ...service }: Service,
  proxies: readonly KubePod[],
): boolean =>
  targetsOf(facts, service).some(
    ({ admits, admitsStranger }) => !admitsStranger && proxies.some((pod) => admits({ kind: 'pod', pod })),
  )

export const sameClients: Check = about('policies-node-ports', 'policies see the same clients behind NodePorts')
