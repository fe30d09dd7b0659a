/** Where the way begins, and where it ends: at the person's values, and the few that K3s needs. */

import { parseYaml } from '../../base/yaml-text.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { ciliumPodRange } from '../cilium/kept-range.ts'
import { chartVersionOf, isMigrated } from '../cilium/standing.ts'
import { backendOf, ipv6PodRange } from '../flannel/network.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { packetServiceUsers } from '../pods/packet-services.ts'
import { renewingValues } from './certificates.ts'
import { balancesInPods, namesApi } from './datapath.ts'
import { deviceValues } from './device-values.ts'
import { type K3sValue, type NeededPath, needed, needs, withNeeded } from './needs.ts'
import { protectingValues, publishesNodes } from './node-addresses.ts'
import { partValues, withPartsFitted } from './of-parts.ts'
import { isEveryNodeTainted, valuesAfterMove } from './ordinary.ts'
import { isOn, type Values } from './paths.ts'
import { pinsKept } from './pinned.ts'
import { keepingPortmapLink, linkOf, withLastingLink } from './portmap-link.ts'
import { choosesMatchMode, matchMode } from './range-matching.ts'
import { serviceTopology, usesTopology } from './topology.ts'
import { valueAt } from './value-checks.ts'
import { mergeValues, servicesByCilium, withServingDevices } from './values.ts'
import { keysKnown, withoutDefaults, withoutHarmfulBlanks, writtenValues } from './written.ts'

export const hasMove = ({ facts, preset }: PlanningContext): boolean => preset === undefined && !isMigrated(facts)

/** The values of the installed Cilium, or those with which the move will end. */
export const valuesAtStart = (context: PlanningContext): Values =>
  hasMove(context) ? valuesAfterMove(context) : (parseYaml(context.facts.kube.cilium.chart?.values ?? '') ?? {})

/** The person's values, as far as they say something. */
export function ownValues(context: PlanningContext): Values {
  const { cilium } = context.inventory
  const { [matchMode]: mode, ...others } = writtenValues(cilium)
  // A blank key would take the move's mode away.
  const written = mode == null ? others : { ...others, [matchMode]: mode }
  return cilium.wanted ? withoutDefaults(written, keysKnown(context)?.defaults) : withoutHarmfulBlanks(written)
}

export const isNative = (values: Values): boolean => values.routingMode === 'native'
export const returnsDirectly = (values: Values): boolean =>
  ['dsr', 'hybrid'].includes(String(valueAt(values, 'loadBalancer.mode')))

/** What K3s needs, as far as the person's values say nothing about it. The plan lists them. */
export function k3sValues(context: PlanningContext): K3sValue[] {
  const { inventory, facts } = context
  const { cilium } = inventory
  if (cilium.wanted === undefined) return []
  const [own, start] = [ownValues(context), valuesAtStart(context)]
  const need = (isNeeded: boolean, path: NeededPath, value = valueAt(start, path), why?: string): K3sValue[] =>
    isNeeded && value !== undefined && valueAt(own, path) === undefined ? [needed(path, value, why)] : []

  const servesServices = isOn(own, 'kubeProxyReplacement') || !kubeProxyRuns(facts)
  // Beside kube-proxy, the address stays if the agents have it: see ordinary.ts.
  const needsApi =
    (servesServices || (start.k8sServiceHost === '127.0.0.1' && Number(start.k8sServicePort) === 6444)) &&
    !namesApi(own)
  const hasPortmap = !servesServices && valueAt(start, 'cni.chainingMode') === 'portmap'
  const hasOwnName = hasPortmap && valueAt(start, 'extraConfig.cni-config') !== undefined
  const packetUsers = packetServiceUsers(facts)
  // Only a Cilium that translates at the pods' sockets already has no open connection that depends on it.
  const keepsPackets = !balancesInPods(start)
  const version = chartVersionOf(facts) ?? cilium.version
  const [backend, ipv6] = [backendOf(facts), ipv6PodRange(facts)]
  const staysNative = backend === 'host-gw' && isNative(start) && own.routingMode !== 'tunnel'
  const endsNative = staysNative || isNative(own)
  const staysEncrypted = backend === 'wireguard-native' && valueAt(own, 'encryption.enabled') !== false
  // With a pool, ServiceLB goes.
  const protecting = cilium.loadBalancerPool === undefined ? protectingValues(facts, { version, values: own }) : {}
  const whyPackets =
    packetUsers.length > 0
      ? `${needs['socketLB.hostNamespaceOnly'].why}: ${packetUsers.join(', ')}`
      : 'without it, the open connections of pods to Services would hang'
  const whyProtecting = publishesNodes(facts)
    ? undefined
    : "if a Service ever gets a node's address, Cilium would drop other packets to that node"
  return [
    ...need(!kubeProxyRuns(facts), 'kubeProxyReplacement', true),
    ...need(needsApi, 'k8sServiceHost', '127.0.0.1'),
    ...need(needsApi, 'k8sServicePort', 6444),
    ...need(valueAt(start, 'ipam.mode') !== 'cluster-pool', 'ipam.mode'),
    ...need(true, 'ipam.operator.clusterPoolIPv4PodCIDRList'),
    ...need(valueAt(start, 'ipam.operator.clusterPoolIPv4MaskSize') !== 24, 'ipam.operator.clusterPoolIPv4MaskSize'),
    ...need(staysNative, 'routingMode'),
    ...need(staysNative, 'autoDirectNodeRoutes'),
    ...need(staysEncrypted, 'encryption.enabled'),
    ...need(staysEncrypted, 'encryption.type'),
    ...need(ipv6 !== undefined, 'ipv6.enabled'),
    ...need(ipv6 !== undefined, 'enableIPv6Masquerade'),
    ...need(endsNative, 'ipv4NativeRoutingCIDR', ciliumPodRange(facts, cilium.move)),
    ...need(endsNative && ipv6 !== undefined, 'ipv6NativeRoutingCIDR', ipv6),
    ...need(!endsNative && own.tunnelProtocol !== 'geneve', 'tunnelPort'),
    ...deviceValues(facts, cilium, start, servesServices ? { ...own, kubeProxyReplacement: true } : own),
    ...need(inventory.nodes.length === 1, 'operator.replicas', 1),
    ...need(isEveryNodeTainted(facts), 'operator.tolerations'),
    ...need(servesServices, 'nodePort.range', servicesByCilium(facts).nodePort?.range),
    ...need(servesServices && (packetUsers.length > 0 || keepsPackets), 'socketLB.hostNamespaceOnly', true, whyPackets),
    ...need('defaultLBServiceIPAM' in protecting, 'defaultLBServiceIPAM', 'none', whyProtecting),
    ...need(!choosesMatchMode(cilium), matchMode),
    ...need(usesTopology(facts) && isOn(start, serviceTopology), serviceTopology),
    ...pinsKept(version, start, own),
    ...partValues(facts, own, start),
    ...renewingValues(own, start),
    ...need(hasPortmap, 'cni.chainingMode'),
    ...need(hasOwnName, 'cni.configMap'),
    ...need(hasOwnName, 'extraConfig.cni-config'),
    ...(hasPortmap && linkOf(own) === undefined
      ? [needed('extraInitContainers', withLastingLink(own, facts, start).extraInitContainers)]
      : []),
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
  const values = withPartsFitted(facts, keepingPortmapLink(start, [settings, own].reduce(mergeValues, base)), start)
  return withNeeded(values, renewingValues(values, start))
}

/** What is installed when the last stage is done. */
export const valuesAtEnd = (context: PlanningContext): Values =>
  context.preset?.values ??
  (context.inventory.cilium.wanted === undefined
    ? withInventorySettings(context)
    : withNeeded(ownValues(context), k3sValues(context)))
