/** The values that a cluster may need beyond its owner's: the fact that asks for each, and what breaks without it. */
import { type Values, withValue } from './paths.ts'

interface Need {
  why: string
  /** Absent: nothing breaks. Values with the same words belong together. */
  without?: string
}

const api = {
  why: 'K3s serves the API there on every node',
  without: 'no Cilium agent finds the API after the next boot, so no pod gets ready',
}
const pool = { why: 'the pods have their addresses from it', without: "new nodes get ranges outside the pods' range" }
const native = { why: 'flannel had host-gw', without: "pods can't reach other nodes until all agents have restarted" }
const nativeRange = { why: pool.why, without: 'no Cilium agent starts' }
const encrypted = { why: 'flannel had WireGuard', without: 'packets of pods travel between nodes unencrypted' }
const networkName = {
  why: "portmap finds a running pod's rules by the name of its network",
  without: 'a host port stops answering once its pod has restarted',
}

export const needs = {
  kubeProxyReplacement: { why: 'K3s runs without kube-proxy', without: 'nothing serves Services' },
  k8sServiceHost: api,
  k8sServicePort: api,
  'ipam.mode': { ...pool, why: "the pods have addresses of K3s' range" },
  'ipam.operator.clusterPoolIPv4PodCIDRList': pool,
  'ipam.operator.clusterPoolIPv4MaskSize': pool,
  routingMode: native,
  autoDirectNodeRoutes: native,
  'encryption.enabled': encrypted,
  'encryption.type': encrypted,
  'ipv6.enabled': { why: 'the pods have IPv6 addresses', without: 'pods lose IPv6' },
  enableIPv6Masquerade: { why: "K3s' flannel-ipv6-masq" },
  ipv4NativeRoutingCIDR: nativeRange,
  ipv6NativeRoutingCIDR: nativeRange,
  tunnelPort: { ...native, why: 'the tunnel runs on this port' },
  devices: {
    why: 'Cilium would not find all interfaces that it needs',
    without: 'Cilium misses an interface of the nodes',
  },
  forceDeviceDetection: { why: 'a later node may have other interfaces' },
  MTU: { why: 'the pods have this MTU, and an agent could choose another', without: 'large packets may get lost' },
  'bpf.vlanBypass': { why: 'the nodes have VLANs', without: 'Cilium drops tagged frames' },
  'bpf.hostLegacyRouting': { why: "open connections of pods take the host's routes" },
  'bpf.masquerade': { why: "the default changes with Cilium 1.21, and the pods' open connections depend on it" },
  'k8sClusterNetworkPolicy.enabled': { why: 'K3s has enforced no ClusterNetworkPolicy' },
  'cni.checkHostPortConflict': { why: 'on flannel, a pod starts although its node uses its host port' },
  'operator.replicas': { why: 'two operator replicas never run on one node' },
  'operator.tolerations': { why: 'every node has a taint', without: "Cilium's operator finds no node" },
  'nodePort.range': {
    why: "K3s' service-node-port-range",
    without: 'NodePorts outside the usual range stop answering',
  },
  'nodePort.addresses': {
    why: 'an interface has several addresses',
    without: 'NodePorts and host ports answer at only one address of an interface',
  },
  'socketLB.hostNamespaceOnly': {
    why: 'pods need their packets to keep the addresses of Services',
    without: 'open connections of pods to Services hang, and some new ones may fail',
  },
  'loadBalancer.serviceTopology': {
    why: 'a Service has trafficDistribution or topology hints',
    without: "Services no longer prefer pods in their client's zone",
  },
  policyCIDRMatchMode: {
    why: 'an ipBlock matches pods and nodes, as it did under kube-router',
    without: 'policies with an ipBlock can cut off DNS and the API',
  },
  defaultLBServiceIPAM: {
    why: "Cilium would drop packets to the nodes' addresses, which ServiceLB uses",
    without: 'pods no longer reach the nodes',
  },
  'cni.chainingMode': { why: 'beside kube-proxy, portmap serves host ports', without: 'new pods get no host ports' },
  'cni.configMap': networkName,
  'extraConfig.cni-config': networkName,
  extraInitContainers: { why: "it gives a new node K3s' portmap", without: 'no pod starts on a new node' },
  'envoy.enabled': { why: 'no Envoy runs in this cluster, and the chart would start one on every node' },
  disableEnvoyVersionCheck: { why: 'the agent would start Envoy every two minutes, which crashes on some ARM kernels' },
  'hubble.peerService.clusterDomain': { why: "K3s' cluster-domain", without: "Hubble's relay finds no agent" },
  'hubble.tls.auto.method': {
    why: "a CronJob renews Hubble's certificates",
    without: "helm refuses the upgrade, because it has not made Hubble's certificates",
  },
  'certgen.tolerations': { why: "the Job that makes Hubble's certificates must run where the relay does" },
  'hubble.enabled': { why: 'the inventory decides whether Hubble runs' },
} satisfies Record<string, Need>

export type NeededPath = keyof typeof needs

/** A value that the person did not write, and that this cluster needs. */
export interface K3sValue {
  path: string
  value: unknown
  why: string
}

export const needed = (path: NeededPath, value: unknown, why = needs[path].why): K3sValue => ({ path, value, why })

export const withNeeded = (values: Values, more: readonly K3sValue[]): Values =>
  more.reduce((result, { path, value }) => withValue(result, path, value), values)

export const needAt = (path: string): Need | undefined =>
  Object.hasOwn(needs, path) ? needs[path as NeededPath] : undefined

/** `without a and b, this happens; without c, that`. Empty: nothing breaks. */
export function harmWithout(paths: readonly string[]): string {
  const byHarm = Map.groupBy(paths, (path) => needAt(path)?.without)
  return [...byHarm].flatMap(([harm, those]) => (harm ? `without ${those.join(' and ')}, ${harm}` : [])).join('; ')
}
