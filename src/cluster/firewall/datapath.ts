/** What a firewall notices of a pod network. Pure. */

import type { Facts } from '../../model/facts/facts.ts'
import { k3sPodRange } from '../cilium/kept-range.ts'
import { backendOf, ipv6PodRange } from '../flannel/network.ts'
import { isNative } from '../values/ends.ts'
import { wireguardPort } from '../values/like-flannel.ts'
import { isOn, type Values } from '../values/paths.ts'
import { valueAt } from '../values/value-checks.ts'

export interface Port {
  protocol: 'tcp' | 'udp'
  port: number
  /** It takes packets for pods from whoever reaches it. */
  isTunnel?: true
}
export type Listener = Port & { what: string }

export interface Datapath {
  isCilium: boolean
  /** Cilium's. Empty with flannel. */
  values: Values
  /** IPv4 first. */
  podRanges: readonly string[]
  /** Its own ports on a node. The first UDP port carries the pods' packets between nodes. */
  listeners: readonly Listener[]
}

export function flannelDatapath(facts: Facts): Datapath {
  const listeners: Record<ReturnType<typeof backendOf>, Listener[]> = {
    vxlan: [{ protocol: 'udp', port: 8472, what: "flannel's tunnel", isTunnel: true }],
    'wireguard-native': [{ protocol: 'udp', port: 51_820, what: "flannel's WireGuard" }],
    'host-gw': [],
  }
  const podRanges = [k3sPodRange(facts), ipv6PodRange(facts) ?? []].flat()
  return { isCilium: false, values: {}, podRanges, listeners: listeners[backendOf(facts)] }
}

/** The defaults are those of Cilium 1.19.4's chart. Its other ports are on loopback. */
function listenersOf(values: Values): Listener[] {
  const isLeftOn = (path: string) => String(valueAt(values, path)) !== 'false'
  const portAt = (path: string, usual: number) => Number(String(valueAt(values, path)).split(':').at(-1)) || usual
  const tcp = (port: number, what: string): Listener => ({ protocol: 'tcp', port, what })
  const tunnelPort = portAt('tunnelPort', values.tunnelProtocol === 'geneve' ? 6081 : 8472)
  const hasWireguard = isOn(values, 'encryption.enabled') && valueAt(values, 'encryption.type') === 'wireguard'
  const hasTunnel = !isNative(values) || valueAt(values, 'loadBalancer.dsrDispatch') === 'geneve'
  const all: (Listener | false)[] = [
    hasWireguard && { protocol: 'udp', port: wireguardPort, what: "Cilium's WireGuard" },
    hasTunnel && { protocol: 'udp', port: tunnelPort, what: "Cilium's tunnel", isTunnel: true },
    isLeftOn('healthChecking') && tcp(4240, 'health checks'),
    isLeftOn('hubble.enabled') && tcp(portAt('hubble.listenAddress', 4244), 'Hubble'),
    isOn(values, 'prometheus.enabled') && tcp(portAt('prometheus.port', 9962), "the agent's metrics"),
    isLeftOn('operator.prometheus.enabled') && tcp(portAt('operator.prometheus.port', 9963), "the operator's metrics"),
    ['envoy.enabled', 'envoy.prometheus.enabled'].every(isLeftOn) &&
      tcp(portAt('envoy.prometheus.port', 9964), "Envoy's metrics"),
    Array.isArray(valueAt(values, 'hubble.metrics.enabled')) &&
      tcp(portAt('hubble.metrics.port', 9965), "Hubble's metrics"),
  ]
  return all.filter((one) => one !== false)
}

export const ciliumDatapath = (values: Values, podRanges: readonly string[]): Datapath => ({
  isCilium: true,
  values,
  podRanges,
  listeners: listenersOf(values),
})
