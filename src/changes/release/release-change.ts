/** The values that a release of Cilium has, and those that it shall have. */

import { z } from 'zod'
import { parseYaml, rewritten, sameValues } from '../../base/yaml-text.ts'
import { ciliumPodRange } from '../../cluster/cilium/kept-range.ts'
import { chartVersionOf } from '../../cluster/cilium/standing.ts'
import { ipv6PodRange } from '../../cluster/flannel/network.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { servesServices } from '../../cluster/values/datapath.ts'
import { lackingValues } from '../../cluster/values/node-addresses.ts'
import {
  configProblem,
  edited,
  markedFor,
  markOf,
  routingOf,
  withRouting,
} from '../../cluster/values/routing-values.ts'
import { servicesByCilium, withServingDevices } from '../../cluster/values/values.ts'
import { CLUSTER } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { ciliumAgentsRestarted } from './agents-restarted.ts'
import { plannedChart } from './installers.ts'
import type { ReleaseRef } from './values-set.ts'

export const routing = z
  .enum(['native', 'tunnel', 'repaired'])
  .describe(
    'The routing mode that Cilium gets. `repaired` is a tunnel, and also lets Cilium replace kube-proxy if K3s runs without kube-proxy.',
  )
export type Routing = z.output<typeof routing>

export const values = z
  .enum([...routing.options, 'services'])
  .describe(
    "The change to Cilium's Helm values. `native` and `tunnel` set that routing mode. `repaired` sets a tunnel, and also lets Cilium replace kube-proxy if K3s runs without kube-proxy. `services` lets Cilium serve all Services.",
  )
type Values = z.output<typeof values>

/** Agents do not have this flag: they take it from the servers. */
const runsWithoutKubeProxy = (facts: Facts): boolean =>
  Object.values(facts.nodes).some(({ k3s }) => k3s.flags['disable-kube-proxy']?.value === 'true')

function withServices(before: string, { inventory, facts }: PlanningContext): string {
  const now = parseYaml(before) ?? {}
  const { socketLB, nodePort, ...rest } = servicesByCilium(facts)
  const after = edited(before, {
    ...rest,
    // It stays as it is if Cilium replaces kube-proxy already, or it is set.
    ...(!servesServices(now) && { socketLB: { ...socketLB, ...now.socketLB } }),
    ...(nodePort && { nodePort: { ...now.nodePort, ...nodePort } }),
    ...lackingValues(facts, inventory.cilium.version),
  })
  return kubeProxyRuns(facts) ? rewritten(after, withServingDevices(inventory, facts, parseYaml(after))) : after
}

function changed(before: string, { inventory, facts }: PlanningContext, wanted: Routing): string {
  const after = withRouting(before, {
    mode: wanted === 'native' ? wanted : 'tunnel',
    podCidr: ciliumPodRange(facts, inventory.cilium.move),
    podCidr6: ipv6PodRange(facts),
    isKept: inventory.cilium.move.kind === 'in-place',
    tunnelPort: inventory.cilium.tunnelPort,
  })
  if (wanted !== 'repaired') return after
  const now = parseYaml(after) ?? {}
  return edited(after, {
    ...(now.tunnelProtocol && { tunnelProtocol: 'vxlan' }),
    // Beside kube-proxy, the owner's value stays: host ports, L2 announcements and bpf.masquerade may depend on it.
    ...(runsWithoutKubeProxy(facts) && !servesServices(now) && { kubeProxyReplacement: true }),
  })
}

/** With the version that is installed. */
export const releaseOf = ({ inventory: { cilium }, facts }: PlanningContext): ReleaseRef => ({
  install: cilium.install,
  chart: plannedChart(cilium.chart),
  version: chartVersionOf(facts) ?? cilium.version,
})

export function releaseChange(context: PlanningContext, wanted: Values): { before: string; after: string } {
  const before = context.facts.kube.cilium.chart?.values ?? ''
  const after = wanted === 'services' ? withServices(before, context) : changed(before, context, wanted)
  // A run that was given up has left its mark.
  return { before, after: markOf(after) === undefined ? after : markedFor(after, undefined) }
}

/** Whether the release and its ConfigMap have these values. */
export function hasValues(context: PlanningContext, wanted: Values): boolean {
  const { before, after } = releaseChange(context, wanted)
  const { chart, config } = context.facts.kube.cilium
  return chart !== null && sameValues(before, after) && configProblem(config, after) === null
}

/** Whether release, ConfigMap, agents and nodes are all in this mode. */
export const isRouted = (context: PlanningContext, wanted: Routing): boolean =>
  hasValues(context, wanted) &&
  ciliumAgentsRestarted.diff(context.facts, CLUSTER, {
    ...routingOf(releaseChange(context, wanted).after),
    outdated: [],
  }) === null
