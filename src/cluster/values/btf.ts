/** Which releases need the kernel's BTF, and with which values. Raspberry Pi OS has none, and no file can add it. */

import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import {
  needsBtfForIpv6Nat,
  needsBtfForMasquerade,
  needsBtfForSockets,
  needsBtfToStart,
} from '../cilium/release-table.ts'
import { ipv6PodRange } from '../flannel/network.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { isOn, type Values, withValue } from './paths.ts'
import { valuesAsked } from './ports.ts'

/** What the release can't load without BTF. null: nothing. */
export function btfNeededFor(version: string, values: Values): string | null {
  if (needsBtfToStart(version)) return 'any of its programs'
  const firstOn = (...paths: string[]) => paths.find((path) => isOn(values, path))
  const forSockets = firstOn('kubeProxyReplacement', 'socketLB.enabled')
  const forNat = isOn(values, 'ipv6.enabled') && firstOn('kubeProxyReplacement', 'bpf.masquerade')
  if (isOn(values, 'bpf.masquerade') && needsBtfForMasquerade(version))
    return 'its programs for bpf.masquerade (cilium#47718)'
  if (forNat && needsBtfForIpv6Nat(version)) return `its programs for IPv6 with ${forNat} (cilium#46511)`
  return forSockets && needsBtfForSockets(version) ? `its programs for ${forSockets} (cilium#48778)` : null
}

/** Of the release that a move installs, with the values at the end. */
export function btfNeededAtEnd(facts: Facts, cilium: CiliumSettings): string | null {
  let values = valuesAsked(cilium)
  if (cilium.kubeProxyReplacement || !kubeProxyRuns(facts)) values = withValue(values, 'kubeProxyReplacement', true)
  if (ipv6PodRange(facts)) values = withValue(values, 'ipv6.enabled', true)
  return btfNeededFor(cilium.version, values)
}
