import { isDeepStrictEqual } from 'node:util'
import { keepingLast } from '../../base/cached.ts'
import { InputError } from '../../base/errors.ts'
import { parseYaml, yamlText } from '../../base/yaml-text.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { merged } from '../../inventory/values-file/wanted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { admittedLabel, stageAnnotation } from '../cilium/labels.ts'
import { flannelNetwork } from '../flannel/names.ts'
import { clusterDevice, type Device } from '../host/cluster-device.ts'
import { conflistText } from '../host/cni-files.ts'
import { defaultNodePorts, kubeProxyRuns, nodePortsOf } from '../k3s/service-flags.ts'
import { canServeWith, mtuToKeep, servingDevices, withVlansKept } from './device-values.ts'
import { ownValuesOfMove } from './from-the-start.ts'
import { likeFlannel, nativeRanges } from './like-flannel.ts'
import { withNeeded } from './needs.ts'
import { withPartsFitted } from './of-parts.ts'
import { type Values, withValue } from './paths.ts'
import { pinnedValues } from './pinned.ts'
import { withPortmapLink } from './portmap-link.ts'
import { safeguards } from './safeguards.ts'
import { valueAt } from './value-checks.ts'

/*
 * The values of a move follow Cilium's migration guide. Until pods move, cni.customConf keeps new ones on flannel, and
 * the operator must not restart unmanaged pods, or it deletes DNS. bpf.hostLegacyRouting lets packets between both
 * networks take the host's routes. Until all pods have moved, identities are incomplete, so policies are off unless
 * they are `closed`.
 *
 * In a trial, Cilium would masquerade flannel's packets between nodes without ipv4NativeRoutingCIDR. Its health
 * endpoint would take an address that a pod may have, kube-router overwrites the bits of its identity mark, and by
 * default an agent makes one endpoint in two seconds. Our filter must come before its program, so it attaches with tc,
 * at priority 2.
 *
 * The chart's pod range, 10.0.0.0/8, holds K3s' Services and many LANs. A node's /24 is full at 252 pods
 * (cilium#15881). Since 1.18 the operator avoids cordoned and tainted nodes, and without it no agent gets ready
 * (cilium#28549, #40137).
 */

/**
 * The stages of the migration, each with its own chart values.
 * - beside: agents run next to flannel, and no pod uses them.
 * - node-by-node: the same, and pods join on nodes that get a label. Uses the CNI directories that K3s uses with flannel.
 * - trial: with `podCidr: keep`. Agents enforce policies on pods that flannel made, and flannel stands by.
 * - carrying: agents write the CNI configuration where containerd looks without flannel. Policies are not enforced yet.
 * - auditing: what policies forbid is logged and allowed.
 * - enforcing: the last of the move. ordinary.ts or the stage `settings` takes out what only the move needs.
 */
export type CiliumStage = 'beside' | 'node-by-node' | 'trial' | 'carrying' | 'auditing' | 'enforcing'

/**
 * While nodes move one by one. open: nothing enforces policies. closed: kube-router's rules guard the pods on flannel, and
 * Cilium those that have moved.
 */
export type PoliciesMeanwhile = 'open' | 'closed'

/** For values that are not known to be JSON. */
export const mergeValues = merged as (base: Values, over: Values) => Values

/**
 * The network interfaces between the nodes. Left to itself, Cilium would also use flannel.1 with its
 * smaller MTU.
 */
function uplinks(facts: Facts): Device[] {
  return Object.values(facts.nodes).map((node) => {
    const device = clusterDevice(facts, node.name)
    if (device === null)
      throw new InputError(`${node.name}: no network interface has the node's address ${node.address}`, {
        host: node.name,
        next: 'set cilium.devices and cilium.mtu in the inventory',
      })
    return device
  })
}

const uplinkNames = (devices: readonly Device[]): string[] => [...new Set(devices.map(({ name }) => name))].sort()

/**
 * Whether the portmap plugin serves host ports, as with flannel: if kube-proxy stays. It
 * does not matter whether a pod has one now: anyone can create such a pod during the run. An installed Cilium keeps its
 * way.
 */
export function usesPortmap({ kube }: Pick<Facts, 'kube'>, { cilium }: Inventory): boolean {
  const { chart } = kube.cilium
  return chart === null ? !cilium.kubeProxyReplacement : isChained(chart.values)
}

/** A plan asks for every node. */
const isChained = keepingLast((values: string) => valueAt(parseYaml(values), 'cni.chainingMode') === 'portmap')

/** The CNI directories that K3s uses with flannel. Pre-flight has checked that they are the same on every node. */
function k3sCniDirs({ nodes }: Facts): { confPath?: string; binPath?: string } {
  const [first] = Object.values(nodes)
  return first ? { confPath: first.k3s.cni.confDir, binPath: first.k3s.cni.binDir } : {}
}

/** Addresses of a node's range that no pod gets: the first, the last, and those of the agent's router and health endpoint. */
const reservedAddresses = 4

/**
 * The prefix length of each node's part of the pod range: 24, or less if a kubelet accepts more pods than a /24 has
 * addresses. It can't be changed later.
 */
export function nodeRangeBits({ kube }: Pick<Facts, 'kube'>): number {
  const mostPods = Math.max(...kube.nodes.map((node) => node.mostPods ?? 0), 0)
  return Math.min(24, 32 - Math.ceil(Math.log2(mostPods + reservedAddresses)))
}

/**
 * With these, Cilium replaces kube-proxy. Its agents go on translating the addresses of Services in the packets of pods, as they do
 * beside kube-proxy, so that open connections of pods survive the change.
 */
export function servicesByCilium(facts: Facts) {
  const range = nodePortsOf(facts)
  return {
    kubeProxyReplacement: true,
    socketLB: { hostNamespaceOnly: true },
    ...(!isDeepStrictEqual(range, defaultNodePorts) && { nodePort: { range: `${range.first},${range.last}` } }),
  }
}

/**
 * The values of a release that is about to replace kube-proxy, which serves every interface. Devices that a person has chosen stay.
 * Named ones stay named if they can, as a move without kube-proxy has them.
 */
export function withServingDevices({ cilium }: Inventory, facts: Facts, values: Values): Values {
  const isOfMove = isDeepStrictEqual(
    values.devices,
    uplinkNames(Object.keys(facts.nodes).flatMap((name) => clusterDevice(facts, name) ?? [])),
  )
  const isChosen = cilium.devices !== undefined || (values.devices !== undefined && !isOfMove)
  const found = withValue(values, 'devices', undefined)
  // Where the agents have found their devices, they go on looking: a later node may have other names.
  const looking = values.devices === undefined ? { ...values, forceDeviceDetection: true } : values
  const named = withValue(looking, 'devices', servingDevices(facts))
  const choices = isChosen ? [] : isOfMove ? [named, found] : [found, named]
  const serving = choices.find((one) => canServeWith(facts, one)) ?? values
  return withVlansKept(facts, withValue(serving, 'MTU', mtuToKeep(facts, values, serving) ?? values.MTU))
}

/** The MTU of the interfaces that Cilium's tunnel goes through. */
export const tunnelMtu = ({ cilium }: Inventory, facts: Facts): number =>
  cilium.mtu ?? Math.min(...uplinks(facts).map(({ mtu }) => mtu))

/** The agent trims each setting, and logs for ever that an untrimmed one has drifted (pkg/driftchecker). */
const cniConfig = (more: object[] = []): string => conflistText(true, flannelNetwork, more).trimEnd()

/**
 * portmap finds a pod's rules by the name of its network. With another name, those of pods that flannel started would stay
 * for ever. The chart takes a configuration only from a ConfigMap, and its own will do.
 */
const underFlannelsName = {
  cni: { configMap: 'cilium-config' },
  extraConfig: { 'cni-config': cniConfig() },
}

/** It holds a new pod back while the agent does not know it, as after the commit's restarts. The keeper installs it. */
export const waitingPlugin = { type: 'cni-migrate', onlyWaits: true }

/**
 * Without these, Cilium would masquerade flannel's packets between nodes, and take a pod's address for its health endpoint.
 * kube-router overwrites the bits of its identity mark. Our filter must come before its programs. And by default an agent
 * makes one endpoint in two seconds.
 */
const besideRunningPods = (facts: Facts): Values => ({
  ...nativeRanges(facts),
  endpointHealthChecking: { enabled: false },
  enableIdentityMark: false,
  bpf: { enableTCX: false },
  extraConfig: { 'bpf-filter-priority': '2', 'cni-config': cniConfig([waitingPlugin]) },
  apiRateLimit: JSON.stringify(
    Object.fromEntries(
      ['endpoint-create', 'endpoint-get', 'endpoint-delete'].map((call) => [
        call,
        'rate-limit:100/s,rate-burst:100,parallel-requests:8,max-wait-duration:60s,auto-adjust:false',
      ]),
    ),
  ),
})

function onK3sRange(values: Values, facts: Facts, stage: CiliumStage): Values {
  const kept = mergeValues({ ...values, ipam: { mode: 'kubernetes' } }, underFlannelsName)
  return stage === 'trial' ? mergeValues(kept, besideRunningPods(facts)) : kept
}

/** Chart values for a stage, merged with the inventory's `cilium.values`, which win. */
export function ciliumValues(
  inventory: Inventory,
  facts: Facts,
  stage: CiliumStage,
  policies: PoliciesMeanwhile = 'open',
): Values {
  const writesConf = stage !== 'beside' && stage !== 'node-by-node'
  const appliesPolicies = stage === 'trial' || stage === 'auditing' || stage === 'enforcing'
  const { cilium } = inventory
  // Without kube-proxy nothing else would serve Services, whatever the inventory says.
  const replacesKubeProxy = cilium.kubeProxyReplacement || !kubeProxyRuns(facts)
  const own: Values = {
    // K3s serves the API here on every node.
    k8sServiceHost: '127.0.0.1',
    k8sServicePort: 6444,
    ...(replacesKubeProxy ? servicesByCilium(facts) : { kubeProxyReplacement: false }),
    ...likeFlannel(facts, cilium.tunnelPort),
    ipam: {
      mode: 'cluster-pool',
      operator: { clusterPoolIPv4PodCIDRList: [cilium.podCidr], clusterPoolIPv4MaskSize: nodeRangeBits(facts) },
    },
    cni: {
      customConf: !writesConf,
      exclusive: writesConf,
      uninstall: false,
      ...(stage === 'node-by-node' ? k3sCniDirs(facts) : {}),
      ...(usesPortmap(facts, inventory) ? { chainingMode: 'portmap' } : {}),
    },
    policyEnforcementMode: appliesPolicies || policies === 'closed' ? 'default' : 'never',
    ...(stage === 'auditing' ? { policyAuditMode: true } : {}),
    bpf: { hostLegacyRouting: true },
    devices: cilium.devices ?? (replacesKubeProxy ? servingDevices(facts) : uplinkNames(uplinks(facts))),
    MTU: tunnelMtu(inventory, facts),
    operator: {
      // Two replicas never run on one node.
      replicas: Math.min(2, inventory.nodes.length),
      unmanagedPodWatcher: { restart: stage === 'enforcing' },
      tolerations: [{ operator: 'Exists' }],
    },
    envoy: { enabled: false },
    // The chart has Hubble on, so people's values ask only for its relay.
    hubble: { enabled: cilium.hubble || Object(Object(cilium.values.hubble).relay).enabled === true },
    updateStrategy: { type: 'RollingUpdate', rollingUpdate: { maxUnavailable: 1 } },
    podAnnotations: { [stageAnnotation]: stage },
    // Until Cilium is healthy everywhere, a crash then affects few nodes, and the lifeboat last.
    ...(stage === 'enforcing' ? {} : { nodeSelector: admittedLabel }),
    ...safeguards(facts, cilium),
  }
  const pinned = withNeeded(own, pinnedValues(cilium.version))
  const ofMove = cilium.move.kind === 'in-place' ? onK3sRange(pinned, facts, stage) : pinned
  const values = withPartsFitted(facts, withVlansKept(facts, mergeValues(ofMove, ownValuesOfMove(cilium))))
  // Only the last stage puts an agent on a node that joins. The trial has no other step that brings the plugin.
  return (stage === 'enforcing' || stage === 'trial') && usesPortmap(facts, inventory)
    ? withPortmapLink(values, cilium)
    : values
}

/** The values as YAML. */
export const valuesText = (values: Values): string => yamlText(values)
