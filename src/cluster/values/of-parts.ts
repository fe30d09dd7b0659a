/** The values that Cilium's Envoy and Hubble's relay need on this cluster. Pure. */
import type { Facts } from '../../model/facts/facts.ts'
import { clusterDomain } from '../k3s/service-flags.ts'
import { type K3sValue, type NeededPath, needed, withNeeded } from './needs.ts'
import { isOff, isOn, type Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

export const noEnvoyCheck = 'disableEnvoyVersionCheck'
export const relayDomain = 'hubble.peerService.clusterDomain'

/** Without Envoy's pods, the agent runs `cilium-envoy --version` every two minutes: Cilium's pkg/envoy/cell.go */
export const checksOwnEnvoy = (values: Values): boolean => isOff(values, 'envoy.enabled') && !isOff(values, 'l7Proxy')

/** Envoy aborts with fewer than 48 address bits. Not every kernel tells how many it has, and no node needs the check: agent and Envoy are of one image. */
const mayCrashEnvoy = ({ kube }: Facts): boolean =>
  kube.nodes.some(({ labels }) => labels['kubernetes.io/arch'] === 'arm64')

/**
 * Those that `values` lacks.
 * @param installed a part that runs there keeps what it has, so that a finished move stays finished
 */
export function partValues(facts: Facts, values: Values, installed: Values = {}): K3sValue[] {
  function need(path: NeededPath, runs: (those: Values) => boolean, usual: unknown): K3sValue[] {
    const value = runs(installed) ? valueAt(installed, path) : usual
    return runs(values) && value !== undefined && valueAt(values, path) === undefined ? [needed(path, value)] : []
  }
  const domain = clusterDomain(facts)
  return [
    ...(mayCrashEnvoy(facts) ? need(noEnvoyCheck, checksOwnEnvoy, true) : []),
    // The relay asks for the agents by a full name (cilium#20130).
    ...(domain === 'cluster.local' ? [] : need(relayDomain, (those) => isOn(those, 'hubble.relay.enabled'), domain)),
  ]
}

export const withPartsFitted = (facts: Facts, values: Values, installed?: Values): Values =>
  withNeeded(values, partValues(facts, values, installed))
