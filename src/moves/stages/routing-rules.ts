/** What a change between a tunnel and native routing needs, and what it cuts. Pure. */

import { changesMtuOfRunningPods } from '../../cluster/cilium/release-table.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { isOfServiceLb, isVpnClient, type Pod } from '../../cluster/pods/turns.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { routedCallersAdmitted } from '../../cluster/policies/node-port-calls.ts'
import { clientsKeptInTunnel } from '../../cluster/policies/node-ports.ts'
import { hasMove, isNative, valuesAtEnd } from '../../cluster/values/ends.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { podsInRange } from '../../cluster/values/pod-range-checks.ts'
import { nodesBehindGateway } from '../../cluster/values/segment.ts'
import { alwaysDangerous, type Danger, dangersIn } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, type Check, firstFew, namesOf, orFine } from '../../model/steps/finding.ts'
import { localNodePortsLost } from '../preflight/local-addresses.ts'
import { nodesAcceptRoutedPods } from '../preflight/pods-accepted.ts'
import { runAtEnd, runAtStart, yourValues } from './as-run.ts'
import { routesDirectly, servesServices } from './stage.ts'

const segmentCheck = about('one-segment', 'all nodes are in the same network segment')

export function oneSegment(facts: Facts): Finding[] {
  const found = Object.values(facts.nodes).flatMap((node) => {
    const far = firstFew(nodesBehindGateway(facts, node))
    const fix =
      'keep the tunnel. Native routing would need other means, such as BGP, which this runbook does not set up'
    return far ? segmentCheck.on(node.name).blocks(`${far} can be reached only through a gateway`, fix) : []
  })
  return orFine(found, segmentCheck, 'no node needs a gateway to reach another')
}

const needsOneSegment = (values: Values): boolean =>
  routesDirectly(values) && !isOn(values, 'directRoutingSkipUnreachable')

export const routesCanBeWritten: Rule = {
  checks: [segmentCheck],
  about: yourValues,
  step: 'network-fits',
  reads: ['kube', 'k3s', 'unit', 'host', 'network'],
  when: ({ preset, effects }) => preset === undefined || effects.has('ends-tunnel'),
  onlyAtStart: true,
  find(now, run) {
    const [start, end] = [runAtStart(run), runAtEnd(run)]
    const begins = isNative(start) ? needsOneSegment(end) && !needsOneSegment(start) : routesDirectly(end)
    return [...(begins ? oneSegment(now) : []), ...(hasMove(run) ? [] : podsInRange(now, run.inventory.cilium.move))]
  },
  reason:
    "`autoDirectNodeRoutes` writes routes through the other nodes' addresses, and the kernel accepts only a next hop in the node's own network. `cilium.podCidr` must also contain the ranges of all nodes.",
  remedy: 'Keep the tunnel, or correct `cilium.podCidr` in the inventory.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/network/concepts/routing.rst' },
  examples: [{ in: 'routing', fires: { 'kube.nodes.1.internalIp': '172.16.0.14' }, remedy: 'undo' }],
}

const forwardCheck = about('moved-pods-forward', 'pods that moved to Cilium can forward packets of the full size')

/**
 * Cilium raises only the MTU of a pod's default route, and a moved pod with routes of its own has more
 * (docs/reference/traffic.md#with-native-routing). A VPN's client forwards nothing to pods.
 */
function movedPodsForward({ kube, nodes }: Facts): Finding[] {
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
      forwardCheck.harms(
        namesOf('forwarded-packets', routers.map(flowNameOf)),
        `these pods started on flannel, and have routes of their own: ${named(routers)}. ${loss}, until you recreate it`,
        fix,
      ),
    failed.length > 0 &&
      forwardCheck.harms(
        namesOf('forwarded-packets', failed.map(flowNameOf)),
        `these pods may have routes of their own, which their nodes could not read: ${named(failed)}. ${loss}`,
        `install nsenter, from util-linux, on their nodes. Or ${fix}`,
      ),
    unread.length > 0 &&
      forwardCheck.unsure(
        `it was not read whether these pods have routes of their own: ${named(unread)}. ${loss}`,
        fix,
      ),
  ].filter((one) => one !== false)
}

/** The plan's servers behind today's firewall. During a run, Cilium's own programs listen too. */
function withFirewallsOf(now: Facts, planned: Facts): Facts {
  const nodes = Object.values(now.nodes).map((node) => [
    node.name,
    { ...node, network: planned.nodes[node.name]?.network ?? node.network },
  ])
  return { ...planned, nodes: Object.fromEntries(nodes) }
}

export const tunnelCanEnd: Rule = {
  checks: [about('routing-pod-addresses', 'the network between the nodes accepts pod addresses'), forwardCheck],
  accepts: {
    'forwarded-packets:NAMESPACE/WORKLOAD':
      'that moved pod loses the largest packets that it forwards, until you recreate it',
    'node-port-callers:NAMESPACE/NAME':
      "a policy cuts pods' calls of this Service's or workload's port on another node",
    'local-address:NAMESPACE/SERVICE': "pods lose this `Local` Service's NodePorts on other nodes",
  },
  about: ['ends-tunnel'],
  step: 'network-fits',
  reads: ['kube', 'k3s', 'unit', 'host', 'kernel', 'network', 'firewall', 'netfilter'],
  find(now, run, here) {
    const { inventory, facts } = run
    const recorded = facts.flows ?? facts.formerFlows
    return [
      ...nodesAcceptRoutedPods(run.made.length > 0 ? withFirewallsOf(now, facts) : now, inventory.cilium.move, facts),
      here.warns(
        "with native routing, packets between nodes have pod addresses, not node addresses. Clouds drop packets with pod addresses by default, and firewalls may drop them too. migrate can't see whether your network does. When a node forwards a client's packets, other nodes and policies will see that client's address",
        'in a cloud, switch off the source/destination check of these machines. Allow the pod range in firewalls. If pods lose connections afterwards: migrate rollback',
      ),
      ...(inventory.cilium.move.kind === 'in-place' ? movedPodsForward(now) : []),
      ...routedCallersAdmitted(now, inventory, recorded),
      ...(servesServices(valuesAtEnd(run)) ? [] : localNodePortsLost(now, recorded)),
    ]
  },
  reason:
    "[With native routing](traffic.md#with-native-routing), the network, the nodes' firewalls and the policies see a pod's own address instead of its node's. No node can see what the network drops, so that is always a warning. Port 22 counts only if a pod's call of it was recorded. On a node without `nsenter`, each pod that has the right to route counts as a pod with routes of its own.",
  remedy: 'Allow the pod range or the calling pods, or keep the tunnel.',
  restsOn: { source: 'Cilium v1.19.6, Documentation/network/concepts/routing.rst' },
  examples: [{ fires: { values: { routingMode: 'native', autoDirectNodeRoutes: true } }, remedy: 'undo' }],
}

function runningPodsFitTunnel({ kube: { cilium } }: Facts, here: Check): Finding {
  const version = cilium.chart?.version ?? null
  if (version !== null && changesMtuOfRunningPods(version))
    return here.fine(`Cilium ${version} changes the MTU of running pods`)
  return version !== null && cilium.config?.['routing-mode'] === 'native'
    ? here.harms(
        ['large-packets-lost'],
        `Cilium ${version} does not change the MTU of running pods. Their largest packets will not fit into the tunnel until you recreate them`,
        `upgrade Cilium to ${changesMtuOfRunningPods.first} or later first`,
      )
    : here.warns(
        `Cilium ${version ?? 'of unknown version'} may not change the MTU of running pods. Their largest packets would then not fit into the tunnel`,
        'after the change, run migrate verify, which sends large packets. Recreate the pods that fail',
      )
}

export const tunnelCanBegin: Rule = {
  checks: [about('pod-mtu', 'the MTU of running pods fits the tunnel')],
  accepts: {
    'large-packets-lost':
      'Cilium 1.16 changes to a tunnel, and running pods lose their largest packets until you recreate them',
    'outside-clients:NAMESPACE/SERVICE': 'clients that a policy admits by `ipBlock` lose that Service',
    'policy-opens:NAMESPACE/NAME': 'the `except` of that policy no longer refuses clients outside the cluster',
  },
  about: ['starts-tunnel', 'repairs-routing'],
  step: 'network-fits',
  reads: ['kube'],
  when: (run) => !hasMove(run),
  find: (now, _run, here) => [runningPodsFitTunnel(now, here), ...clientsKeptInTunnel(now)],
  reason:
    'A tunnel takes 50 bytes of each packet, and older releases leave running pods their MTU. With a tunnel beside kube-proxy, policies see the node that masquerades a client outside.',
  remedy: 'Upgrade Cilium first, or set `externalTrafficPolicy: Local` on the Service.',
  restsOn: { own: 'src/cluster/cilium/release-table.ts' },
  examples: [
    {
      in: 'revert',
      fires: { 'kube.cilium.chart.version': '1.16.5', 'kube.cilium.config.routing-mode': 'native' },
      remedy: 'undo',
    },
  ],
}

const dangerousWithTunnel: readonly Danger[] = [
  ['installNoConntrackIptablesRules', 'blocks', Boolean, 'it needs native routing'],
  [
    'loadBalancer.mode',
    'blocks',
    (value) => value === 'dsr' || value === 'hybrid',
    'with this value, a Cilium agent that uses a vxlan tunnel exits',
  ],
]

export const installedValuesFit: Rule = {
  checks: [about('values-routing', "the release's own values work after the change")],
  about: ['applies-your-values', 'repairs-routing'],
  step: 'release-fits',
  reads: [],
  when: ({ preset }) => preset !== undefined,
  onlyAtStart: true,
  find(_now, run, here) {
    const values = valuesAtEnd(run)
    const dangers = [...alwaysDangerous, ...(isNative(values) ? [] : dangerousWithTunnel)]
    const fix = (path: string) => `remove ${path} from the release's values first. This restarts the agents too`
    return orFine(dangersIn(values, dangers, here, fix), here, 'no conflict found')
  },
  reason: 'A runbook that makes one change keeps the other values, and every agent restarts with them.',
  remedy: "Remove that value from Cilium's release first.",
  restsOn: { source: 'Cilium v1.19.6, pkg/kpr/initializer/kube_proxy_replacement.go' },
  examples: [{ in: 'revert', fires: { 'installed.loadBalancer.mode': 'dsr' }, remedy: 'undo' }],
}
