/**
 * What to write in place of keys that Cilium's chart has lost. From the differences between the values.yaml of its releases, its
 * templates/validate.yaml, and Documentation/operations/upgrade.rst. Each `since` is the first chart that does not read the key.
 */

import { releases } from '../../base/releases.ts'
import type { Json } from '../../engine/json.ts'

export interface Retired {
  path: string
  since: string
  /** Else the chart ignores it. */
  isRefused?: true
  /** Absent: with every value. */
  words?: readonly string[]
  instead(value: Json): string
}

const remove = (path: string, since: string, why: string): Retired => ({
  path,
  since,
  instead: () => `remove ${path}: ${why}`,
})
const renamed = (path: string, since: string, to: string): Retired => ({
  path,
  since,
  instead: () => `rename ${path} to ${to}`,
})
const refused = (retired: Retired): Retired => ({ ...retired, isRefused: true })
const partOfReplacement = "the feature is part of kube-proxy's replacement"
const containerRuntime = remove('containerRuntime', '1.16', 'Cilium needs to know nothing of containerd')

const retiredKeys: readonly Retired[] = [
  // Up to then the chart refuses it, and names the new key.
  remove('ipam.operator.clusterPoolIPv4PodCIDR', '1.19', 'the range is now a list, clusterPoolIPv4PodCIDRList'),
  refused({
    path: 'tunnel',
    since: '1.15',
    instead: (value) =>
      `remove tunnel, and write ${value === 'disabled' ? 'routingMode: native' : `tunnelProtocol: ${value === 'geneve' ? value : 'vxlan'}`}`,
  }),
  refused({
    path: 'kubeProxyReplacement',
    since: '1.16',
    words: ['strict', 'partial', 'probe', 'disabled'],
    instead: (value) => `write kubeProxyReplacement: ${value === 'strict' || value === 'probe'}`,
  }),
  refused({ ...containerRuntime, path: 'containerRuntime.integration' }),
  containerRuntime,
  ...['keyFile', 'mountPath', 'secretName', 'interface'].map((key) =>
    refused(renamed(`encryption.${key}`, '1.16', `encryption.ipsec.${key}`)),
  ),
  refused(renamed('proxy.prometheus', '1.16', 'envoy.prometheus')),
  refused(remove('endpointStatus', '1.16', 'the feature is gone')),
  refused(remove('remoteNodeIdentity', '1.16', 'the feature is always on')),
  remove('bgp', '1.17', 'BGP is now bgpControlPlane.enabled, with a CiliumBGPClusterConfig'),
  refused(renamed('enableCiliumEndpointSlice', '1.18', 'ciliumEndpointSlice.enabled')),
  remove('enableRuntimeDeviceDetection', '1.18', 'the feature is always on'),
  remove('externalIPs', '1.18', partOfReplacement),
  remove('hostPort', '1.18', partOfReplacement),
  remove('nodePort.enabled', '1.19', partOfReplacement),
  remove('sessionAffinity', '1.19', 'the feature is always on'),
  remove('svcSourceRangeCheck', '1.19', 'the feature is always on'),
  renamed('l2podAnnouncements.interface', '1.19', 'l2podAnnouncements.interfacePattern'),
  ...['enabled', 'cidr', 'allowRemoteNodeIdentities'].map((key) =>
    renamed(`encryption.strictMode.${key}`, '1.20', `encryption.strictMode.egress.${key}`),
  ),
  refused(renamed('authentication.mutual.spire', '1.21', 'encryption.ztunnel.spire')),
  remove('authentication', '1.21', 'mutual authentication is gone'),
  remove('bpf.authMapMax', '1.21', 'mutual authentication is gone'),
  remove('dnsProxy.preCache', '1.21', 'the agents restore their DNS cache by themselves'),
  remove('clustermesh.apiserver.kvstoremesh.enabled', '1.21', 'the feature is always on'),
]

/** The keys that this release's chart does not read. */
export const retiredBy = (version: string): Retired[] =>
  retiredKeys.filter(({ since }) => releases(`>=${since}`)(version))
