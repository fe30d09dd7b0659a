/** What pods have on flannel and lose on Cilium, where no probe would notice. */

import { bandwidthLimit } from '../../access/kube/facts.ts'
import { asBeforeMove } from '../../cluster/cilium/before-move.ts'
import { limitsIngressBandwidth } from '../../cluster/cilium/release-table.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb, isVpnClient, type Pod } from '../../cluster/pods/turns.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { callsBehind } from '../../cluster/policies/translation.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'

/** The pods that have an interface of their own, or will get one. */
export const networkedPods = ({ kube }: Facts): Pod[] =>
  kube.pods.filter(({ hostNetwork, phase }) => !hostNetwork && phase !== 'Succeeded' && phase !== 'Failed')

export const hasBandwidthLimit = ({ ownNetwork }: Pod): boolean => ownNetwork?.includes(bandwidthLimit) ?? false

/** What a pod has beyond a plain veth. A limit is no obstacle to a move: `bandwidth-limits` says what becomes of it. */
export const needsBeyondLimit = ({ ownNetwork }: Pod): string | undefined =>
  ownNetwork
    ?.split(' and ')
    .filter((need) => need !== bandwidthLimit)
    .join(' and ') || undefined

const named = (pods: readonly Pod[]): string => firstFew(pods.map(namespacedName))

/** A move in place can't begin with every value. */
const whereToWrite = ({ cilium }: Inventory): string =>
  cilium.move.kind === 'in-place'
    ? 'in a values file, and name that file as cilium.valuesFile'
    : 'under cilium.values in the inventory'

/** An agent that can't read this setting, as in a container, runs without the bandwidth manager. */
const lacksManager = ({ nodes }: Facts, { node }: Pod): boolean => {
  const kernel = nodes[node ?? '']?.kernel
  // Facts of earlier releases have neither this option nor the setting.
  return kernel?.config?.options.NET_SCHED !== undefined && kernel.sysctls['net.core.default_qdisc'] === undefined
}

const limitsKept = about('bandwidth-limits', 'the bandwidth limits of pods stay enforced')

function bandwidthLimits(facts: Facts, pods: readonly Pod[], inventory: Inventory): Finding[] {
  const { values, wanted, version, move } = inventory.cilium
  const which = limitsIngressBandwidth(version)
    ? 'traffic that leaves or enters the node'
    : 'traffic that leaves the node'
  const isManaged = (those: unknown) => String(valueAt(those, 'bandwidthManager.enabled')) === 'true'
  const between = `Cilium ${version} limits only ${which}, and nothing between pods of one node`
  const from = move.kind === 'in-place' ? 'from the step adopt' : 'from the moment at which each pod moves'
  const back =
    move.kind === 'in-place' ? '. A rollback restores the bandwidth limits, except for pods that started on Cilium' : ''
  const remove = 'if these pods need no limit, remove their bandwidth annotations'
  const harm = (name: string, some: readonly Pod[], what: string, fix: string) =>
    limitsKept.harms(namesOf(name, some.map(flowNameOf)), `the bandwidth limits of ${named(some)} ${what}`, fix)
  if (pods.length === 0) return []
  if (!isManaged(values) && !isManaged(wanted?.values))
    return [
      harm(
        'bandwidth-limit',
        pods,
        `are not enforced ${from} on: Cilium ignores them by default${back}`,
        `to limit ${which}, write bandwidthManager.enabled: true ${whereToWrite(inventory)}. The next plan then asks you to accept those weaker limits`,
      ),
    ]
  const weaker = isManaged(values)
    ? `change with the move. ${between}`
    : `are not enforced ${from} until the stage bandwidth, so not in the trial either. After the bandwidth stage, ${between}${back}`
  const never = `are not enforced ${from} on: Cilium's bandwidth manager does not run on a node that is a container${back}`
  return [...Map.groupBy(pods, (pod) => lacksManager(facts, pod))].map(([isLost, some]) =>
    isLost
      ? harm('bandwidth-limit', some, never, `${remove}. Or run them on other nodes`)
      : harm('bandwidth-limit-weaker', some, weaker, remove),
  )
}

const whenSubnetGoes = ({ cilium }: Inventory): string =>
  cilium.move.kind === 'in-place'
    ? 'at its first restart after the switch to Cilium (to test that, restart the pod in the trial)'
    : 'when it moves to Cilium'

export const subnetNames = (pods: readonly Pod[]): string[] => namesOf('pod-subnet', pods.map(flowNameOf))

/** Source: hotio/base, root/etc/s6-overlay/s6-rc.d/init-wireguard/run */
const admitPods =
  "admit and route the pod range in a script that the VPN client runs after its start, such as hotio's wg0-post.sh. Do not add that range to its LAN setting: hotio's client exits if that setting contains its own address"

/** Whether gluetun admits every client at each port that the pod declares, or to which a Service leads. */
function admitsAtItsPorts({ kube }: Facts, pod: Pod): boolean {
  const ofServices = kube.services.flatMap((one) => callsBehind({ pods: [pod] }, one)).map(({ port }) => port)
  const declared = pod.containerPorts?.map(({ port }) => port) ?? pod.ports
  const { vpnInputPorts } = pod
  return vpnInputPorts !== undefined && [...declared, ...ofServices].every((port) => vpnInputPorts.includes(port))
}

const needsNoSubnet = about('pod-firewalls', "no pod's firewall depends on flannel's subnet")

function subnetFirewalls(pods: readonly Pod[], inventory: Inventory): Finding[] {
  const loses = `The pod gets a /32 ${whenSubnetGoes(inventory)}`
  return [...Map.groupBy(pods, ({ managesNetwork }) => managesNetwork === 'gluetun')].map(([isGluetun, some]) => {
    const [who, fix] = isGluetun
      ? [
          'gluetun',
          "before the move, list all of the pod's ports in gluetun's FIREWALL_INPUT_PORTS. migrate sees that setting only as a value in the pod's spec, so otherwise accept the name too",
        ]
      : ['the VPN client', `before the move, ${admitPods}. migrate can't see that script, so then accept the name`]
    return needsNoSubnet.harms(
      subnetNames(some),
      `${who} in ${named(some)} admits clients by the pod's subnet. ${loses}. Then ${who} drops them`,
      fix,
    )
  })
}

const ownAddressOnly = about('pod-source-addresses', 'pods send only from their own address')

/** Settings from a Secret or a file do not show, so such a pod may be a VPN's client. On the host network, that would take the node's routes. */
function foreignSources(pods: readonly Pod[], { cilium }: Inventory): Finding[] {
  if (pods.length === 0 || String(valueAt(cilium.values, 'daemon.enableSourceIPVerification')) === 'false') return []
  return [
    ownAddressOnly.warns(
      `${named(pods)} can route for others, as a VPN server does. Cilium drops a pod's packets that have another source address`,
      `migrate sees only recorded traffic. If one of these pods routes traffic for others, let it masquerade that traffic. Or write daemon.enableSourceIPVerification: false under cilium.values: then every pod can forge its source. If the pod is a VPN client, its subnet becomes a /32, so ${admitPods}`,
    ),
  ]
}

export const bandwidthLimitsKept: Rule = {
  checks: [limitsKept],
  accepts: {
    'bandwidth-limit:NAMESPACE/WORKLOAD': "the pods' bandwidth limits are no longer enforced",
    'bandwidth-limit-weaker:NAMESPACE/WORKLOAD':
      "Cilium's bandwidth manager enforces only a part of the pods' limits, and none until it runs",
  },
  about: ['adopts-pods', 'switches-pods'],
  step: 'pods-can-move',
  ...asBeforeMove(['kube', 'kernel'], (now, { inventory }) =>
    bandwidthLimits(now, networkedPods(now).filter(hasBandwidthLimit), inventory),
  ),
  reason:
    "K3s enforces a pod's bandwidth annotations with a CNI plugin. Cilium ignores them by default, and no probe would notice. So no limit holds from the step `adopt` until the stage `bandwidth`. Cilium's manager does not limit traffic within one node, and limits nothing on a node that is itself a container. A rollback restores the limits, except for pods that started on Cilium.",
  remedy: 'Remove the annotations, or set `bandwidthManager.enabled: true` and accept its weaker limits.',
  restsOn: { report: 'cilium#15824, cilium#36351' },
  examples: [{ fires: { 'kube.pods.8.ownNetwork': bandwidthLimit }, remedy: 'undo' }],
}

export const vpnPodsWork: Rule = {
  checks: [needsNoSubnet, ownAddressOnly],
  accepts: {
    'pod-subnet:NAMESPACE/WORKLOAD': 'a VPN client, such as gluetun, loses the subnet by which it admits clients',
  },
  about: ['switches-pods'],
  step: 'pods-can-move',
  reads: ['kube'],
  find(now, { inventory }) {
    const pods = networkedPods(now)
    const clients = pods.filter((pod) => isVpnClient(pod) && !admitsAtItsPorts(now, pod))
    // ServiceLB's pods route too, and masquerade.
    const routers = pods.filter((pod) => pod.managesNetwork === 'may-route' && !isVpnClient(pod) && !isOfServiceLb(pod))
    return [...subnetFirewalls(clients, inventory), ...foreignSources(routers, inventory)]
  },
  reason:
    "On Cilium, a new pod has a /32, so a VPN client that admits its own subnet admits nobody. Cilium also drops a pod's packets that have another source address, as those of a VPN server may. The rule does not notice a routing pod that is `privileged` and lists no `NET_ADMIN`, because storage drivers look the same. Do not add the pod range to the LAN setting of hotio's client, which then exits.",
  remedy: "List the pod's ports in gluetun's `FIREWALL_INPUT_PORTS`, or admit the pod range. Let a server masquerade.",
  restsOn: { report: 'sini/nix-config#108' },
  examples: [
    {
      fires: { 'kube.pods.8': { vpnClient: true, managesNetwork: 'gluetun' } },
      remedy: { 'kube.pods.8.vpnInputPorts': [8080] },
    },
  ],
}
