/** Paths that Cilium closes by its nature, and that the plan has named. They warn, and hold up no switch. Pure. */

import { podsBehind } from '../../access/kube/services.ts'
import { servesBalancersBesideKubeProxy } from '../cilium/release-table.ts'
import type { Facts } from '../facts/facts.ts'
import { ciliumOf } from '../policies/enforcers.ts'
import { guardedDoors } from '../policies/node-ports.ts'
import { policyVerdict } from '../policies/verdict.ts'
import type { TrafficPath } from '../probes/facts.ts'
import { nodeAddress, nodeAt, podOf } from '../probes/pairs.ts'

/** Cilium refuses what has no backend, and for such an address it counts only those of the pod's node. */
function isLocalElsewhere({ address, port, fromNode, outcome }: TrafficPath, { kube }: Facts): boolean {
  // By its address: the host port of ServiceLB's pod is the same path under another name.
  const service = kube.services.find(
    ({ addresses = [], ports }) =>
      addresses.includes(address ?? '') && ports.some((one) => one.protocol === 'TCP' && one.port === port),
  )
  if (outcome !== 'refused' || !service?.localOnly) return false
  // A HelmChart object with a packed chart names no version.
  const version = kube.cilium.chart?.version
  const hasFault =
    kube.cilium.config?.['kube-proxy-replacement'] !== 'true' && (!version || servesBalancersBesideKubeProxy(version))
  const ready = podsBehind(kube.pods, service).filter((pod) => pod.ready)
  const isAffected = hasFault || (service.externalIps ?? []).includes(address ?? '')
  return isAffected && ready.length > 0 && ready.every(({ node }) => node !== fromNode)
}

/** The pod's own node masquerades it, and in the trial no mark carries its identity past that. */
const isMasqueradedInTrial = ({ service, pod, address, fromNode, outcome }: TrafficPath, now: Facts): boolean =>
  outcome === 'timeout' &&
  now.kube.cilium.config?.['enable-identity-mark'] === 'false' &&
  address === nodeAddress(fromNode ?? '', now) &&
  guardedDoors(now).some((name) => name === (service ?? pod))

/** Beside kube-proxy, Cilium judges a sender by the node's address that it calls, and not by the pod behind the port. */
function isClosedByEgress({ kind, from, address, port, outcome }: TrafficPath, now: Facts): boolean {
  if (outcome !== 'timeout' || !['host-port', 'node-port', 'load-balancer'].includes(kind)) return false
  if (now.kube.cilium.config?.['kube-proxy-replacement'] === 'true') return false
  const [pod, name] = [podOf(now, from), nodeAt(now, address)]
  if (pod === undefined || name === undefined || address === null) return false
  const to = { kind: 'node', name, addresses: [address] } as const
  return (
    policyVerdict(now.kube, { from: { kind: 'pod', pod }, to, port, protocol: 'TCP' }, ciliumOf(now)).allowed === false
  )
}

export const externalIpsLeave = 'without kube-proxy, packets to externalIPs are sent out to your network'

/** Those that Cilium would translate at a socket (CVE-2020-8554), and with Local all of pods. Clients outside must still arrive. */
export function leavesForNetwork({ from, address }: Pick<TrafficPath, 'from' | 'address'>, { kube }: Facts): boolean {
  const { config } = kube.cilium
  if (config?.['kube-proxy-replacement'] !== 'true') return false
  if (kube.nodes.some(({ internalIp }) => internalIp === address)) return false
  const services = kube.services.filter(({ externalIps = [] }) => externalIps.includes(address ?? ''))
  if (services.length === 0) return false
  const isMitigated = config['disable-external-ip-mitigation'] !== 'true'
  if (from.startsWith('node:')) return isMitigated
  const isAtSocket = config['bpf-lb-sock-hostns-only'] !== 'true'
  return from.includes('/') && ((isAtSocket && isMitigated) || services.every(({ localOnly }) => localOnly))
}

/** Why the path fails. null: it works, or the plan did not say that it would fail. */
export function foretold(path: TrafficPath, now: Facts): string | null {
  if (path.outcome !== 'ok' && leavesForNetwork(path, now)) return externalIpsLeave
  if (now.kube.cilium.config === null || !path.from.includes('/')) return null
  if (isLocalElsewhere(path, now))
    return 'pods reach the addresses of a Service with externalTrafficPolicy: Local only from nodes that run one of its pods'
  if (isClosedByEgress(path, now))
    return "an egress policy that allows a pod does not allow that pod's NodePorts and host ports"
  return isMasqueradedInTrial(path, now)
    ? 'in the trial (until flannel is removed), policies do not recognise a pod that connects to a NodePort or host port of its own node'
    : null
}
