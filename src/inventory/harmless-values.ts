/**
 * The Helm values of Cilium that plans may show. All others are hidden, whatever they are called.
 *
 * Every value that a check reads or that `migrate` writes must be here. An inventory's digest covers exactly these, so a release
 * that changes the lists must still compute the former digest: digest.ts.
 * Source: values.yaml and the templates of Cilium's chart, from 1.16 to 1.20.
 */

const words = (text: string): string[] => text.trim().split(/\s+/)

/** Each entry has a parent, and its keys that take a text, a number or a list of them. */
const byParent = `
: MTU agentNotReadyTaintKey apiRateLimit clusterHealthPort connectivityProbeFrequencyRatio conntrackGCInterval
  conntrackGCMaxInterval crdWaitTimeout defaultLBServiceIPAM devices disableIptablesFeederRules egressMasqueradeInterfaces
  endpointPolicyUpdateTimeoutDuration healthCheckICMPFailureThreshold identityAllocationMode identityChangeGracePeriod
  identityManagementMode iptablesLockTimeout ipv4NativeRoutingCIDR ipv6NativeRoutingCIDR k8sServiceHost
  k8sServiceLookupConfigMapName k8sServiceLookupNamespace k8sServicePort kubeConfigPath kubeProxyReplacement
  kubeProxyReplacementHealthzBindAddr labels name namespaceOverride nativeRoutingCIDR policyCIDRMatchMode policyDenyResponse
  policyEnforcementMode routingMode serviceNoBackendResponse tunnel tunnelPort tunnelProtocol tunnelSourcePortRange
  underlayProtocol upgradeCompatibility;
authentication: gcInterval queueSize rotatedIdentitiesQueueSize mutual.connectTimeout;
authentication.mutual.spire: adminSocketPath agentSocketPath connectionTimeout serverAddress trustDomain install.namespace;
authentication.mutual.spire.install.server.dataStorage: accessMode size storageClass;
bgpControlPlane: routerIDAllocation.ipPool routerIDAllocation.mode;
bpf: authMapMax ctAnyMax ctTcpMax datapathMode lbMapMax mapDynamicSizeRatio monitorAggregation monitorFlags monitorInterval
  monitorTraceIPOption natMax neighMax nodeMapMax policyMapMax policyMapPressureMetricsThreshold policyStatsMapMax root
  vlanBypass events.default.burstLimit events.default.rateLimit;
certgen: ttlSecondsAfterFinished cronJob.failedJobsHistoryLimit cronJob.successfulJobsHistoryLimit;
cgroup: hostRoot;
containerRuntime: integration;
ciliumEndpointSlice.rateLimits: nodes limit burst;
cluster: id name;
clustermesh: cacheTTL maxConnectedClusters config.domain config.clusters.name config.clusters.address config.clusters.ips;
clustermesh.apiserver: etcd.storageMedium etcdQPS kvstoremesh.etcdQPS kvstoremesh.kvstoreMode metrics.etcd.mode tls.authMode;
cni: binPath chainingMode chainingTarget confFileMountPath confPath configMap configMapKey hostConfDirMountPath logFile
  readCniConf;
daemon: allowedConfigOverrides blockedConfigOverrides configSources runPath;
debug: metricsSamplingInterval verbose;
dnsProxy: dnsRejectResponseCode endpointMaxIpPerHostname idleConnectionGracePeriod maxDeferredConnectionDeletes minTtl preCache
  proxyPort proxyResponseMaxDelay socketLingerTimeout;
egressGateway: maxPolicyEntries reconciliationTriggerInterval;
encryption: type interface keyFile mountPath secretName ipsec.interface ipsec.keyFile ipsec.keyRotationDuration ipsec.mountPath
  ipsec.secretName strictMode.cidr strictMode.egress.cidr wireguard.persistentKeepalive ztunnel.ca.type;
envoy: baseID bootstrapConfigMap clusterMaxConnections clusterMaxPendingRequests clusterMaxRequests connectTimeoutSeconds
  httpRetryCount httpUpstreamLingerTimeout idleTimeoutDurationSeconds initialFetchTimeoutSeconds maxConcurrentRetries
  maxConnectionDurationSeconds maxGlobalDownstreamConnections maxRequestsPerConnection policyRestoreTimeoutDuration
  streamIdleTimeoutDurationSeconds xdsMode xffNumTrustedHopsL7PolicyEgress xffNumTrustedHopsL7PolicyIngress
  log.accessLogBufferSize log.defaultLevel log.format log.path;
envoyConfig: retryInterval;
extraObjects: apiVersion kind metadata.name metadata.namespace;
gatewayAPI: externalTrafficPolicy xffNumTrustedHops gatewayClass.create;
global: clusterCIDR clusterCIDRv4 clusterCIDRv6 clusterDNS clusterDomain serviceCIDR systemDefaultRegistry;
hubble: eventBufferCapacity eventQueueSize listenAddress lostEventSendInterval socketPath dropEventEmitter.interval
  dropEventEmitter.reasons peerService.clusterDomain peerService.targetPort peerService.servicePort metrics.enabled
  metrics.dynamic.config.configMapName metrics.tls.server.mtls.key metrics.tls.server.mtls.name;
hubble.export: aggregationInterval fileMaxBackups fileMaxSizeMb dynamic.config.configMapName static.aggregationInterval
  static.fieldMask static.fileMaxBackups static.fileMaxSizeMb static.filePath;
hubble.relay: dialTimeout listenHost listenPort retryTimeout servicePort sortBufferDrainTimeout sortBufferLenMax tls.server.relayName;
hubble.ui: baseUrl ingress.className ingress.hosts ingress.tls.hosts ingress.tls.secretName;
ingressController: defaultSecretName defaultSecretNamespace ingressLBAnnotationPrefixes loadbalancerMode xffNumTrustedHops;
ingressController.hostNetwork: httpPort httpsPort sharedListenerPort tlsPassthroughPort;
ipMasqAgent.config: nonMasqueradeCIDRs;
ipam: ciliumNodeUpdateRate mode multiPoolPreAllocation;
ipam.operator: clusterPoolIPv4MaskSize clusterPoolIPv4PodCIDR clusterPoolIPv4PodCIDRList clusterPoolIPv6MaskSize
  clusterPoolIPv6PodCIDR clusterPoolIPv6PodCIDRList externalAPILimitBurstSize externalAPILimitQPS;
k8s: apiServerURLs serviceProxyName;
k8sClientExponentialBackoff: backoffBaseSeconds backoffMaxDurationSeconds;
k8sClientRateLimit: burst qps operator.burst operator.qps;
k8sServiceHostRef: key name;
l2NeighDiscovery: refreshPeriod;
l2announcements: leaseDuration leaseRenewDeadline leaseRetryPeriod;
l2podAnnouncements: interface interfacePattern;
loadBalancer: acceleration algorithm dsrDispatch mode reflectorWaitTime l7.algorithm l7.backend l7.ports;
localRedirectPolicies: addressMatcherCIDRs;
maglev: tableSize;
nat: mapStatsEntries mapStatsInterval;
nodePort: addresses directRoutingDevice range;
nodeinit: bootstrapFile;
operator: endpointGCInterval identityGCInterval identityHeartbeatTimeout nodeGCInterval unmanagedPodWatcher.intervalSeconds
  unmanagedPodWatcher.selector;
pmtuDiscovery: packetizationLayerPMTUDMode;
prometheus: controllerGroupMetrics metrics;
resourceQuotas: cilium.hard.pods operator.hard.pods;
scheduling: mode;
standaloneDnsProxy: serverPort;
tls: secretsBackend caBundle.key caBundle.name ca.certValidityDuration;
vtep: cidr endpoint mac mask`

const places = new Set(
  byParent.split(';').flatMap((entry) => {
    const [parent = '', keys = ''] = entry.trim().split(':')
    return words(keys).map((key) => (parent === '' ? key : `${parent}.${key}`))
  }),
)

const anyOf = (text: string): string => `(${words(text).join('|')})`
const container = anyOf('extraContainers extraInitContainers initContainers')

/** What the chart has for several of its programs. */
const endings = new RegExp(
  `(^|\\.)${anyOf(String.raw`
    dnsPolicy healthPort minReadySeconds port priorityClassName replicas terminationGracePeriodSeconds existingSecret
    extraDnsNames extraIpAddresses (image|initImage)\.(digest|override|pullPolicy|repository|suffix|tag|\w+Digest)
    imagePullSecrets\.name secretsNamespace\.name serviceAccounts?\.(\w+\.)?name dashboards\.(label|labelValue|namespace)
    serviceMonitor\.(interval|jobLabel|namespace|scrapeTimeout) pprof\.address logOptions\.(format|level)
    (startup|liveness|readiness)Probe\.\w+(Threshold|Seconds) podDisruptionBudget\.(maxUnavailable|minAvailable)
    service\.(name|type|\w*[nN]odePort|\w+TrafficPolicy|loadBalancer(Class|IP|SourceRanges))
    tls\.auto\.(certValidityDuration|method|schedule|certManagerIssuerRef\.(group|kind|name))
    ${container}\.(name|image|imagePullPolicy|ports\.(name|protocol|containerPort|hostPort))
    (extraEnv|env)\.(name|valueFrom\.\w+\.(name|key|fieldPath|apiVersion|resource|divisor)) envFrom\.\w+\.name
    (extraVolumes|extraVolumeMounts|extraHostPathMounts|volumeMounts)\.([\w.]+\.)?(name|secretName|claimName|key|path|type)
    (extraVolumeMounts|extraHostPathMounts|volumeMounts)\.(mountPath|subPath|mountPropagation|hostPath|hostPathType)
    (annotations|\w+Annotations)\.(cni-migrate\.io/.*|helm\.sh/resource-policy|prometheus\.io/port|lbipam\.cilium\.io/ips)
  `)}$`,
)

/** Structures of Kubernetes that have no place for a secret. */
const structures = new RegExp(
  `(^|\\.)${anyOf(`
    affinity nodeSelector tolerations topologySpreadConstraints resources initResources securityContext podSecurityContext
    updateStrategy labels podLabels commonLabels matchLabels secretsNamespaceLabels
  `)}\\.`,
)

/** Below these, the keys are the owner's own. */
const freeMaps = /(^|\.)(data|stringData|extraConfig)\./

/** The agent's flags that checks read, beyond those that are only on or off. */
const flags = new Set(
  words(`
    bpf-filter-priority bpf-lb-acceleration bpf-lb-algorithm bpf-lb-dsr-dispatch bpf-lb-mode cluster-id cluster-name
    cluster-pool-ipv4-cidr cluster-pool-ipv4-mask-size cluster-pool-ipv6-cidr cni-chaining-mode cni-config datapath-mode
    default-lb-service-ipam devices egress-masquerade-interfaces enable-policy hubble-listen-address identity-allocation-mode
    identity-management-mode ipam ipv4-native-routing-cidr ipv6-native-routing-cidr k8s-api-server-urls kube-proxy-replacement
    mtu node-port-range policy-cidr-match-mode read-cni-conf routing-mode tunnel tunnel-port tunnel-protocol
    KUBERNETES_SERVICE_HOST KUBERNETES_SERVICE_PORT
  `),
)

/** Wherever an address can stand, it can have a password before its host, or a token in its path. */
const hasRoomForSecret = (text: string): boolean => /@(?!sha256:[0-9a-f]+$)|:\/\/[^\s/?#]*[/?#][^\s,]/.test(text)

const isSwitch = (text: string): boolean => /^(true|false|)$/.test(text)

/** For a key of the ConfigMap cilium-config, and for the same flag as an argument or a variable. */
export const isHarmlessFlag = (name: string, text: string): boolean =>
  isSwitch(text) || (flags.has(name) && !hasRoomForSecret(text))

function isHarmlessArgument(text: string, before: unknown): boolean {
  const [, name, value] = /^--([a-z][a-z0-9-]*)(?:=(.*))?$/s.exec(text) ?? []
  if (name === undefined) return typeof before === 'string' && isHarmlessFlag(before.replace(/^--/, ''), text)
  return isHarmlessFlag(name, value ?? '')
}

export interface Position {
  /** The keys that lead to the value, with dots between them, and without the indexes of lists. */
  place: string
  /** The maps and lists that it is in, the innermost last. */
  holders: readonly unknown[]
  /** In a list, the entry before it. */
  before?: unknown
}

export function isHarmless(text: string, { place, holders, before }: Position): boolean {
  if (isSwitch(text)) return true
  if (place.startsWith('extraConfig.')) return isHarmlessFlag(place.slice('extraConfig.'.length), text)
  if (freeMaps.test(place)) return false
  if (/(^|\.)extraArgs$/.test(place)) return isHarmlessArgument(text, before)
  if (place === 'extraEnv.value') {
    const name = String(Object(holders.at(-1)).name)
    return isHarmlessFlag(
      name.replace(/^CILIUM_(.*)/, (_, rest) => rest.toLowerCase().replaceAll('_', '-')),
      text,
    )
  }
  // The container that migrate adds: cluster/values/portmap-link.ts.
  if (place === 'extraInitContainers.command') return Object(holders.at(-2)).name === 'link-k3s-portmap'
  return (places.has(place) || endings.test(place) || structures.test(place)) && !hasRoomForSecret(text)
}
