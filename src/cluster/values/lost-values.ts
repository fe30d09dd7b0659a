/**
 * Values that this cluster needs and its Cilium no longer has, as after a `helm upgrade` with the owner's own file. Read from
 * cilium-config, which shows them whatever tool has applied the chart. Pure.
 */
import type { Finding } from '../../engine/model.ts'
import { inYaml } from '../../inventory/problems.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, orFine } from '../../model/steps/finding.ts'
import { hasK3sNodeRanges, isOnK3sRange } from '../cilium/kept-range.ts'
import { installedValues, isMigrated } from '../cilium/standing.ts'
import { flannelNetwork } from '../flannel/names.ts'
import { backendOf, ipv6PodRange } from '../flannel/network.ts'
import { conflistText } from '../host/cni-files.ts'
import { kubeProxyRuns } from '../k3s/service-flags.ts'
import { namesApi } from './datapath.ts'
import { cutsVlans, everyVlan } from './device-values.ts'
import { withWireguard } from './like-flannel.ts'
import { harmWithout, type NeededPath } from './needs.ts'
import { linkOf } from './portmap-link.ts'

const cniConfigTrimmed = about('cni-config-trimmed', "no value that migrate set makes Cilium's agents warn")
const valuesKeptCheck = about('values-kept', 'Cilium has the values that this cluster needs')

type Config = Readonly<Record<string, string>>
export type LostValues = Partial<Record<NeededPath, unknown>>

/** null: Cilium does not carry the pods yet, or its settings were not read. The chart always writes `ipam`. */
const configOf = (facts: Facts): Config | null =>
  isMigrated(facts) && facts.kube.cilium.config?.ipam !== undefined ? facts.kube.cilium.config : null

/** The chart's pool gives out its ranges from the bottom. Nodes that have others got them before. */
function addressValues(facts: Facts, config: Config): LostValues {
  if (config.ipam !== 'cluster-pool' || config['cluster-pool-ipv4-cidr'] !== '10.0.0.0/8') return {}
  if (hasK3sNodeRanges(facts)) return { 'ipam.mode': 'kubernetes' }
  const ranges = facts.kube.cilium.nodes.flatMap(({ podCidrs }) => podCidrs).filter((range) => !range.includes(':'))
  return ranges.every((range) => isInCidr(range, '10.0.0.0/12'))
    ? {}
    : { 'ipam.operator.clusterPoolIPv4PodCIDRList': ['YOUR-POD-RANGE'] }
}

const hasRulesOfFlannelsName = ({ nodes }: Facts): boolean =>
  Object.values(nodes)
    .flatMap(({ netfilter }) => Object.values(netfilter.rulesets))
    .some((rules) => rules?.includes(`dnat name: \\"${flannelNetwork}\\"`))

function hostPortValues(facts: Facts, config: Config): LostValues {
  if (['kube-proxy-replacement', 'enable-host-port', 'custom-cni-conf'].some((key) => config[key] === 'true')) return {}
  const isUsed = facts.kube.pods.some(({ hostPorts, hostNetwork }) => hostPorts.length > 0 && !hostNetwork)
  if (!isUsed) return {}
  const [isChained, hasOwnConflist] = [
    (config['cni-chaining-mode'] ?? 'none') !== 'none',
    Boolean(config['read-cni-conf']),
  ]
  const needsName = (isOnK3sRange(facts) || hasK3sNodeRanges(facts)) && hasRulesOfFlannelsName(facts)
  return {
    ...(!isChained && !hasOwnConflist && { 'cni.chainingMode': 'portmap' }),
    ...(needsName &&
      !hasOwnConflist && {
        'cni.configMap': 'cilium-config',
        'extraConfig.cni-config': JSON.stringify(JSON.parse(conflistText(true, flannelNetwork))),
      }),
  }
}

function serviceValues(facts: Facts, config: Config): LostValues {
  if (kubeProxyRuns(facts)) return {}
  const { chart } = facts.kube.cilium
  // Only the release shows the API's address: the chart gives it to the pods, not to the ConfigMap.
  const hasApi = chart === null || namesApi(installedValues(facts))
  return {
    ...(config['kube-proxy-replacement'] !== 'true' && { kubeProxyReplacement: true }),
    ...(!hasApi && { k8sServiceHost: '127.0.0.1', k8sServicePort: 6444 }),
  }
}

const defaultTunnelPort = 8472

const hasVxlan = (config: Config): boolean =>
  config['routing-mode'] !== 'native' && config['tunnel-protocol'] !== 'geneve'

/** An agent moves its tunnel only when it starts. Until the last one has, the former port is the one to go back to. */
function formerTunnelPort({ nodes }: Facts, config: Config): number | undefined {
  if (config['tunnel-port'] !== undefined || !hasVxlan(config)) return undefined
  return Object.values(nodes)
    .flatMap(({ network }) => network.links.filter(({ name }) => name === 'cilium_vxlan'))
    .flatMap(({ vxlanPort }) => vxlanPort ?? [])
    .find((port) => port !== defaultTunnelPort)
}

function linkValues(facts: Facts, config: Config): LostValues {
  const { devices, 'force-device-detection': forceDeviceDetection, 'vlan-bpf-bypass': vlanBypass } = config
  const tunnelPort = formerTunnelPort(facts, config)
  return {
    ...(tunnelPort !== undefined && { tunnelPort }),
    ...(ipv6PodRange(facts) !== undefined && config['enable-ipv6'] !== 'true' && { 'ipv6.enabled': true }),
    ...(vlanBypass === undefined &&
      cutsVlans(facts, { devices, forceDeviceDetection }) && { 'bpf.vlanBypass': everyVlan }),
  }
}

/**
 * Those whose loss does harm now, or at the next restart of a pod or a node. Each with the value that it should have.
 * @param allowsClearText the owner has given up flannel's encryption, or it is not known whether they have
 */
export function lostValues(facts: Facts, allowsClearText: boolean): LostValues {
  const config = configOf(facts)
  if (config === null) return {}
  const isInClear =
    backendOf(facts) === 'wireguard-native' && ![config['enable-wireguard'], config['enable-ipsec']].includes('true')
  return {
    ...serviceValues(facts, config),
    ...addressValues(facts, config),
    ...hostPortValues(facts, config),
    ...linkValues(facts, config),
    ...(isInClear &&
      !allowsClearText && { 'encryption.enabled': withWireguard.enabled, 'encryption.type': withWireguard.type }),
  }
}

export const lostText = (lost: LostValues): string =>
  `Cilium lacks values that this cluster needs: ${harmWithout(Object.keys(lost))}`

export const restartAgents = 'kubectl -n kube-system rollout restart daemonset/cilium'

const inValues = (lost: LostValues): string =>
  Object.entries(lost)
    .map(
      ([path, value]) =>
        `${path}: ${typeof value === 'string' && value.startsWith('{') ? `'${value}'` : inYaml(value)}`,
    )
    .join(', ')

/** Up to the command that restarts the agents. */
export const repairOf = (lost: LostValues): string =>
  `add these values to the values that helm, Flux or Argo CD applies: ${inValues(lost)}. Then restart the agents${lost['cni.chainingMode'] ? ', and after them the pods with host ports' : ''}`

/** On which the tunnel should run now. */
export const tunnelPortOf = (facts: Facts, planned: number): number => {
  const config = configOf(facts)
  if (config === null) return planned
  return formerTunnelPort(facts, config) ?? (Number(config['tunnel-port']) || defaultTunnelPort)
}

/** `defaultLBServiceIPAM` has a check of its own. */
export function valuesKept(facts: Facts, cilium: CiliumSettings): Finding[] {
  const config = configOf(facts)
  if (config === null) return []
  const lost = lostValues(facts, cilium.allowClearText === true)
  const port = tunnelPortOf(facts, cilium.tunnelPort)
  const usesPortmap = config['cni-chaining-mode'] === 'portmap' || lost['cni.chainingMode'] !== undefined
  const found = [
    Object.keys(lost).length > 0 && valuesKeptCheck.blocks(lostText(lost), `${repairOf(lost)}: ${restartAgents}`),
    hasVxlan(config) &&
      port !== cilium.tunnelPort &&
      valuesKeptCheck.warns(
        `Cilium no longer has tunnelPort: ${cilium.tunnelPort}, so its tunnel has moved to UDP ${port}`,
        `moving the tunnel back would cut the nodes off from each other again. Let your firewalls treat ${port} as they treat ${cilium.tunnelPort}, and set cilium.tunnelPort: ${port} in the inventory`,
      ),
    usesPortmap &&
      facts.kube.cilium.chart !== null &&
      linkOf(installedValues(facts)) === undefined &&
      valuesKeptCheck.warns(
        `Cilium lacks the init container for portmap: ${harmWithout(['extraInitContainers'])}`,
        'take extraInitContainers from the files of an earlier migrate export, or add the plugin by hand on each new node: docs/after-the-move.md#new-nodes',
      ),
    config['cni-config']?.endsWith('\n') === true &&
      cniConfigTrimmed.warns(
        'extraConfig.cni-config ends with a line break, so each agent logs "Mismatch found", and cilium connectivity test fails for that. Traffic is not affected',
        'in Cilium\'s values, change "cni-config: |" to "cni-config: |-". If K3s manages the release: kubectl -n kube-system edit helmchart cilium',
      ),
  ].filter((one) => one !== false)
  return orFine(found, valuesKeptCheck, 'yes')
}
