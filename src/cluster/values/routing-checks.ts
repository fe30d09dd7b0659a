import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check } from '../../model/steps/finding.ts'
import { readAgentLog } from '../cilium/agent-checks.ts'
import { type RoutingMode, routingProblem } from '../cilium/health.ts'
import { configProblem } from './routing-values.ts'

const ciliumConfig = about('cilium-config', "the ConfigMap cilium-config matches the release's values")
const routingMode = about('routing-mode', 'every node has the interfaces and routes of its routing mode')

export const notNative: Check = about('routing-not-native', 'Cilium does not route natively')

/** Whether Cilium uses its tunnel, or is not installed. @param why what goes wrong with native routing */
export function routedByTunnel(facts: Facts, why: string): Finding {
  const mode = facts.kube.cilium.config?.['routing-mode']
  if (mode !== 'native') return notNative.fine(mode ?? 'Cilium is not installed')
  const fix = 'change this first: migrate run --runbook routing-mode-change --to tunnel'
  return notNative.blocks(`Cilium routes natively: ${why}`, fix)
}

/** Whether the nodes' links and routes, and the ConfigMap, are in the mode that the release's values say. */
export function routingInForce(
  facts: Facts,
  { mode, tunnelPort }: { mode: RoutingMode; tunnelPort: number },
  values: string,
): Finding[] {
  return [
    routingMode.blocksIf(routingProblem(facts, mode, tunnelPort), readAgentLog, mode),
    ciliumConfig.blocksIf(
      configProblem(facts.kube.cilium.config, values),
      'find out who changed the ConfigMap: kubectl -n kube-system get configmap cilium-config -o yaml --show-managed-fields',
      mode,
    ),
  ]
}
