import type { Facts } from './facts.ts'

type Kube = Facts['kube']

/** Callers ask for every pair, and remember pods by their identity. */
const views = new WeakMap<Kube, Kube>()

/** The cluster with its IPv6 addresses in place of the first ones, so that what judges IPv4 judges IPv6 too. */
export const kubeOverIpv6 = (kube: Kube): Kube =>
  views.getOrInsertComputed(kube, () => ({
    ...kube,
    nodes: kube.nodes.map((node) => ({ ...node, internalIp: node.internalIp6 ?? '', podCidr: node.podCidr6 ?? null })),
    pods: kube.pods.map((pod) => ({ ...pod, ip: pod.ip6 ?? null })),
    services: kube.services.map((service) => ({ ...service, clusterIp: service.clusterIp6 ?? null })),
  }))

/** The facts as a pair or a flow meets them. */
export const inFamilyOf = (facts: Facts, { ipv6 }: { ipv6?: true }): Facts =>
  ipv6 ? { ...facts, kube: kubeOverIpv6(facts.kube) } : facts

export const isDualStack = ({ nodes }: Kube): boolean => nodes.some(({ podCidr6 }) => podCidr6 !== undefined)
