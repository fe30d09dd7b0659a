/**
 * All that migrate knows to differ between releases of Cilium, as of December 2026. No other file compares a version of Cilium
 * with a number, except for the chart's lost keys in values/retired-keys.ts. docs/releasing.md#a-new-minor-release-of-cilium
 */
import semver from 'semver'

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
  /** The newest patch release that is known here. */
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

/** The newest first. `migrate init` chooses among these. */
export const series: readonly [Series, ...Series[]] = [
  {
    newest: '1.20.6',
    kubernetes: [33, 36],
    linux: linux510,
    gatewayApi: {
      release: 'v1.6.1',
      required: { ...routes, referencegrants: 'v1', tlsroutes: 'v1', backendtlspolicies: 'v1' },
      optional: { listenersets: 'v1', tcproutes: 'v1', udproutes: 'v1' },
    },
  },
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

/** Whether a release has a property. A pre-release counts as its release, and a text that is no version has no property. */
export interface Trait {
  (version: string): boolean
  /** The earliest release that has it, for messages: `1.20`, `1.19.8`. */
  first: string
}

/** @param range as semver reads it */
export const releases = (range: string): Trait =>
  Object.assign((version: string) => semver.satisfies(semver.coerce(version) ?? '', range), {
    first: String(semver.minVersion(range)).replace(/\.0$/, ''),
  })

// What agents report

/** Older agents have no `cilium-dbg` (before 1.15), or give other answers. */
export const reportsInKnownFormat = releases('>=1.16.0')

// What the kernel must have

/** 1.20.2 loads no socket programs without BTF, and 1.20.0 fails with bpf.masquerade (cilium#48778, #47718). */
export const needsBtf = releases('>=1.20.0')
/**
 * The fix for Linux 7.2 asks the kernel's types in bpf_sock.c. 1.19 has it (cilium#48376), and 1.18 has another (#48405).
 * That 1.19.8 is the first follows from the reports of that crash.
 */
export const needsBtfForSockets = releases('>=1.19.8')
/** bpf/lib/nat.h has global functions, whose arguments the verifier checks by BTF (cilium#46511). */
export const needsBtfForIpv6Nat = releases('>=1.19.3')

// The chart and the API

/** The chart also asks this of the value `upgradeCompatibility`. */
export const runsEnvoyInAgentByDefault = releases('<1.16.0')
/** The chart writes nothing for `k8s.apiServerURLs`. */
export const ignoresApiServerUrls = releases('<1.18.0')
/** CiliumLoadBalancerIPPool exists only as v2alpha1. */
export const hasOnlyAlphaPools = releases('<1.18.0')

// Which values the agent takes. values/chart/agent-rules.ts has the rules, and their sources.

/** `nodePort.enabled` gives this part of kube-proxy's replacement. */
export const servesNodePortsAlone = releases('<1.19.0')
export const masqueradesOnlyWithNodePorts = releases('<1.19.0')
export const refusesModeAnnotationWithHybrid = releases('>=1.18.0')
/** Later agents check BBR before they fall back to legacy routing by themselves. */
export const refusesBbrAfterFallback = releases('<1.19.0')
export const refusesBigTcpInTunnel = releases('<1.19.0')

// Traffic

/** pkg/mtu/endpoint_updater.go */
export const changesMtuOfRunningPods = releases('>=1.17.0')
/** Earlier bandwidth managers limit only what leaves the node. */
export const limitsIngressBandwidth = releases('>=1.18.0')
/** The agent has the flag enable-extended-ip-protocols. */
export const hasExtendedProtocols = releases('>=1.19.0')

/** Before, only with the value `sessionAffinity` or without kube-proxy (cilium#35254). */
export const alwaysKeepsSessions = releases('>=1.19.0')
/** It follows `trafficDistribution: PreferSameNode` and `PreferSameZone`: cilium#44771 */
export const prefersSameNode = releases('>=1.20.0')
/** Also without DSR, a pod's own node chooses the pod behind another node's NodePort: the upgrade notes of 1.20. */
export const balancesNodePortsAtClient = releases('>=1.20.0')

// Policies

/** The default of `clustermesh.policyDefaultLocalCluster`. */
export const selectsLocalClusterByDefault = releases('>=1.19.0')
/** A range of everything means what is outside the cluster, with any `policyCIDRMatchMode` (cilium#47827). */
export const takesEverythingForWorld = releases('>=1.19.6')
/** `policyCIDRMatchMode: pods` (cilium#45194) */
export const matchesPodsByCidr = releases('>=1.20.0')

// Faults: docs/versions.md#known-faults

/** At a load balancer's address, it drops packets to all other ports (cilium#44430). No release is known to repair that wholly. */
export const dropsOtherPorts = releases('>=1.19.0')
/** Later releases spare the address of the agent's own node, and no other (commit e761f7b7de). */
export const dropsAtOwnNode = releases('>=1.19.0 <=1.19.4')
/**
 * Later releases leave a load balancer's address to kube-proxy, as long as that runs (cilium#47204, which was not run).
 * Whether 1.20.0 does is not known: a build from two weeks before it does not.
 */
export const servesBalancersBesideKubeProxy = releases('>=1.19.0 <=1.19.6 || 1.20.0')
/** It does not take ServiceLB's host port and the Service's address for one entry (cilium#44730). No 1.19 is known to have the fix. */
export const tellsHostPortFromBalancer = releases('>=1.20.0')
/**
 * CVE-2026-56743. Commit 6b93e7a187 repairs it (cilium#46456), and the last faulty release is inferred from reports.
 * 1.18.10 has the same parser. Whether a later 1.18 got the fix is not known.
 */
export const widensIpBlocks = releases('>=1.18.0 <=1.19.4')
/**
 * cilium#48016. Commit 67c619cb0a repairs it, and the last faulty releases are inferred from reports. 1.16 and 1.17 have the same
 * fatal probe, and no fix is known for them.
 */
export const crashesOnLinux72 = releases('<=1.18.13 || >=1.19.0 <=1.19.7 || >=1.20.0 <=1.20.1')
/** cilium#48521. No release is known to have a fix, and no setting that a move can use avoids it. */
export const skipsPolicyAfterItself = releases('>=1.19.7')

/** Where no version is known, policies are judged as this release reads them. */
export const assumedForPolicies = '1.18.0'
