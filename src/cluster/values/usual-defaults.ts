/**
 * What holds where a key is absent, from 1.16 to 1.21, apart from the keys of pinned.ts. A chart that was read tells its own defaults. These also serve
 * where it was not, as with saved facts. `bench/large-values.ts` compares them with a chart.
 */
import { cached } from '../../base/cached.ts'
import { formerMark } from '../../inventory/earlier-releases/marks.ts'
import type { Values } from './paths.ts'
import { valueAt } from './value-checks.ts'
import { isEmpty } from './written.ts'

const onByDefault = [
  'agent',
  'bpf.autoMount.enabled',
  'bpf.enableTCX',
  'cgroup.autoMount.enabled',
  'clustermesh.defaultGlobalNamespace',
  'cni.install',
  'cni.iptablesRemoveAWSRules',
  'daemon.enableSourceIPVerification',
  'dnsProxy.enableDnsCompression',
  'dnsProxy.preAllocateIdentities',
  'enableCriticalPriorityClass',
  'enableIdentityMark',
  'enableInternalTrafficPolicy',
  'enableIPv4Masquerade',
  'enableIPv6Masquerade',
  'enableLBIPAM',
  'enableNonDefaultDenyPolicies',
  'enableNoServiceEndpointsRoutable',
  'enableXTSocketFallback',
  'endpointHealthChecking.enabled',
  'envoy.enabled',
  'healthChecking',
  'hubble.enabled',
  'installIptablesRules',
  'ipv4.enabled',
  'k8sNetworkPolicy.enabled',
  'l7Proxy',
  'nodePort.autoProtectPortRange',
  'nodePort.bindProtection',
  'nodePort.enableHealthCheck',
  'rbac.admissionPolicies.agent.create',
  'rbac.admissionPolicies.preflight.create',
  'rbac.create',
  'svcSourceRangeCheck',
  'synchronizeK8sNodes',
  'sysctlfix.enabled',
  'tls.secretsNamespace.create',
]

const defaults: Values = {
  ...Object.fromEntries(onByDefault.map((path) => [path, true])),
  'affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution': [
    { topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: { 'k8s-app': 'cilium' } } },
  ],
  agentNotReadyTaintKey: 'node.cilium.io/agent-not-ready',
  autoDirectNodeRoutes: false,
  'bpf.datapathMode': 'veth',
  'bpf.hostLegacyRouting': false,
  'bpf.lbMapMax': 65_536,
  'bpf.masquerade': false,
  'bpf.policyMapMax': 16_384,
  'bpf.policyStatsMapMax': 65_536,
  'bpf.root': '/sys/fs/bpf',
  'cluster.id': 0,
  'cluster.name': 'default',
  'clustermesh.cacheTTL': '0s',
  'clustermesh.maxConnectedClusters': 255,
  'cni.binPath': '/opt/cni/bin',
  'cni.confFileMountPath': '/tmp/cni-configuration',
  'cni.configMapKey': 'cni-config',
  'cni.confPath': '/etc/cni/net.d',
  'cni.customConf': false,
  'cni.hostConfDirMountPath': '/host/etc/cni/net.d',
  'cni.logFile': '/var/run/cilium/cilium-cni.log',
  'daemon.runPath': '/var/run/cilium',
  'dnsProxy.dnsRejectResponseCode': 'refused',
  'dnsProxy.endpointMaxIpPerHostname': 1000,
  'dnsProxy.idleConnectionGracePeriod': '0s',
  'dnsProxy.maxDeferredConnectionDeletes': 10_000,
  'dnsProxy.proxyResponseMaxDelay': '100ms',
  'dnsProxy.socketLingerTimeout': 10,
  healthCheckICMPFailureThreshold: 3,
  healthPort: 9879,
  identityAllocationMode: 'crd',
  identityManagementMode: 'agent',
  'ipam.ciliumNodeUpdateRate': '15s',
  'ipam.mode': 'cluster-pool',
  'ipam.operator.clusterPoolIPv4MaskSize': 24,
  kubeProxyReplacement: false,
  'loadBalancer.acceleration': 'disabled',
  'loadBalancer.algorithm': 'random',
  'loadBalancer.l7.algorithm': 'round_robin',
  'loadBalancer.l7.backend': 'disabled',
  'loadBalancer.mode': 'snat',
  name: 'cilium',
  'nat.mapStatsEntries': 32,
  'nat.mapStatsInterval': '30s',
  nodeSelector: { 'kubernetes.io/os': 'linux' },
  policyDenyResponse: 'none',
  policyEnforcementMode: 'default',
  routingMode: 'tunnel',
  serviceNoBackendResponse: 'reject',
  'tls.ca.certValidityDuration': 1095,
  'tls.secretsNamespace.name': 'cilium-secrets',
  tunnelProtocol: 'vxlan',
  tunnelSourcePortRange: '0-0',
}

const markOf = cached(formerMark)

export function inForce(values: Values, path: string): unknown {
  const [value, usual] = [valueAt(values, path), defaults[path]]
  // Runs of earlier releases have a mark for a key such as cni.configMapKey.
  return typeof value === 'string' && value === markOf(String(usual ?? '')) ? usual : (value ?? usual)
}

/** Outside the features that are on, all other keys of the chart are off or empty by default. */
export function isUsuallyOff(values: Values, path: string): boolean {
  const value = inForce(values, path) ?? false
  const isOfFeature = inForce(values, `${path.split('.', 1)[0]}.enabled`) === true
  return (value === false || isEmpty(value)) && !defaults[path] && !isOfFeature
}
