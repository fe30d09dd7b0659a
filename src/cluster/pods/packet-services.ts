/** Pods that need Services translated in their packets, and not when a program connects. */

import type { KubePod } from '../../access/kube/facts.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isOfServiceLb } from './turns.ts'

/*
 * Without kube-proxy, Cilium translates at connect, so open connections of pods to Services end when it takes over.
 * With socketLB.hostNamespaceOnly it does that only for the node's own programs. Source: Cilium 1.18 bpf/bpf_lxc.c,
 * bpf/bpf_sock.c.
 */

type Kind = readonly [what: string, isOne: (pod: KubePod) => boolean]

const labelled = (pattern: RegExp) => (pod: KubePod) => Object.keys(pod.labels).some((key) => pattern.test(key))

/** Cilium serves the addresses of ServiceLB itself, and NET_ADMIN has other uses. So these may do without. */
const mayDoWithout: readonly Kind[] = [
  ["ServiceLB's pods", isOfServiceLb],
  [
    'pods with NET_ADMIN, such as a VPN server',
    (pod) => pod.managesNetwork === 'may-route' && !pod.hostNetwork && !isOfServiceLb(pod),
  ],
]

/** Pods of KubeVirt's and Istio's control planes count too: a machine may be stopped now, and a sidecar may come tomorrow. */
const failWithout: readonly Kind[] = [
  ["the proxies of Tailscale's operator", labelled(/^tailscale\.com\/managed$/)],
  ["KubeVirt's machines", labelled(/^kubevirt\.io$/)],
  ["Istio's proxies", labelled(/(^|\.)istio\.io\//)],
  ["Linkerd's proxies", labelled(/^linkerd\.io\//)],
  ['pods with a kernel of their own, as in Kata or gVisor', ({ ownNetwork }) => /the runtime /.test(ownNetwork ?? '')],
]

const found = ({ kube }: Facts, kinds: readonly Kind[]): string[] =>
  kinds.filter(([, isOne]) => kube.pods.some(isOne)).map(([what]) => what)

/** What this cluster has of them. They get `socketLB.hostNamespaceOnly`. */
export const packetServiceUsers = (facts: Facts): string[] => found(facts, [...failWithout, ...mayDoWithout])

export const needsPacketServices = (facts: Facts): boolean => found(facts, failWithout).length > 0
