/** Where the way begins, and where it ends: at the person's values, and the few that K3s needs. */

import { parseYaml } from '../../base/yaml-text.ts'
import { ciliumPodRange } from '../cilium/kept-range.ts'
import { chartVersionOf, isMigrated } from '../cilium/standing.ts'
import type { Facts } from '../facts/facts.ts'
import { backendOf, ipv6PodRange } from '../flannel/network.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { packetServiceUsers } from '../pods/packet-services.ts'
import type { PlanningContext } from '../steps/declare.ts'
import { canServeWith, cutsVlans, everyVlan, findsUplinks, mtuToKeep, servingDevices } from './device-values.ts'
import { needsDevices } from './devices.ts'
import { protectingValues } from './node-addresses.ts'
import { isOn, unquoted, type Values, withValue } from './paths.ts'
import { keepingPortmapLink, withPortmapLink } from './safeguards.ts'
import { valueAt } from './value-checks.ts'
import { ciliumValues, mergeValues, servicesByCilium, withServingDevices } from './values.ts'

/** The values of the installed Cilium, or those with which the move will end. */
export const valuesAtStart = ({ inventory, facts }: PlanningContext): Values =>
  isMigrated(facts)
    ? (parseYaml(facts.kube.cilium.chart?.values ?? '') ?? {})
    : ciliumValues(inventory, facts, 'enforcing')

/** The values file, and over it `cilium.values`. */
export const ownValues = ({ inventory: { cilium } }: Pick<PlanningContext, 'inventory'>): Values =>
  unquoted(mergeValues(cilium.wanted?.values ?? {}, cilium.values))

/** A value that the person did not write, and that this cluster needs. */
export interface K3sValue {
  path: string
  value: unknown
  why: string
}

export const isNative = (values: Values): boolean => values.routingMode === 'native'
export const returnsDirectly = (values: Values): boolean =>
  ['dsr', 'hybrid'].includes(String(valueAt(values, 'loadBalancer.mode')))

/** Of the taints that nodes have for good, the chart's operator tolerates only those of the control plane. */
const isEveryNodeTainted = ({ kube }: Facts): boolean =>
  kube.nodes.every(({ taints }) =>
    taints.some((taint) => !/^node(-role)?\.(kubernetes|cilium)\.io\/|PreferNoSchedule/.test(taint)),
  )

/** The devices to name, if the agents would not find those that are needed. */
function devicesNotFound({ facts }: PlanningContext, start: Values, own: Values): unknown {
  if (!needsDevices(own)) return findsUplinks(facts) ? undefined : start.devices
  if (canServeWith(facts, {})) return undefined
  return kubeProxyRuns(facts) ? servingDevices(facts) : start.devices
}

/** Each follows from those before it. None is needed where the agents choose well by themselves. */
function deviceValues(context: PlanningContext, start: Values, own: Values): K3sValue[] {
  const { facts, inventory } = context
  const { devices, mtu } = inventory.cilium
  const needed: K3sValue[] = []
  const end = () => needed.reduce((values, { path, value }) => withValue(values, path, value), own)
  const need = (path: string, value: unknown, why: string) => {
    if (value !== undefined && valueAt(end(), path) === undefined) needed.push({ path, value, why })
  }
  need('devices', devices, 'cilium.devices in the inventory')
  need('devices', devicesNotFound(context, start, own), 'Cilium would not find them all')
  need('MTU', mtu, 'cilium.mtu in the inventory')
  need('MTU', mtuToKeep(facts, start, end()), "Cilium would take another from the nodes' interfaces")
  need('bpf.vlanBypass', cutsVlans(facts, end()) ? everyVlan : undefined, 'Cilium would drop tagged frames')
  return needed
}

/** What K3s needs, as far as the person's values say nothing about it. The plan lists them. */
export function k3sValues(context: PlanningContext): K3sValue[] {
  const { inventory, facts } = context
  const { cilium } = inventory
  if (cilium.wanted === undefined) return []
  const [own, start] = [ownValues(context), valuesAtStart(context)]
  const need = (isNeeded: boolean, path: string, why: string, value = valueAt(start, path)): K3sValue[] =>
    isNeeded && value !== undefined && valueAt(own, path) === undefined ? [{ path, value, why }] : []

  const servesServices = isOn(own, 'kubeProxyReplacement') || !kubeProxyRuns(facts)
  const needsApi =
    servesServices &&
    !['k8sServiceHost', 'k8sServiceHostRef.name', 'k8s.apiServerURLs'].some((path) => valueAt(own, path))
  const hasPortmap = !servesServices && valueAt(start, 'cni.chainingMode') === 'portmap'
  const hasOwnName = hasPortmap && valueAt(start, 'extraConfig.cni-config') !== undefined
  const packetUsers = packetServiceUsers(facts)
  const version = chartVersionOf(facts) ?? cilium.version
  const [api, range] = ['K3s serves the API there on every node', 'the pods have their addresses from it']
  const [backend, ipv6] = [backendOf(facts), ipv6PodRange(facts)]
  const staysNative = backend === 'host-gw' && isNative(start) && own.routingMode !== 'tunnel'
  const endsNative = staysNative || isNative(own)
  const staysEncrypted = backend === 'wireguard-native' && valueAt(own, 'encryption.enabled') !== false
  const name = "portmap finds a running pod's rules by the name of its network"
  return [
    ...need(!kubeProxyRuns(facts), 'kubeProxyReplacement', 'K3s runs without kube-proxy', true),
    ...need(needsApi, 'k8sServiceHost', api, '127.0.0.1'),
    ...need(needsApi, 'k8sServicePort', api, 6444),
    ...need(valueAt(start, 'ipam.mode') !== 'cluster-pool', 'ipam.mode', "the pods have addresses of K3s' range"),
    ...need(true, 'ipam.operator.clusterPoolIPv4PodCIDRList', range),
    ...need(
      valueAt(start, 'ipam.operator.clusterPoolIPv4MaskSize') !== 24,
      'ipam.operator.clusterPoolIPv4MaskSize',
      range,
    ),
    ...['routingMode', 'autoDirectNodeRoutes'].flatMap((path) => need(staysNative, path, 'flannel had host-gw')),
    ...['encryption.enabled', 'encryption.type'].flatMap((path) => need(staysEncrypted, path, 'flannel had WireGuard')),
    ...need(ipv6 !== undefined, 'ipv6.enabled', 'the pods have IPv6 addresses'),
    ...need(ipv6 !== undefined, 'enableIPv6Masquerade', "K3s' flannel-ipv6-masq"),
    ...need(endsNative, 'ipv4NativeRoutingCIDR', range, ciliumPodRange(facts, cilium.move)),
    ...need(endsNative && ipv6 !== undefined, 'ipv6NativeRoutingCIDR', range, ipv6),
    ...need(!endsNative && own.tunnelProtocol !== 'geneve', 'tunnelPort', 'the tunnel runs on this port'),
    ...deviceValues(context, start, servesServices ? { ...own, kubeProxyReplacement: true } : own),
    ...need(inventory.nodes.length === 1, 'operator.replicas', 'two replicas never run on one node', 1),
    ...need(isEveryNodeTainted(facts), 'operator.tolerations', 'every node has a taint'),
    ...need(servesServices, 'nodePort.range', "K3s' service-node-port-range", servicesByCilium(facts).nodePort?.range),
    ...need(
      servesServices && packetUsers.length > 0,
      'socketLB.hostNamespaceOnly',
      `Services in packets, for ${packetUsers.join(', ')}`,
      true,
    ),
    // With a pool, ServiceLB goes.
    ...Object.entries(
      cilium.loadBalancerPool === undefined ? protectingValues(facts, { version, values: own }) : {},
    ).flatMap(([path, value]) =>
      need(true, path, `Cilium ${version} would drop packets to the nodes' addresses, which ServiceLB uses`, value),
    ),
    ...need(hasPortmap, 'cni.chainingMode', 'beside kube-proxy, portmap serves host ports'),
    ...need(hasOwnName, 'cni.configMap', name),
    ...need(hasOwnName, 'extraConfig.cni-config', name),
    ...need(
      hasPortmap,
      'extraInitContainers',
      "it gives a new node K3s' portmap",
      (version !== cilium.version && start.extraInitContainers) || withPortmapLink({}, cilium).extraInitContainers,
    ),
  ]
}

/** Without a values file, the inventory's settings go over the installed values, and no value is removed. */
function withInventorySettings(context: PlanningContext): Values {
  const { inventory, facts } = context
  const { hubble, kubeProxyReplacement, devices, mtu } = inventory.cilium
  const [start, own] = [valuesAtStart(context), ownValues(context)]
  const beginsToServe =
    (kubeProxyReplacement || isOn(own, 'kubeProxyReplacement')) && !isOn(start, 'kubeProxyReplacement')
  const base = beginsToServe
    ? withServingDevices(inventory, facts, mergeValues(start, { ...servicesByCilium(facts) }))
    : start
  const settings = {
    ...((hubble || isOn(own, 'hubble.relay.enabled')) && { hubble: { enabled: true } }),
    ...(devices && { devices }),
    ...(mtu && { MTU: mtu }),
  }
  return keepingPortmapLink(start, [settings, own].reduce(mergeValues, base))
}

/** What is installed when the last stage is done. */
export const valuesAtEnd = (context: PlanningContext): Values =>
  context.inventory.cilium.wanted === undefined
    ? withInventorySettings(context)
    : k3sValues(context).reduce((values, { path, value }) => withValue(values, path, value), ownValues(context))
