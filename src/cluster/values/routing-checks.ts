import { parseYaml } from '../../base/yaml-text.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf, orFine } from '../../model/steps/finding.ts'
import { readAgentLog } from '../cilium/agent-checks.ts'
import type { RoutingMode } from '../cilium/health.ts'
import { routingProblem } from '../cilium/health.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { hasEnded } from '../pods/readiness.ts'
import { isOfServiceLb, isVpnClient, type Pod } from '../pods/turns.ts'
import { flowNameOf } from '../pods/workload.ts'
import { encryptionKept } from './like-flannel.ts'
import { runningPodsFitTunnel } from './mtu-checks.ts'
import { configProblem } from './routing-values.ts'
import { alwaysDangerous, type Danger, dangersIn } from './value-checks.ts'

/** Whether Cilium uses its tunnel, or is not installed. @param why what goes wrong with native routing */
export function routedByTunnel(facts: Facts, why: string): Finding[] {
  const here = about('routing-not-native', 'Cilium does not route natively')
  const mode = facts.kube.cilium.config?.['routing-mode']
  if (mode !== 'native') return [here.fine(mode ?? 'Cilium is not installed')]
  return [
    here.blocks(
      `Cilium routes natively: ${why}`,
      'change this first: migrate run --runbook routing-mode-change --to tunnel',
    ),
  ]
}

export const dangerousWithTunnel: readonly Danger[] = [
  ['installNoConntrackIptablesRules', 'blocks', Boolean, 'it needs native routing'],
  [
    'loadBalancer.mode',
    'blocks',
    (value) => value === 'dsr' || value === 'hybrid',
    'with this value, a Cilium agent that uses a vxlan tunnel exits',
  ],
]

/** Whether the release's own values work in the new mode. Every agent restarts with them. */
export function routingValuesSafe(facts: Facts, inventory: Inventory, mode: RoutingMode): Finding[] {
  const check = about(
    'values-routing',
    `the release's values work with ${mode === 'native' ? 'native routing' : 'a tunnel'}`,
  )
  const { chart } = facts.kube.cilium
  const dangers = mode === 'tunnel' ? [...alwaysDangerous, ...dangerousWithTunnel] : alwaysDangerous
  const values = parseYaml(chart?.values ?? '') ?? {}
  const found = dangersIn(
    values,
    dangers,
    check,
    (path) => `remove ${path} from the release's values first. This restarts the agents too`,
  )
  return [
    ...orFine(found, check, 'no conflict found'),
    ...encryptionKept({ facts, inventory }, values, { ...values, routingMode: mode }, () => `--to ${mode}`),
    ...(mode === 'tunnel' ? [runningPodsFitTunnel(facts)] : nativeRoutingRisks(facts, inventory)),
  ]
}

/** Always a warning: a node cannot see what the network between the nodes drops. */
function podAddressesAllowed(): Finding {
  return about('routing-pod-addresses', 'the network between the nodes accepts pod addresses').warns(
    "with native routing, packets between nodes have pod addresses, not node addresses. Clouds drop packets with pod addresses by default, and firewalls may drop them too. migrate can't see whether your network does. When a node forwards a client's packets, other nodes and policies will see that client's address",
    'in a cloud, switch off the source/destination check of these machines. Allow the pod range in firewalls. If pods lose connections afterwards: migrate rollback',
  )
}

/**
 * Cilium raises only the MTU of a pod's default route, and a moved pod with routes of its own has more
 * (docs/traffic.md#with-native-routing). A VPN's client forwards nothing to pods.
 */
function movedPodsForward({ kube, nodes }: Facts): Finding[] {
  const here = about('moved-pods-forward', 'pods that moved to Cilium can forward packets of the full size')
  const pods = kube.pods.filter((pod) => !pod.hostNetwork && !hasEnded(pod) && !isOfServiceLb(pod) && !isVpnClient(pod))
  const routingOn = ({ node }: Pod) => nodes[node ?? '']?.kernel?.routingPods
  const routers = pods.filter((pod) => routingOn(pod)?.includes(pod.ip ?? ''))
  const { failed = [], unread = [] } = Object.groupBy(
    pods.filter((pod) => pod.managesNetwork && pod.node !== null && routingOn(pod) === undefined),
    ({ node }) => (nodes[node ?? '']?.kernel?.routingUnread ? 'failed' : 'unread'),
  )
  const named = (some: readonly Pod[]) => firstFew(some.map(namespacedName))
  const loss = 'Without the tunnel, such a pod loses the largest packets that it forwards to pods or its node'
  const fix = `${kube.cilium.chart === null ? 'move to Cilium without routingMode: native. Then ' : ''}recreate these pods, before you switch to native routing`
  return [
    routers.length > 0 &&
      here.harms(
        namesOf('forwarded-packets', routers.map(flowNameOf)),
        `these pods started on flannel, and have routes of their own: ${named(routers)}. ${loss}, until you recreate it`,
        fix,
      ),
    failed.length > 0 &&
      here.harms(
        namesOf('forwarded-packets', failed.map(flowNameOf)),
        `these pods may have routes of their own, which their nodes could not read: ${named(failed)}. ${loss}`,
        `install nsenter, from util-linux, on their nodes. Or ${fix}`,
      ),
    unread.length > 0 &&
      here.unsure(`it was not read whether these pods have routes of their own: ${named(unread)}. ${loss}`, fix),
  ].filter((one) => one !== false)
}

export const nativeRoutingRisks = (facts: Facts, { cilium }: Inventory): Finding[] => [
  podAddressesAllowed(),
  ...(cilium.move.kind === 'in-place' ? movedPodsForward(facts) : []),
]

/** Whether the nodes' links and routes, and the ConfigMap, are in the mode that the release's values say. */
export function routingInForce(
  facts: Facts,
  { mode, tunnelPort }: { mode: RoutingMode; tunnelPort: number },
  values: string,
): Finding[] {
  return [
    about('routing-mode', `every node has the interfaces and routes of the mode ${mode}`).blocksIf(
      routingProblem(facts, mode, tunnelPort),
      readAgentLog,
      mode,
    ),
    about('cilium-config', "the ConfigMap cilium-config matches the release's values").blocksIf(
      configProblem(facts.kube.cilium.config, values),
      'find out who changed the ConfigMap: kubectl -n kube-system get configmap cilium-config -o yaml --show-managed-fields',
      mode,
    ),
  ]
}
