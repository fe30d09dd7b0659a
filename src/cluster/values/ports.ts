/** The ports between nodes that the person's values need, beyond those of the move. Pure. */
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Backend } from '../flannel/network.ts'
import { flagsExpected, usesWireguard, withFlags } from './agent-flags.ts'
import { wireguardPort } from './like-flannel.ts'
import { isOn, type Values } from './paths.ts'
import { valueAt } from './value-checks.ts'
import { writtenValues } from './written.ts'

export interface NeededPort {
  protocol: 'tcp' | 'udp'
  port: number
  what: string
}

/** The ports are tried while the cluster is read, before anything is rendered. */
export function valuesAsked(cilium: CiliumSettings): Values {
  const written = writtenValues(cilium)
  return withFlags(written, flagsExpected(written, cilium.version))
}

/** undefined: there is none. */
export function tunnelPortOf(cilium: CiliumSettings, backend: Backend): number | undefined {
  const { routingMode, tunnelProtocol, tunnelPort } = valuesAsked(cilium)
  if (routingMode === 'native' || (backend === 'host-gw' && routingMode !== 'tunnel')) return undefined
  return Number(tunnelPort) || (tunnelProtocol === 'geneve' ? 6081 : cilium.tunnelPort)
}

export function portsOfValues(cilium: CiliumSettings, backend: Backend): NeededPort[] {
  const values = valuesAsked(cilium)
  const tunnel = tunnelPortOf(cilium, backend)
  const isTunnelNew = backend === 'host-gw' || tunnel !== cilium.tunnelPort
  const isEncrypted = backend === 'wireguard-native' || usesWireguard(values)
  const hubble = Number(String(valueAt(values, 'hubble.listenAddress')).split(':').at(-1)) || 4244
  const all: (NeededPort | false)[] = [
    backend !== 'wireguard-native' &&
      isEncrypted && { protocol: 'udp', port: wireguardPort, what: "Cilium's WireGuard" },
    tunnel !== undefined && isTunnelNew && !isEncrypted && { protocol: 'udp', port: tunnel, what: "Cilium's tunnel" },
    // Only the relay connects to the agents of other nodes.
    (cilium.hubble || isOn(values, 'hubble.relay.enabled')) && { protocol: 'tcp', port: hubble, what: 'Hubble' },
  ]
  return all.filter((one) => one !== false)
}
