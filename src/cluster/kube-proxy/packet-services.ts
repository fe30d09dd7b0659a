/** Pods that need Services translated in their packets, and not when a program connects (docs/facts/cilium.md#services-of-pods). */
import type { KubePod } from '../../access/kube/facts.ts'
import type { Facts } from '../facts/facts.ts'

const labelled = (pattern: RegExp) => (pod: KubePod) => Object.keys(pod.labels).some((key) => pattern.test(key))

export const serviceLbPods = "ServiceLB's pods"

/** Pods of KubeVirt's and Istio's control planes count too: a machine may be stopped now, and a sidecar may come tomorrow. */
const kinds: readonly [what: string, isOne: (pod: KubePod) => boolean][] = [
  [serviceLbPods, labelled(/^svccontroller\.k3s\.cattle\.io\/svcname$/)],
  ["the proxies of Tailscale's operator", labelled(/^tailscale\.com\/managed$/)],
  ["KubeVirt's machines", labelled(/^kubevirt\.io$/)],
  ["Istio's proxies", labelled(/(^|\.)istio\.io\//)],
  ["Linkerd's proxies", labelled(/^linkerd\.io\//)],
  ['pods with a kernel of their own, as in Kata or gVisor', ({ ownNetwork }) => /the runtime /.test(ownNetwork ?? '')],
]

/** What this cluster has of them. They need `socketLB.hostNamespaceOnly`. */
export const packetServiceUsers = ({ kube }: Facts): string[] =>
  kinds.filter(([, isOne]) => kube.pods.some(isOne)).map(([what]) => what)
