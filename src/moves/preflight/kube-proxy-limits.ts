/**
 * The limitations of Cilium without kube-proxy, held against this cluster. Pure. docs/reference/traffic.md#without-kube-proxy
 * lists them, with those that other checks cover.
 */

import semver from 'semver'
import { podsBehind, type Service } from '../../access/kube/services.ts'
import { kubeProxyRuns, serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { needsPacketServices, packetServiceUsers } from '../../cluster/pods/packet-services.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { blocksOf } from '../../cluster/policies/ends.ts'
import {
  choosesAtClient,
  notJudged,
  policiesRefusingCallers,
  unjudgedRules,
} from '../../cluster/policies/node-port-calls.ts'
import { guardedPorts } from '../../cluster/policies/node-ports.ts'
import { policiesHoldingBack } from '../../cluster/policies/outside-clients.ts'
import { balancesInPods } from '../../cluster/values/datapath.ts'
import { isNative, returnsDirectly } from '../../cluster/values/ends.ts'
import { nodePortsFit } from '../../cluster/values/node-ports.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import { serviceTopology } from '../../cluster/values/topology.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isDualStack } from '../../model/facts/ipv6.ts'
import { announcements } from '../../model/steps/announcements.ts'
import {
  about,
  type Check,
  firstFew,
  harmTo,
  namesOf,
  newSince,
  onlyWarning,
  orFine,
  unlessUnused,
} from '../../model/steps/finding.ts'
import { isCeph } from './volume-checks.ts'

export const noLimit: Check = about('limits-without-kube-proxy', 'no limitation of Cilium without kube-proxy applies')

/** @param start the values with which Cilium serves Services now. Absent: kube-proxy does */
type Limit = (facts: Facts, values: Values, version: string, start?: Values) => Finding | Finding[] | null

const named = (those: readonly { namespace?: string; name: string }[]): string =>
  firstFew(those.map(({ namespace, name }) => (namespace === undefined ? name : `${namespace}/${name}`)))

const servicesInPackets: Limit = (facts, values) => {
  const users = packetServiceUsers(facts)
  if (users.length === 0 || isOn(values, 'socketLB.hostNamespaceOnly')) return null
  return noLimit[needsPacketServices(facts) ? 'blocks' : 'warns'](
    `without socketLB.hostNamespaceOnly, Services can fail for ${users.join(', ')}`,
    "write socketLB.hostNamespaceOnly: true in Cilium's values",
  )
}

const sctp: Limit = ({ kube }, values) => {
  const isEnabled = isOn(values, 'sctp.enabled')
  const broken = kube.services.filter(({ ports }) =>
    ports.some(
      ({ protocol, port, targetPort, nodePort }) =>
        protocol === 'SCTP' && (!isEnabled || nodePort !== null || targetPort !== port),
    ),
  )
  if (broken.length === 0) return null
  return noLimit.blocks(
    `Cilium serves SCTP only with sctp.enabled, and never translates SCTP ports: ${named(broken)}`,
    'write sctp.enabled: true, and give these Services no NodePort and a targetPort that is the number of their port. Or keep kube-proxy',
  )
}

/** Cilium ignores them unless the kernel has SO_NETNS_COOKIE: pkg/loadbalancer/reflectors/k8s.go. */
const loopbackHostPorts: Limit = ({ kube, nodes }) => {
  const hasCookies = (node: string | null) =>
    semver.satisfies(semver.coerce(nodes[node ?? '']?.host.kernel) ?? '', '>=5.14')
  const pods = kube.pods.filter(
    ({ node, hostNetwork, containerPorts = [] }) =>
      !hostNetwork && containerPorts.some(({ hostIp }) => hostIp?.startsWith('127.')) && !hasCookies(node),
  )
  if (pods.length === 0) return null
  return noLimit.harms(
    namesOf('loopback-port', pods.map(flowNameOf)),
    `before Linux 5.14, Cilium ignores host ports with a hostIP on loopback: ${named(pods)}`,
    'update the kernel of their nodes, or let their clients on the node use a Service. Or keep kube-proxy',
  )
}

/** kube-proxy and portmap can do that only for IPv4. */
const ipv6Loopback: Limit = ({ kube }) => {
  const open = [
    ...kube.services.filter(({ clusterIp6, ports }) => clusterIp6 && ports.some(({ nodePort }) => nodePort !== null)),
    ...kube.pods.filter(({ hostNetwork, hostPorts }) => !hostNetwork && hostPorts.length > 0),
  ]
  if (!isDualStack(kube) || open.length === 0) return null
  return noLimit.notes(
    `NodePorts and host ports will answer programs on the node at ::1, as they do at 127.0.0.1: ${named(open)}`,
    'nothing to do, unless a program on a node expects these ports to be closed at ::1',
  )
}

/** Linux 5.8 lets Cilium tell a program that its peer is the Service. Red Hat's kernels have that under an older number. */
const cephPeers: Limit = ({ kube, nodes, obstacles }) => {
  if (!obstacles?.volumes.some(({ kind }) => isCeph(kind))) return null
  const old = Object.values(nodes).filter(({ host }) => semver.satisfies(semver.coerce(host.kernel) ?? '', '<5.8'))
  if (old.length === 0) return null
  const refuses = 'Ceph refuses monitors behind a Service unless the kernel has eBPF hooks for getpeername'
  const fix = 'update to Linux 5.8 or later first'
  const lacking = old.filter(({ host }) => !/\.el\d/.test(host.kernel))
  if (lacking.length > 0 && kube.services.some(({ name }) => name.startsWith('rook-ceph-mon-')))
    return noLimit.harms(
      lacking.map(({ name }) => `ceph-refused:${name}`),
      `${refuses}. Rook's monitors have Services, and the kernel of ${named(lacking)} is too old`,
      `${fix}. Or keep kube-proxy`,
    )
  return noLimit.warns(
    `${refuses}. The kernel of ${named(old)} may be too old`,
    `migrate can't see whether that kernel has them, or which address your monitors have. If in doubt, ${fix}`,
  )
}

/** Only a client that keeps one connected socket while the server's pod is replaced is hit, and no fact or recording shows that. */
const staleUdpSockets: Limit = ({ nodes }, values) => {
  const lacking = Object.values(nodes).filter(({ kernel }) => kernel?.endsSockets === false)
  if (lacking.length === 0) return null
  const whose = isOn(values, 'socketLB.hostNamespaceOnly') ? 'of the node and of hostNetwork pods' : 'of pods'
  return noLimit.warns(
    `the kernel of ${named(lacking)} can't close sockets on Cilium's behalf. Connected UDP sockets ${whose} keep sending to a Service's pod after it is gone`,
    'use a kernel with CONFIG_INET_DIAG, CONFIG_INET_UDP_DIAG and CONFIG_INET_DIAG_DESTROY, or restart UDP clients when they hang',
  )
}

/** Where such a client was recorded, `routedLossFinder` blocks. It also says why. */
const routedClients: Limit = ({ kube, flows }, values) => {
  const ranged = kube.policies.filter((policy) => blocksOf(policy).length > 0)
  if (!isOn(values, 'bpf.masquerade') || isNative(values) || kube.nodes.length === 1 || ranged.length === 0) return null
  const isRouted =
    flows?.flows.some(
      ({ client, server, via }) => client.kind === 'network' && server.kind === 'workload' && via === 'direct',
    ) ?? true
  return noLimit[isRouted ? 'warns' : 'notes'](
    `with eBPF masquerading, an external client that an ipBlock allows may fail to reach a pod's address through another node: ${named(ranged)}`,
    "migrate can't see your network's routes. If it has one to the pods' range, route each node's range to that node. Or leave bpf.masquerade off",
  )
}

const isCallOfAddress = ({ client, via }: NonNullable<Facts['flows']>['flows'][number]): boolean =>
  client.kind !== 'network' && via === 'external-address'

/** Cilium's programs on sockets leave such an address alone (CVE-2020-8554), and with Local it has no entry for pods. */
const externalIps: Limit = (facts, values, _version, start) => {
  const { kube } = facts
  const isOfNode = (address: string) => kube.nodes.some(({ internalIp }) => internalIp === address)
  const failsNodes = (set: Values) => !isOn(set, 'bpf.disableExternalIPMitigation')
  const failsPods = (set: Values) => balancesInPods(set) && failsNodes(set)
  const begins = (fails: (set: Values) => boolean) => fails(values) && !(start && fails(start))
  const all = kube.services.filter(
    ({ externalIps = [], localOnly }) =>
      !externalIps.every(isOfNode) && (begins(failsNodes) || (localOnly ? !start : begins(failsPods))),
  )
  const recorded = facts.flows ?? facts.formerFlows
  const calls = (recorded?.flows ?? []).filter(isCallOfAddress)
  const workloads = [
    ...Object.entries(recorded?.controllers ?? {}).map(([name, { labels }]) => [name, labels] as const),
    ...Object.entries(recorded?.cronJobs ?? {}),
  ].map(([name, labels]) => ({ namespace: name.replace(/\/.*/, ''), labels }))
  // A Service without a selector has endpoints that the facts do not show.
  const { serving = [], empty = [] } = Object.groupBy(all, (one) =>
    Object.keys(one.selector).length === 0 ||
    podsBehind([...kube.pods, ...workloads], one).length > 0 ||
    calls.some(({ service }) => service === namespacedName(one))
      ? 'serving'
      : 'empty',
  )
  const forPods = failsPods(values) ? 'Without socketLB.hostNamespaceOnly' : 'With externalTrafficPolicy: Local'
  const harm = (lost: readonly Service[], more = '') =>
    noLimit.harms(
      namesOf('external-ip', lost.map(namespacedName)),
      `${announcements['external-ips']}. So nodes will reach these externalIPs only if your network routes the addresses back to a node. ${forPods}, the same applies to pods: ${named(lost)}${more}`,
      "let these clients use the Service's ClusterIP. For a Service without externalTrafficPolicy: Local, bpf.disableExternalIPMitigation: true restores kube-proxy's behaviour",
    )
  const warnings = empty.length === 0 ? [] : [onlyWarning(harm(empty, '. These Services have no pod now'))]
  if (serving.length === 0) return warnings
  // A node's call is recorded only if it ends on the pod network.
  const isRecorded = serving
    .map((one) => podsBehind(kube.pods, one))
    .every((pods) => pods.length > 0 && pods.every(({ hostNetwork }) => !hostNetwork))
  return [isRecorded ? unlessUnused(facts, isCallOfAddress, harm(serving)) : harm(serving), ...warnings]
}

/** Cilium chooses the pod when the node's program connects, so the packet never visits the node that it called. */
const nodePortsOfOthers: Limit = (facts) => {
  const guarded = guardedPorts(facts)
  const opened = facts.kube.services.filter(
    (one) => one.ports.some(({ nodePort }) => nodePort !== null) && (one.localOnly || guarded.includes(named([one]))),
  )
  if (opened.length === 0 || facts.kube.nodes.length === 1) return null
  return noLimit.notes(
    `a node will reach its own pods through the NodePorts of other nodes, although externalTrafficPolicy: Local or a policy refuses that today: ${named(opened)}`,
    'nothing to do, unless a check on a node expects that refusal. A node can always reach its own pods',
  )
}

const podsAtNodePorts: Limit = (facts, values, version) => {
  const { kube } = facts
  const doors = kube.services.filter(({ ports }) => ports.some(({ nodePort }) => nodePort !== null))
  if (!choosesAtClient(values, version) || doors.length === 0) return null
  return noLimit.notes(
    `pods will reach the NodePorts of other nodes as they reach the Service itself, also where externalTrafficPolicy: Local or a policy refuses that today: ${named(doors)}`,
    "no pod gains a server that it can't reach at the ClusterIP. In policies, allow the client pod and the Service's pod, not a node's address",
  )
}

/** So at another node's NodePort, the server's policy sees the calling pod, and the caller's policy sees the server's pod. */
const callersRefused: Limit = (facts, values, version, start) => {
  const seesPodsNow = start ? choosesAtClient(start, version) : !kubeProxyRuns(facts)
  if (seesPodsNow || !choosesAtClient(values, version)) return null
  const recorded = facts.flows ?? facts.formerFlows
  const unjudged = (service: Service) => policiesRefusingCallers(facts, recorded, service, unjudgedRules)
  const refusing = (service: Service) => [
    ...unjudged(service),
    ...policiesRefusingCallers(facts, recorded, service),
    ...policiesRefusingCallers(facts, recorded, service, policiesHoldingBack),
  ]
  const cut = facts.kube.services.filter((one) => refusing(one).length > 0)
  if (cut.length === 0) return null
  const isUnsure = cut.some((one) => unjudged(one).length > 0)
  const [cause, keep] = start
    ? ['With these values', 'loadBalancer.mode and socketLB.hostNamespaceOnly as they are']
    : ['Without kube-proxy', 'kube-proxy']
  return noLimit.harms(
    namesOf('node-port-callers', cut.map(namespacedName)),
    `pods were recorded calling another node's NodePort of ${named(cut)}. ${cause}, ${firstFew([...new Set(cut.flatMap(refusing))])} will see the pod at the other end instead of a node, and ${isUnsure ? 'may ' : ''}refuse the call`,
    `allow the pods at the other end in the policy, by their labels and at the port of the Service's pods. Or keep ${keep}${isUnsure ? `. ${notJudged}` : ''}`,
  )
}

/** Cilium turns such a connection into one to the pod's own address, which never leaves the pod. */
const podsAtThemselves: Limit = ({ kube }, values) => {
  if (!balancesInPods(values) || kube.policies.length === 0) return null
  return noLimit.notes(
    'a pod will reach itself through a Service or a host port, even if its policies refuse that today',
    'nothing to do: a pod can always reach its own address',
  )
}

/** The node that passes a datagram on adds eight bytes to it. `hybrid` does that only for TCP. */
const largeDatagrams: Limit = ({ kube }, values) => {
  const doors = kube.services.filter(
    ({ ports, localOnly, addresses = [] }) =>
      !localOnly &&
      ports.some(({ protocol, nodePort }) => protocol === 'UDP' && (nodePort !== null || addresses.length > 0)),
  )
  if (valueAt(values, 'loadBalancer.mode') !== 'dsr' || doors.length === 0) return null
  return noLimit.harms(
    namesOf('large-datagrams', doors.map(namespacedName)),
    `with direct server return (DSR), UDP packets from outside that fill the MTU or are fragmented get lost on their way to another node: ${named(doors)}`,
    'write loadBalancer.mode: hybrid, or set externalTrafficPolicy: Local',
  )
}

const outerBalancers = "load balancers that check kube-proxy's port 10256"

const unseenClients = (values: Values): [isLost: boolean, who: string, value: string][] => [
  [
    !isOn(values, 'bpf.lbExternalClusterIP'),
    'machines or containers outside the cluster that reach ClusterIPs through a node',
    'bpf.lbExternalClusterIP: true',
  ],
  [
    !isOn(values, 'socketLB.hostNamespaceOnly'),
    'pods that forward packets of others to Services, such as a VPN server',
    'socketLB.hostNamespaceOnly: true',
  ],
  [
    !values.kubeProxyReplacementHealthzBindAddr,
    outerBalancers,
    'kubeProxyReplacementHealthzBindAddr: 0.0.0.0:10256, once kube-proxy is gone',
  ],
  [returnsDirectly(values), 'clients that use TCP Fast Open', 'loadBalancer.mode: snat'],
]

export const noUser: Check = about('kube-proxy-users', 'all clients can do without kube-proxy')

/** One finding for all, because every cluster gets it. */
function unseen(facts: Facts, values: Values, start?: Values): Finding[] {
  // A cluster that serves its own LoadBalancer addresses needs no load balancer in front of it.
  const balancesItself = serviceLbRuns(facts) || isOn(values, 'l2announcements.enabled')
  const before = start ? unseenClients(start) : []
  const lost = unseenClients(values).filter(([isLost], at) => isLost && !before[at]?.[0])
  const isUnlikely = balancesItself && lost.every(([, who]) => who === outerBalancers)
  if (lost.length === 0) return []
  return [
    noUser[isUnlikely ? 'notes' : 'unsure'](
      `migrate can't see whether you have these clients, and they would stop working: ${lost.map(([, who]) => who).join('; ')}`,
      `if you have such clients, write the matching value in Cilium's values (in the same order): ${lost.map(([, , value]) => value).join('; ')}`,
    ),
  ]
}

const limits = [
  servicesInPackets,
  sctp,
  loopbackHostPorts,
  ipv6Loopback,
  cephPeers,
  staleUdpSockets,
  routedClients,
  externalIps,
  nodePortsOfOthers,
  podsAtNodePorts,
  callersRefused,
  podsAtThemselves,
  largeDatagrams,
]

/** @param values those with which Cilium will serve Services */
export function limitsWithoutKubeProxy(facts: Facts, values: Values, version: string): Finding[] {
  const found = limits.flatMap((limit) => limit(facts, values, version) ?? [])
  return [
    ...nodePortsFit(facts, values),
    ...orFine(found, noLimit, 'migrate found no client that needs kube-proxy'),
    ...unseen(facts, values),
  ]
}

/** With kube-proxy, `distributionOutlivesKubeProxy` names these. */
function hintsEnd({ kube }: Facts, start: Values, end: Values): Finding[] {
  if (!isOn(start, serviceTopology) || isOn(end, serviceTopology)) return []
  const hinted = kube.services.filter(({ distribution }) => distribution !== undefined).map(namespacedName)
  const what = 'with these values, Cilium ignores trafficDistribution and topology hints'
  return harmTo(noLimit, 'distribution-ends', hinted, what, `keep ${serviceTopology} as it is`)
}

/** For a Cilium that has replaced kube-proxy: the limits that apply with the values at the end, and not with those at the start. */
export function limitsThatBegin(facts: Facts, start: Values, end: Values, version: string): Finding[] {
  const found = (limit: Limit, values: Values) => [limit(facts, values, version, start) ?? []].flat()
  const ofRange = new Set(nodePortsFit(facts, start).map(({ detail }) => detail))
  return [
    ...limits.flatMap((limit) => newSince(found(limit, start), found(limit, end))),
    ...nodePortsFit(facts, end).filter(({ detail }) => !ofRange.has(detail)),
    ...hintsEnd(facts, start, end),
    ...unseen(facts, end, start),
  ]
}
