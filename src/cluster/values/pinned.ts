/**
 * The values that a move sets although some chart has them by default, because another chart has not. With them, `migrate`
 * reads the values of every release alike: docs/versions.md#cilium-121
 */
import {
  enforcesClusterPoliciesByDefault,
  masqueradesInBpfByDefault,
  refusesUsedHostPorts,
  routesInKernelByDefault,
} from '../cilium/release-table.ts'
import { type K3sValue, needed } from './needs.ts'
import { isOff, isOn, type Values, withValue } from './paths.ts'
import { valueAt } from './value-checks.ts'

export const masquerade = 'bpf.masquerade'
const [legacyRouting, clusterPolicies, hostPortCheck] = [
  'bpf.hostLegacyRouting',
  'k8sClusterNetworkPolicy.enabled',
  'cni.checkHostPortConflict',
] as const

/** For every stage of a move. All releases get `bpf.masquerade`, so that an upgrade does not switch it on. */
export const pinnedValues = (version: string): K3sValue[] => [
  needed(masquerade, false),
  ...(enforcesClusterPoliciesByDefault(version) ? [needed(clusterPolicies, false)] : []),
  ...(refusesUsedHostPorts(version) ? [needed(hostPortCheck, false)] : []),
]

/** What stays of them under a values file that does not name them. A release that lacks one keeps running as it does. */
export function pinsKept(version: string, start: Values, own: Values): K3sValue[] {
  const [hadMasquerade, hadRouting] = [valueAt(start, masquerade), valueAt(start, legacyRouting)]
  // Up to 1.20, an owner switches it off by removing the key.
  const keepsMasquerade = masqueradesInBpfByDefault(version) ? hadMasquerade !== undefined : isOff(start, masquerade)
  const beginsMasquerade = isOn(own, masquerade) && !isOn(start, masquerade)
  const namesRouting = routesInKernelByDefault(version) && (hadRouting !== undefined || beginsMasquerade)
  return [
    ...(keepsMasquerade ? [needed(masquerade, hadMasquerade)] : []),
    ...(namesRouting ? [needed(legacyRouting, true)] : []),
    ...pinnedValues(version).filter(({ path }) => path !== masquerade && isOff(start, path)),
  ].filter(({ path }) => valueAt(own, path) === undefined)
}

/** Releases of `migrate` up to 0.33 relied on that default. */
export const withoutMasqueradeOff = (values: Values): Values =>
  isOff(values, masquerade) ? withValue(values, masquerade, undefined) : values
