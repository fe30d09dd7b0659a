/**
 * Services whose policies admit or refuse clients outside the cluster by their address. A node that masquerades such a client hides that
 * address from Cilium (docs/load-balancer.md#a-policy-that-admits-clients-by-ipblock). Pure.
 */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import { about, type Check } from '../../model/steps/finding.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { blocksOf } from './ends.ts'
import { senderAddress } from './node-addresses.ts'
import { type End, evaluatorOf, type Flow, type Policy } from './verdict.ts'

type Service = Facts['kube']['services'][number]

/** To Cilium, a masqueraded client is just `world`. Only a range of everything has this reserved address. */
export const stranger: End = { kind: 'address', address: '240.0.0.1' }
const stranger6: End = { kind: 'address', address: '100::1' }

const isIpv6 = (address: string): boolean => address.includes(':')
const hasIpv6Nodes = ({ kube }: Facts): boolean => kube.nodes.some(({ internalIp }) => isIpv6(internalIp))
const strangerOf = (family: Facts): End => (hasIpv6Nodes(family) ? stranger6 : stranger)

const familiesServed = (facts: Facts, { clusterIp6 }: Service): Facts[] =>
  clusterIp6 ? [facts, inFamilyOf(facts, { ipv6: true })] : [facts]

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

/** A port of a pod behind a Service. */
interface Target {
  pod: KubePod
  policies: readonly Policy[]
  admits(from: End): boolean
  /** By its ingress policies alone. */
  refuses(from: End): boolean
  /** The egress policies of a client, if none of them allows this port. */
  holdingBack(client: KubePod): readonly Policy[]
}

function targetsOf({ kube }: Facts, service: Service): Target[] {
  const evaluator = evaluatorOf(kube)
  return podsBehind(kube.pods, service).flatMap((pod) =>
    service.ports.flatMap(({ protocol, port: own, targetPort = own }) => {
      const port =
        typeof targetPort === 'number' ? targetPort : pod.containerPorts?.find(({ name }) => name === targetPort)?.port
      if (port === undefined) return []
      const flow = { to: { kind: 'pod', pod }, port, protocol: protocol as Flow['protocol'] } as const
      const admits = (from: End) => evaluator.verdict({ ...flow, from }).allowed === true
      const policies = evaluator.selecting(pod, 'Ingress')
      const refuses = (from: End) =>
        policies.length > 0 && policies.every((one) => evaluator.admits(one, 'Ingress', { ...flow, from }) === false)
      const holdingBack = (client: KubePod) => {
        const [own, from] = [evaluator.selecting(client, 'Egress'), { kind: 'pod', pod: client } as const]
        return own.every((one) => evaluator.admits(one, 'Egress', { ...flow, from }) === false) ? own : []
      }
      return { pod, policies, admits, refuses, holdingBack }
    }),
  )
}

export const admitsByAddress = (facts: Facts, service: Service): boolean =>
  familiesServed(facts, service).some((family) => admitsByAddressIn(family, service))

function admitsByAddressIn(facts: Facts, service: Service): boolean {
  const { kube } = facts
  const neighbours = kube.nodes.flatMap(({ internalIp }) =>
    internalIp === '' ? [] : ['253', '254'].map((last) => internalIp.replace(/[^.:]*$/, last)),
  )
  // They stand for the clients of a range that has the pods too. So does the Service's own address.
  const nearby = [...new Set([...neighbours, ...(service.addresses ?? [])])].filter((one) => !isOfCluster(kube, one))
  return targetsOf(facts, service).some(({ policies, admits }) => {
    const ranges = policies.flatMap(blocksOf).filter(({ cidr }) => !isOfCluster(kube, cidr))
    const clients = [...ranges.map(({ cidr }) => firstOf(cidr)), ...nearby].filter(
      (one) => isIpv6(one) === hasIpv6Nodes(facts),
    )
    return !admits(strangerOf(facts)) && clients.some((address) => admits({ kind: 'address', address }))
  })
}

/** Whether it admits the clients outside only as the other node at which they enter. Cilium tells them from that node. */
export const admitsAsNode = (facts: Facts, service: Service): boolean =>
  familiesServed(facts, service).some((family) =>
    targetsOf(family, service).some(
      ({ pod, admits }) =>
        !admits(strangerOf(family)) &&
        family.kube.nodes.some(
          (node) => node.name !== pod.node && admits({ kind: 'address', address: senderAddress(family, node) }),
        ),
    ),
  )

/** The policies that admit everybody to this Service, except some addresses outside the cluster. */
export const exceptingByAddress = (facts: Facts, service: Service): string[] =>
  familiesServed(facts, service).flatMap((family) =>
    targetsOf(family, service).flatMap(({ policies, admits }) => {
      const isRefused = (address: string) =>
        isIpv6(address) === hasIpv6Nodes(family) &&
        !isOfCluster(family.kube, address) &&
        !admits({ kind: 'address', address })
      const excepts = (policy: Policy) => blocksOf(policy).some(({ except }) => except.map(firstOf).some(isRefused))
      return admits(strangerOf(family)) ? policies.filter(excepts).map(namespacedName) : []
    }),
  )

/** The ingress policies that keep this pod from the Service's pods. */
export const refusingPolicies = (facts: Facts, service: Service, pod: KubePod): string[] =>
  targetsOf(facts, service).flatMap(({ policies, refuses }) =>
    refuses({ kind: 'pod', pod }) ? policies.map(namespacedName) : [],
  )

/** The same for the pod's own egress policies. */
export const policiesHoldingBack = (facts: Facts, service: Service, pod: KubePod): string[] =>
  targetsOf(facts, service).flatMap(({ holdingBack }) => holdingBack(pod).map(namespacedName))

/** Whether its policies refuse the clients outside, and would admit them as one of these pods. */
export const admitsOnlyAs = (facts: Facts, service: Service, proxies: readonly KubePod[]): boolean =>
  targetsOf(facts, service).some(
    ({ admits }) => !admits(stranger) && proxies.some((pod) => admits({ kind: 'pod', pod })),
  )

export const sameClients: Check = about('policies-node-ports', 'policies see the same clients behind NodePorts')
