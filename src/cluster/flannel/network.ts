/** Which of K3s' networks a cluster has, or had before it moved: flannel's backend and the address families. Pure. */
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { flannelAnnotations, flannelVxlan, flannelWireguard } from './names.ts'

/*
 * flannel takes the first address of flannel-iface, or of the interface with the default route, and ignores node-ip.
 * Cilium does not read its annotation public-ip-overwrite. Its WireGuard interfaces go when K3s stops; all others stay,
 * and go on forwarding, also once flannel is off. Source: flannel 0.27.4 pkg/backend/, K3s pkg/agent/flannel/.
 */

export const backendNames = ['vxlan', 'host-gw', 'wireguard-native'] as const
export type Backend = (typeof backendNames)[number]

interface Traits {
  /** What flannel itself calls it. */
  type: string
  /** Its interfaces, for IPv4 and for IPv6. */
  links: readonly [string, string] | null
  /** What it takes off the uplink's MTU. */
  overheadBytes: number
}

export const backends: Readonly<Record<Backend, Traits>> = {
  vxlan: { type: 'vxlan', links: [flannelVxlan, 'flannel-v6.1'], overheadBytes: 50 },
  'host-gw': { type: 'host-gw', links: null, overheadBytes: 0 },
  'wireguard-native': { type: 'wireguard', links: [flannelWireguard, 'flannel-wg-v6'], overheadBytes: 80 },
}

/** flannel writes it at each start, and it stays when flannel is off. */
export const backendAnnotation = `${flannelAnnotations}backend-type`

export const hasRunFlannel = (node: Facts['kube']['nodes'][number] | undefined): boolean =>
  node?.annotations[backendAnnotation] !== undefined

/** The address at which flannel's other nodes reach this one. It need not be the InternalIP. */
export const flannelAddress = ({ annotations }: Facts['kube']['nodes'][number], isIpv6 = false): string | undefined =>
  annotations[`${flannelAnnotations}${isIpv6 ? 'public-ipv6' : 'public-ip'}`] || undefined

/** Only servers have these flags. */
const serverFlag = ({ nodes }: Pick<Facts, 'nodes'>, key: string): string | undefined =>
  Object.values(nodes).find(({ unit }: NodeFacts) => unit.role === 'server')?.k3s.flags[key]?.value

/** Pre-flight refuses all others, so they count as the default. */
export function backendOf(facts: Pick<Facts, 'nodes' | 'kube'>): Backend {
  const flag = serverFlag(facts, 'flannel-backend')
  const ran = (name: Backend) =>
    facts.kube.nodes.some(({ annotations }) => annotations[backendAnnotation] === backends[name].type)
  return backendNames.find((name) => name === flag) ?? backendNames.findLast(ran) ?? 'vxlan'
}

/** The second range of K3s' cluster-cidr. undefined: the cluster is not dual-stack, or has IPv6 first. */
export function ipv6PodRange(facts: Pick<Facts, 'nodes'>): string | undefined {
  const second = serverFlag(facts, 'cluster-cidr')?.split(',')[1]?.trim()
  return second?.includes(':') ? second : undefined
}

export const masqueradesIpv6 = (facts: Pick<Facts, 'nodes'>): boolean =>
  serverFlag(facts, 'flannel-ipv6-masq') === 'true'

/** What a cluster has beyond VXLAN and IPv4, in words. */
export const unusualNetwork = (facts: Pick<Facts, 'nodes' | 'kube'>): string[] => [
  ...(backendOf(facts) === 'vxlan' ? [] : [backendOf(facts)]),
  ...(ipv6PodRange(facts) === undefined ? [] : ['dual-stack']),
]
