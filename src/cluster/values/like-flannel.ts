/** The values with which Cilium does what flannel's backend and address families did: docs/networks.md */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import { k3sPodRange } from '../cilium/kept-range.ts'
import { type Backend, backendOf, ipv6PodRange, masqueradesIpv6 } from '../flannel/network.ts'
import { isOn, type Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

export const wireguardPort = 51_871
export const withWireguard = { enabled: true, type: 'wireguard' }

/** What Cilium takes off the uplink's MTU at most: VXLAN's 50 bytes, and WireGuard's 80 with up to 15 of padding. */
export const ciliumOverheadBytes: Readonly<Record<Backend, number>> = {
  vxlan: 50,
  'host-gw': 0,
  'wireguard-native': 145,
}

/** Packets to these ranges keep their source. */
export function nativeRanges(facts: Facts): Values {
  const ipv6 = ipv6PodRange(facts)
  return { ipv4NativeRoutingCIDR: k3sPodRange(facts), ...(ipv6 && { ipv6NativeRoutingCIDR: ipv6 }) }
}

/** @param tunnelPort also with native routing, for a later change to a tunnel */
export function likeFlannel(facts: Facts, tunnelPort: number): Values {
  const backend = backendOf(facts)
  return {
    ...(backend === 'host-gw'
      ? { routingMode: 'native', autoDirectNodeRoutes: true, ...nativeRanges(facts), tunnelPort }
      : { routingMode: 'tunnel', tunnelProtocol: 'vxlan', tunnelPort }),
    ...(backend === 'wireguard-native' && { encryption: withWireguard }),
    ...(ipv6PodRange(facts) && { ipv6: { enabled: true }, enableIPv6Masquerade: masqueradesIpv6(facts) }),
  }
}

/** The keys that set one of the agent's flags for encryption behind the chart's back. They win over its values. */
export const encryptionOverrides = (values: Values): string[] =>
  ['extraConfig', 'extraArgs', 'extraEnv'].filter((key) =>
    /enable[-_]wireguard(?![-_])|routing[-_]mode/i.test(JSON.stringify(values[key] ?? '')),
  )

/** The key that leaves packets unencrypted, and what follows from it. */
function inClearText(values: Values): { path: string; what: string } | null {
  const all = "without Cilium's WireGuard, all packets of pods would travel between nodes unencrypted"
  if (!isOn(values, 'encryption.enabled')) return { path: 'encryption.enabled', what: all }
  if (valueAt(values, 'encryption.type') !== 'wireguard') return { path: 'encryption.type', what: all }
  if (values.routingMode === 'native')
    return {
      path: 'routingMode',
      what: 'with native routing, packets between nodes and pods of other nodes, and those that a node forwards from a NodePort, would travel between nodes unencrypted',
    }
  const [path] = encryptionOverrides(values)
  return path === undefined
    ? null
    : { path, what: 'it overrides enable-wireguard or routing-mode, so packets may travel between nodes unencrypted' }
}

export const encryptionCheck = about('encryption-kept', 'what is encrypted stays encrypted')

/** Says nothing unless packets are encrypted today, and Cilium has WireGuard at the start. @param placeOf where a key was set */
export function encryptionKept(
  { facts, inventory }: { facts: Facts; inventory: Inventory },
  start: Values,
  end: Values,
  placeOf: (path: string) => string,
): Finding[] {
  const isEncrypted =
    backendOf(facts) === 'wireguard-native' || facts.kube.cilium.config?.['enable-wireguard'] === 'true'
  if (!isEncrypted || inClearText(start) !== null) return []
  const cause = inClearText(end)
  if (cause === null) return [encryptionCheck.fine("Cilium's tunnel goes through its WireGuard")]
  const detail = `${placeOf(cause.path)}: ${cause.path}: ${cause.what}`
  return [
    inventory.cilium.allowClearText
      ? encryptionCheck.notes(`${detail}. You allowed that with cilium.allowClearText`)
      : encryptionCheck.blocks(
          detail,
          'keep the tunnel, and encryption with the type wireguard. To accept unencrypted traffic, set cilium.allowClearText: true in the inventory',
        ),
  ]
}
