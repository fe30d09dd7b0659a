/**
 * All that migrate knows to differ between releases of Cilium, each with its commits in github.com/cilium/cilium. No other file
 * compares a version of Cilium with a number, except for the chart's lost keys in values/retired-keys.ts.
 * docs/releasing.md#a-new-release-of-cilium-or-k3s
 */
import { traced } from '../../base/releases.ts'

export interface Linux {
  kernel: string
  /** From this release on, RHEL 8's kernel 4.18 has the same features. */
  rhel?: { release: string; build: number }
}

/** What the operator asks of the Gateway API's CRDs: for each plural, the version. */
interface GatewayApi {
  /** The release to install: `gateway_api_version` in Documentation/conf.py, or else Documentation/network/servicemesh/gateway-api/ */
  release: string
  /** Without one of them, no gateway starts. `RequiredGVKs` in operator/pkg/gateway-api/helpers/schemes.go, and up to 1.19 in cell.go. */
  required: Readonly<Record<string, string>>
  /** It watches them if their CRD lists the version. `AllOptionalKinds`, beside the required ones, without ServiceImport. */
  optional: Readonly<Record<string, string>>
}

/** A minor release. Each source is a file of that release of github.com/cilium/cilium. */
export interface Series {
  /** The newest patch release that is known here. A series that has only a pre-release is checked, but never advised. */
  newest: string
  /** Minor versions of Kubernetes 1 that Cilium tests it with: Documentation/network/kubernetes/compatibility.rst */
  kubernetes: readonly [first: number, last: number]
  /** Documentation/operations/system_requirements.rst */
  linux: Linux
  gatewayApi: GatewayApi
}

const linux510: Linux = { kernel: '5.10.0', rhel: { release: '8.10', build: 553 } }
const linux54: Linux = { kernel: '5.4.0', rhel: { release: '8.6', build: 372 } }

const routes = { gatewayclasses: 'v1', gateways: 'v1', httproutes: 'v1', grpcroutes: 'v1' }
const withAlphaTls = { required: { ...routes, referencegrants: 'v1beta1' }, optional: { tlsroutes: 'v1alpha2' } }
const allInV1 = {
  required: { ...routes, referencegrants: 'v1', tlsroutes: 'v1', backendtlspolicies: 'v1' },
  optional: { listenersets: 'v1', tcproutes: 'v1', udproutes: 'v1' },
}

/** The newest first. `migrate init` chooses among these. */
export const series: readonly [Series, ...Series[]] = [
  { newest: '1.21.0-pre.5', kubernetes: [34, 37], linux: linux510, gatewayApi: { release: 'v1.6.3', ...allInV1 } },
  { newest: '1.20.6', kubernetes: [33, 36], linux: linux510, gatewayApi: { release: 'v1.6.1', ...allInV1 } },
  {
    newest: '1.19.12',
    kubernetes: [32, 35],
    linux: linux510,
    gatewayApi: { release: 'v1.4.1', ...withAlphaTls },
  },
  { newest: '1.18.18', kubernetes: [30, 33], linux: linux510, gatewayApi: { release: 'v1.2.0', ...withAlphaTls } },
  { newest: '1.17.18', kubernetes: [29, 32], linux: linux54, gatewayApi: { release: 'v1.2.0', ...withAlphaTls } },
  {
    newest: '1.16.19',
    kubernetes: [27, 30],
    linux: linux54,
    gatewayApi: {
      release: 'v1.1.0 (experimental channel)',
      required: { ...withAlphaTls.required, ...withAlphaTls.optional },
      optional: {},
    },
  },
]

export const linuxBeforeSeries: Linux = { kernel: '4.19.57' }

/** `1.19` */
export const minorOf = (version: string): string => version.split('.', 2).join('.')

// What the kernel must have

/** The fix for Linux 7.2 asks the kernel's types in bpf_sock.c (cilium#48778). 1.18 has reverted it, and has another (#48405). */
export const needsBtfForSockets = traced('~1.19.8 || >=1.20.2', {
  from: ['67c619cb0a4', 'b73ca6e8d64', 'a4def6359a7', '9bd5853e2cf'],
  until: ['28d1de2b3a8'],
})
/** bpf/lib/nat.h has global functions for IPv6, whose arguments the verifier checks by BTF (cilium#46511). */
export const needsBtfForIpv6Nat = traced('>=1.19.3', { from: ['6a262777beb', '458205eaeda'] })
/** The same for IPv4 (cilium#47718). */
export const needsBtfForMasquerade = traced('>=1.20.0', { from: ['7f179c69431'] })
/** The agent exits without BTF, whatever its values (cilium#45224). */
export const needsBtfToStart = traced('>=1.21.0', { from: ['36d88648cab'] })
/** The agent opens a netlink socket of every family, XFRM included, for its devices (cilium#37123). */
export const needsXfrmForDevices = traced('<1.16.7', { until: ['ab488bde9f7', 'e7aee6618cb', '4e50ea8d683'] })
/** The same for its neighbours. */
export const needsXfrmForNeighbours = traced('>=1.18.0', { from: ['a0134f6e3cc'] })

// The chart and the API

/** The chart also asks this of the value `upgradeCompatibility`. */
export const runsEnvoyInAgentByDefault = traced('<1.16.0', { until: ['471f19a1659'] })
/** The chart writes nothing for `k8s.apiServerURLs`. */
export const ignoresApiServerUrls = traced('<1.18.0', { until: ['b91e17fb32f'] })
/** CiliumLoadBalancerIPPool exists only as v2alpha1. */
export const hasOnlyAlphaPools = traced('<1.18.0', { until: ['791e41224c3'] })
/** `bpf.masquerade` is on by default, and the agent no longer exits for values that don't go with it. */
export const masqueradesInBpfByDefault = traced('>=1.21.0', { from: ['e2fd1459e44', 'c94bb1e1354'] })
/** `bpf.hostLegacyRouting` is on by default. */
export const routesInKernelByDefault = traced('>=1.21.0', { from: ['ba234d52670', 'e92e788718d'] })
/** `k8sClusterNetworkPolicy.enabled` is on by default, and the operator installs the CRD. */
export const enforcesClusterPoliciesByDefault = traced('>=1.21.0', { from: ['c7dc948416e'] })
/** `cni.checkHostPortConflict`: without kube-proxy, a pod does not start if the node uses its host port. */
export const refusesUsedHostPorts = traced('>=1.21.0', { from: ['923b64c62a9'] })

// Which values the agent takes. chart/agent-rules.ts has the rules, and their sources.

/** `nodePort.enabled` gives this part of kube-proxy's replacement. */
export const servesNodePortsAlone = traced('<1.19.0', { until: ['feb9903b154'] })
export const masqueradesOnlyWithNodePorts = traced('<1.19.0', { until: ['31eecce1835'] })
export const refusesModeAnnotationWithHybrid = traced('>=1.17.0', { from: ['4ffe644a439'] })
export const refusesBigTcpInTunnel = traced('<1.19.0', { until: ['f8762a6bd9f'] })

// Traffic

/** pkg/mtu/endpoint_updater.go */
export const changesMtuOfRunningPods = traced('>=1.17.0', { from: ['0c4d6d60e53'] })
/** The ipcache alone says which node has an address, so a policy's narrower range hides the tunnel of a node's pod range. */
export const findsTunnelByLongestRange = traced('>=1.18.0', { from: ['9c92134e6fd'] })
/** Earlier bandwidth managers limit only what leaves the node. */
export const limitsIngressBandwidth = traced('>=1.18.0', { from: ['2e5686f9f7a'] })
/** The agent has the flag enable-extended-ip-protocols. */
export const hasExtendedProtocols = traced('>=1.19.0', { from: ['33c53be2f6e'] })

/** Before, only with the value `sessionAffinity` or without kube-proxy (cilium#35254). */
export const alwaysKeepsSessions = traced('>=1.19.0', { from: ['b436e1dbc68'] })
/** It follows `trafficDistribution: PreferSameNode` and `PreferSameZone`: cilium#44771 */
export const prefersSameNode = traced('>=1.20.0', { from: ['c2808e5656a'] })
/** Also without DSR, a pod's own node chooses the pod behind another node's NodePort. */
export const balancesNodePortsAtClient = traced('>=1.20.0', { from: ['ad3b432c59a'] })
/** With `gatewayAPI`, the chart sets `socketLB.hostNamespaceOnly`, whatever the values say. */
export const balancesPacketsForGateways = traced('>=1.20.0', { from: ['cd9a3ce2d9c'] })

// Policies

/** The default of `clustermesh.policyDefaultLocalCluster`. */
export const selectsLocalClusterByDefault = traced('>=1.19.0', { from: ['742d3cc2da7'] })
/** A range of everything means what is outside the cluster, also with `policyCIDRMatchMode: nodes` (cilium#47827). */
export const takesEverythingForWorld = traced('>=1.19.0 <=1.20.3', {
  from: ['f6c12bb4a18'],
  until: ['07d5581f4cb', '149d18e4ec3'],
})
/** `policyCIDRMatchMode: pods` (cilium#45194). 1.20.0 has the mode, but loses it for the pods that an agent finds when it restarts. */
export const matchesPodsByCidr = traced('>=1.20.1', { from: ['e7487f2922a'] })

// Faults: docs/versions.md#known-faults

/** At a load balancer's address, it drops packets to all other ports (cilium#44430). No release is known to repair that wholly. */
export const dropsOtherPorts = traced('>=1.19.0', { from: ['b3b0fc849f1'] })
/** Later releases spare the address of the agent's own node, and no other. */
export const dropsAtOwnNode = traced('>=1.19.0 <=1.19.4', {
  from: ['b3b0fc849f1'],
  until: ['e761f7b7deb', '2512949b517'],
})
/** Other releases leave a load balancer's address to kube-proxy, as long as that runs (cilium#47204). */
export const servesBalancersBesideKubeProxy = traced('>=1.19.0 <=1.19.6', {
  from: ['fb51881c6a2'],
  until: ['0823a7162e7', 'ef1a4d7b1f2', 'bdb393dfd4f'],
})
/** It does not take ServiceLB's host port and the Service's address for one entry (cilium#44730). */
export const tellsHostPortFromBalancer = traced('>=1.19.7', { from: ['5b85d4e0825', '22b303a1652'] })
/** CVE-2026-56743 */
export const widensIpBlocks = traced('>=1.18.0 <=1.19.4', {
  from: ['e80eea9f06a'],
  until: ['6b93e7a1873', 'bacea640404'],
})
/** cilium#48016. In 1.18, the last of these commits has taken the place of the one before it. */
export const crashesOnLinux72 = traced('<=1.18.13 || >=1.19.0 <=1.19.7 || >=1.20.0 <=1.20.1', {
  until: ['67c619cb0a4', 'b73ca6e8d64', 'a4def6359a7', '9bd5853e2cf', 'da18861bb5b'],
})
/** cilium#48521. policies/release-faults.ts says what sets it off. */
export const skipsPolicyAfterItself = traced('>=1.19.7 <1.21.0', {
  from: ['0be0d4eac1e', '1e519ec499f'],
  until: ['b9a846dcf7a'],
})
/** No policy applies to a pod with a label named `host` (cilium#48027). */
export const takesLabelForHost = traced('<=1.18.13 || >=1.19.0 <=1.19.7 || >=1.20.0 <=1.20.1', {
  until: ['53e68d66d1e', '5ab0927c611', '3ea19fbe238', 'ad0cf65cf95'],
})

/** Where no version is known, policies are judged as this release reads them. */
export const assumedForPolicies = '1.18.0'
