/** From the tunnel to native routing. */

import { askHost } from '../../cluster/host/requests.ts'
import { isNative } from '../../cluster/values/ends.ts'
import { isOn, taken, withValue } from '../../cluster/values/paths.ts'
import { type PlanningContext, rollbackOnly, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { minutes, onEveryNode } from '../../model/steps/step.ts'
import { rangePaths } from './settings.ts'
import { atOnce, routesDirectly, routesInBpf, type Stage, type StageDefinition, stage } from './stage.ts'

/*
 * A node with a tunnel accepts native packets, but one that routes natively deletes its tunnel. With
 * egressGateway.enabled it keeps it, so nodes can change one by one. That needs eBPF masquerading, identities in CRDs
 * and no CiliumEndpointSlices. ipv4NativeRoutingCIDR comes in an earlier stage, or the node's old program would
 * masquerade what a pod's new one routes. In a rollback, routes lead to cilium_host before its program has a tunnel, so
 * a copy of the direct ones stands in. Source: Cilium 1.19.4 pkg/egressgateway/manager.go, pkg/datapath/tunnel/cell.go.
 */

/** With it, an agent that routes natively keeps its tunnel, and accepts what other nodes still send through it. */
export const keepsTunnel = 'egressGateway.enabled'

export const nativeRouting: StageDefinition = {
  id: 'native-routing',
  plan({ now, end }) {
    if (isNative(now) || !routesDirectly(end)) return null
    const paths = ['routingMode', 'autoDirectNodeRoutes', ...rangePaths, 'directRoutingSkipUnreachable']
    const stage = { title: 'Native routing', values: taken(now, end, paths) }
    const canKeepTunnel =
      routesInBpf(now) &&
      now.enableIPv4Masquerade !== false &&
      !isOn(now, 'ciliumEndpointSlice.enabled') &&
      (now.identityAllocationMode ?? 'crd') === 'crd'
    return canKeepTunnel
      ? { ...stage, values: withValue(stage.values, keepsTunnel, true), isTested: true }
      : { ...stage, isTested: false, ...atOnce }
  },
}

export const tunnelOff: StageDefinition = {
  id: 'tunnel-off',
  plan({ start, now, end }) {
    const isOurs = isOn(now, keepsTunnel) && !(isOn(start, keepsTunnel) && isOn(end, keepsTunnel))
    if (!isNative(now) || !isNative(end) || !isOurs) return null
    const values = taken(withValue(now, keepsTunnel, undefined), end, ['tunnelPort', 'tunnelProtocol'])
    return { title: 'The tunnel is switched off', values, isTested: true }
  },
}

const routesMeanwhile = (what: 'add' | 'delete') =>
  onRollback({
    name: `stage.routes-${what}`,
    how:
      what === 'add'
        ? "copy the routes to other nodes' pods into the routing table 198, and look there first"
        : 'delete the routing table 198 and its rule',
    async run({ nodes }, target) {
      const request = what === 'add' ? 'copy-routes' : 'drop-copied-routes'
      await askHost(nodes.get(target), request, {}, { mode: 'write', timeoutMs: 60_000 })
    },
  })

const routesCopy = ({ stage }: PlanningContext & { stage: Stage }, what: 'add' | 'delete') =>
  ({
    operation: routesMeanwhile(what),
    ...onEveryNode,
    timeoutMs: minutes(1),
    when: () => !stage.isAtOnce,
  }) as const

export const nativeRoutingSteps = {
  'stage-routes-copied': withOptions({ stage }, { undoneIn: 'stages' }, (given) =>
    rollbackOnly({
      ...routesCopy(given, 'add'),
      title: "keep the routes to other nodes' pods while the agents restart",
      why: 'A Cilium agent routes packets into its tunnel seconds before its eBPF programs can forward them.',
    }),
  ),

  'stage-routes-gone': withOptions({ stage }, { undoneIn: 'routes' }, (given) =>
    rollbackOnly({
      ...routesCopy(given, 'delete'),
      title: "delete the temporary copy of the routes to other nodes' pods",
      why: 'Every node uses its tunnel again.',
    }),
  ),
} satisfies StepTable
