/** What the person wrote, and which of it says something. An absent key, an empty one and the chart's default say the same. */
import { isDeepStrictEqual } from 'node:util'
import { digestOf } from '../../engine/json.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import { merged } from '../../inventory/values-file/wanted.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { chartVersionOf } from '../cilium/standing.ts'
import type { ChartFacts } from './chart-facts.ts'
import { differences, isSameValue, taken, unquoted, type Values } from './paths.ts'
import { valueAt } from './value-checks.ts'

/** The values file, and over it `cilium.values`. */
export const writtenValues = ({ wanted, values }: Pick<CiliumSettings, 'wanted' | 'values'>): Values =>
  unquoted(merged(wanted?.values ?? {}, values))

export const versionOf = ({ facts, inventory }: PlanningContext): string =>
  chartVersionOf(facts) ?? inventory.cilium.version

/** What the chart said holds only for these values and this release. Saved facts may be of others. */
export const keysDigest = (context: PlanningContext): string =>
  digestOf({ values: writtenValues(context.inventory.cilium), version: versionOf(context) })

/** undefined: the chart was not read for these values. */
export function keysKnown(context: PlanningContext): ChartFacts['keys'] {
  const keys = context.facts.chart?.keys
  return keys && keys.digest === keysDigest(context) ? keys : undefined
}

export const isEmpty = (value: unknown): boolean =>
  [null, '', 0, [], {}].some((empty) => isDeepStrictEqual(value, empty))

/** Empty, these would take the way to the API, the host ports or pinned.ts' choice from the values that they go over. */
const neverEmpty = ['k8sServiceHost', 'k8sServicePort', 'cni.chainingMode', 'bpf.masquerade', 'bpf.hostLegacyRouting']

/** Keys that a cluster may need filled in. The chart has them empty, from 1.16 to 1.21. */
const emptyByDefault = [
  ...neverEmpty,
  'k8sServiceHostRef.name',
  'k8sServiceHostRef.key',
  'k8s.apiServerURLs',
  'routingMode',
  'tunnelProtocol',
  'tunnelPort',
  'ipv4NativeRoutingCIDR',
  'ipv6NativeRoutingCIDR',
  'devices',
  'MTU',
  'bpf.vlanBypass',
  'nodePort.range',
  'socketLB.hostNamespaceOnly',
  'cni.configMap',
  'extraConfig',
  'extraInitContainers',
]

/** The other keys that a cluster may need filled in, with the chart's defaults. */
const filledByDefault: Values = {
  'ipam.mode': 'cluster-pool',
  'ipam.operator.clusterPoolIPv4PodCIDRList': ['10.0.0.0/8'],
  'ipam.operator.clusterPoolIPv4MaskSize': 24,
  'ipv6.enabled': false,
  'cni.checkHostPortConflict': true,
  'operator.replicas': 2,
  defaultLBServiceIPAM: 'lbipam',
  forceDeviceDetection: false,
  policyCIDRMatchMode: null,
  'hubble.peerService.clusterDomain': 'cluster.local',
}

/** Only by writing their default can a person ask for another behaviour than the cluster has. A check then answers. */
const decisions = [
  'kubeProxyReplacement',
  'autoDirectNodeRoutes',
  'encryption.enabled',
  'encryption.type',
  'enableIPv6Masquerade',
  'hubble.tls.auto.method',
  'k8sClusterNetworkPolicy.enabled',
]

const without = (values: Values, paths: readonly string[]): Values => taken(values, {}, paths)
const emptyOf = (values: Values, paths: readonly string[]) => paths.filter((path) => isEmpty(valueAt(values, path)))

/** For values that go over others. There, a default or an empty value does change something. */
export const withoutHarmfulBlanks = (values: Values): Values => without(values, emptyOf(values, neverEmpty))

/** For a file, which stands for all values. Without the chart, only the defaults above are known. */
export function withoutDefaults(values: Values, ofChart: Values = {}): Values {
  const defaults = { ...filledByDefault, ...ofChart }
  const repeated = differences({}, values).filter(
    (path) => !decisions.includes(path) && isSameValue(valueAt(values, path), defaults[path]),
  )
  return without(values, [...repeated, ...emptyOf(values, emptyByDefault)])
}
