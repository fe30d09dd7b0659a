/** Whether Cilium's reading of the policies would drop a recorded flow. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import type { Service } from '../../access/kube/services.ts'
import { servesBalancersBesideKubeProxy, tellsHostPortFromBalancer } from '../../cluster/cilium/release-table.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb, serviceOfPod } from '../../cluster/pods/turns.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import { policiesAtEnds } from '../../cluster/policies/cilium-rules.ts'
import { decidersOf, differingEnds, reasonFinder } from '../../cluster/policies/compare.ts'
import { blocksOf, isAlive, rangesOf } from '../../cluster/policies/ends.ts'
import { ciliumOn, type Enforcer } from '../../cluster/policies/enforcers.ts'
import { addressesOf, linksOfHost } from '../../cluster/policies/identities.ts'
import { externalIpsOf, senderAddress } from '../../cluster/policies/node-addresses.ts'
import { stranger } from '../../cluster/policies/outside-clients.ts'
import { whyDifferent } from '../../cluster/policies/reasons.ts'
import { atNode, atOwnNode, type End, evaluatorOf, type Flow, type Policy } from '../../cluster/policies/verdict.ts'
import { servesServices } from '../../cluster/values/datapath.ts'
import { isNative } from '../../cluster/values/ends.ts'
import { isOn, type Values } from '../../cluster/values/paths.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import type { FlowEnd, RecordedFlow } from './facts.ts'

/** A recording keeps what an application did before, and conntrack does for two minutes. */
export const recordAgain = 'After a change of the application, wait two minutes and run migrate baseline again'

export interface Cause {
  why: string
  fix: string
}

const protocols: Readonly<Record<string, Flow['protocol']>> = { tcp: 'TCP', udp: 'UDP', sctp: 'SCTP' }
const named = (policies: Iterable<Policy>) => firstFew([...policies].map((one) => `${one.namespace}/${one.name}`))

/** Some pods of each workload. */
export type Pods = ReadonlyMap<string, readonly KubePod[]>

/** Of the hosts outside, `range` says which: those that lie in it, and in no narrower range of a policy. */
type Asked = RecordedFlow & { range?: string | undefined }

/** The connections that stand for a flow before the policies. */
export function connectionFinder({ policies }: Facts['kube'], pods: Pods) {
  const ranges = policies.flatMap(blocksOf).map(({ cidr }) => cidr)
  function endsOf(end: FlowEnd, { ipv6, range: known }: Asked): End[] {
    if (end.kind === 'workload')
      return (pods.get(end.name) ?? []).map((pod) => ({
        kind: 'pod',
        pod: ipv6 ? { ...pod, ip: pod.ip6 ?? null } : pod,
      }))
    if (end.kind === 'node') return [atNode('', end.address)]
    if (known !== undefined) return [{ kind: 'address', address: known }]
    // Only the network was kept. If a policy names a host of it, that is likely the one.
    const range = ranges.find((cidr) => isInCidr(cidr, end.name)) ?? end.name
    return [{ kind: 'address', address: range.replace(/\/.*/, '') }]
  }
  return (flow: Asked): Flow[] => {
    const { client, server, protocol, port } = flow
    // A node always reaches its own pods.
    return (client.name === 'own-node' ? [] : endsOf(client, flow)).flatMap((from) =>
      endsOf(server, flow).map((to) => ({ from, to, port: port ?? 0, protocol: protocols[protocol] ?? 'other' })),
    )
  }
}

/** Whether kube-router would refuse a flow too. */
export function refusalFinder(kube: Facts['kube'], pods: Pods): (flow: Asked) => boolean {
  const [judge, connectionsOf] = [evaluatorOf(kube), connectionFinder(kube, pods)]
  return (flow) => connectionsOf(flow).some((one) => judge.verdict(one).allowed === false)
}

/** What Cilium runs with in one stage. */
interface Datapath {
  version: string
  values: Values
  /** flannel stands by. */
  isTrial: boolean
}

/** What Cilium's policies get to see of a connection, where kube-router's saw the two pods. */
interface Translated {
  connection: Flow
  /** The connection is lost if the policies refuse each of these. */
  seen: Flow[]
  cause(refusing: string): Cause
}

const useName = `let the client use a Service's name. ${recordAgain}`
const portsOf = (end: End) => (end.kind === 'pod' ? (end.pod.containerPorts ?? []) : [])

/** Every way in which Cilium judges a pod's call by other ends than kube-router did. */
function translator(facts: Facts, cilium: Enforcer, { version, values }: Datapath, pods: Pods) {
  const { kube } = facts
  const connectionsOf = connectionFinder(kube, pods)
  const running = Map.groupBy(kube.pods, flowNameOf)
  const nodes = kube.nodes.map(({ name, internalIp }) => atNode(name, internalIp))
  const ofNodes = new Set([
    ...kube.nodes.flatMap(({ internalIp, internalIp6 }) => [internalIp, internalIp6]),
    ...Object.values(facts.nodes).flatMap(externalIpsOf),
  ])
  const further = kube.nodes.flatMap(({ name }) => {
    const node = facts.nodes[name]
    const addresses = node === undefined ? [] : linksOfHost(node, cilium.devicesOf).flatMap(addressesOf)
    return addresses.map((address) => ({ name, address }))
  })
  const proxies = new Map(
    kube.pods.filter((pod) => isAlive(pod) && isOfServiceLb(pod)).map((pod) => [serviceOfPod(pod), pod]),
  )

  /** The recorder takes a further address of a node for another machine. For the pods of that node, Cilium takes it for the node. */
  function atFurtherAddress(recorded: RecordedFlow): Translated[] {
    // A CronJob's next pod may start anywhere.
    const runsOn = (node: string) => running.get(recorded.client.name)?.some((pod) => pod.node === node) ?? true
    const own = further.find(({ name, address }) => address === recorded.host && runsOn(name))
    if (own === undefined) return []
    const { name, address } = own
    const cause = (refusing: string) => ({
      why: `Cilium takes ${address} for the node ${name}, which the ipBlocks of ${refusing} do not match`,
      fix: `add an ipBlock for ${address} alone to the rule`,
    })
    return connectionsOf({ ...recorded, range: address }).map((connection) => ({
      connection,
      seen: [{ ...connection, to: atOwnNode(name, address) }],
      cause,
    }))
  }

  /** The call is judged as it was made, and not by the pod behind the port or address. */
  const asCalled = (connection: Flow, ends: End[], ports: number[], what: string, behind: string): Translated => ({
    connection,
    seen: ports.flatMap((port) => ends.map((to) => ({ ...connection, to, port }))),
    cause: (refusing) => ({
      why: `the client calls ${what}, and ${refusing} allows only the pod behind that ${behind}`,
      fix: useName,
    }),
  })

  /** Beside kube-proxy, Cilium judges a pod that calls a NodePort or host port by the node. */
  function atNodePort(connection: Flow, { front }: RecordedFlow, service: Service | undefined): Translated {
    const ports =
      service?.ports.flatMap(({ nodePort }) => nodePort ?? []) ??
      portsOf(connection.to).flatMap((one) => (one.port === connection.port && one.hostPort) || [])
    const called = ports.filter((port) => port === (front?.port ?? port))
    return asCalled(connection, nodes, called, 'a port of a node', 'port')
  }

  /** Where Cilium leaves a load balancer's address to kube-proxy, it judges a pod that calls it by that address too. */
  function atBalancer(connection: Flow, { front, ipv6 }: RecordedFlow, service: Service): Translated {
    const ends = (service.addresses ?? [])
      .filter((one) => (front ? one === front.address : one.includes(':') === (ipv6 ?? false)))
      // Cilium translates these itself.
      .filter((one) => !service.externalIps?.includes(one))
      .map((address): End => (ofNodes.has(address) ? atNode('', address) : { kind: 'address', address }))
    const leading = service.ports.filter(
      ({ targetPort }) =>
        (portsOf(connection.to).find(({ name }) => name === targetPort)?.port ?? targetPort) === connection.port,
    )
    const ports = (front ? [front] : leading.length > 0 ? leading : service.ports).map(({ port }) => port)
    return asCalled(connection, ends, ports, "a load balancer's address", 'address')
  }

  /** Without kube-proxy, Cilium may send a call of ServiceLB's address through ServiceLB's pod (cilium#44730). Both legs are judged. */
  function throughServiceLb(connection: Flow, { front }: RecordedFlow, service: Service): Translated[] {
    const pod = proxies.get(namespacedName(service))
    if (pod === undefined || service.externalIps?.includes(front?.address ?? '')) return []
    const proxy: End = { kind: 'pod', pod }
    const cause = (refusing: string) => ({
      why: `without kube-proxy, Cilium may send the call through ServiceLB's pod (cilium#44730), which ${refusing} does not allow`,
      fix: `keep kube-proxy, or ${useName}`,
    })
    const toProxy = (front ? [front] : service.ports).map(({ port }) => ({ ...connection, to: proxy, port }))
    return [toProxy, [{ ...connection, from: proxy }]].map((seen) => ({ connection, seen, cause }))
  }

  const isAlone = servesServices(values)
  const [isLeftToKubeProxy, isHostPort] = [
    !servesBalancersBesideKubeProxy(version),
    !tellsHostPortFromBalancer(version),
  ]
  return (recorded: RecordedFlow): Translated[] => {
    if (recorded.client.kind !== 'workload') return []
    const service = kube.services.find((one) => namespacedName(one) === recorded.service)
    const atFront = connectionsOf(recorded).flatMap((connection) => {
      if (recorded.via === 'node') return isAlone ? [] : atNodePort(connection, recorded, service)
      if (recorded.via !== 'external-address' || service === undefined) return []
      if (isAlone) return isHostPort ? throughServiceLb(connection, recorded, service) : []
      return isLeftToKubeProxy ? atBalancer(connection, recorded, service) : []
    })
    return [...atFurtherAddress(recorded), ...atFront]
  }
}

/**
 * With eBPF masquerading, a client that is routed through another node keeps its address, and so the identity of an ipBlock. That
 * does not fit into the tunnel's header. flannel masquerades exactly those clients.
 */
function whenRouted({ kube }: Facts, { client, server, via, masqueraded }: RecordedFlow): Cause | null {
  if (client.kind !== 'network' || server.kind !== 'workload' || via !== 'direct' || !masqueraded) return null
  const covers = (cidr: string) => !cidr.endsWith('/0') && (isInCidr(cidr, client.name) || isInCidr(client.name, cidr))
  const covering = kube.policies.filter((policy) => blocksOf(policy).some(({ cidr }) => covers(cidr)))
  // On a single node, something else has masqueraded the client.
  if (covering.length === 0 || kube.nodes.length === 1) return null
  return {
    why: `the client is routed through another node than the pod's, and an ipBlock of ${named(covering)} covers it. With eBPF masquerading, the tunnel may lose such connections`,
    fix: `leave bpf.masquerade off. Or route each node's pod range to that node, and start a new recording: docs/flows.md#on-the-nodes`,
  }
}

/** Why the policies would stop a flow in one stage. null: they would not. */
export function lossFinder(facts: Facts, settings: CiliumSettings, datapath: Datapath, pods: Pods) {
  const { kube } = facts
  const { version, values, isTrial } = datapath
  const cilium = ciliumOn(facts, { version, values, move: settings.move })
  const [today, later] = [evaluatorOf(kube), evaluatorOf(kube, cilium)]
  const [connectionsOf, reasonOf] = [connectionFinder(kube, pods), reasonFinder(facts, cilium)]
  const translate = translator(facts, cilium, datapath, pods)
  const isEnforced = Object.values(facts.nodes).some(kubeRouterEnforces)
  const keepingClients = new Set(kube.services.filter(({ localOnly }) => localOnly).map(namespacedName))
  const isRefused = (flow: Flow) => later.verdict(flow).allowed === false
  /** From each node, as it masquerades a client. */
  const fromNodes = (flow: Flow): Flow[] =>
    kube.nodes.map((node) => ({ ...flow, from: atNode('', senderAddress(facts, node)) }))
  const selecting = (flow: Flow): string => firstFew(policiesAtEnds(later, [flow]))

  function betweenEnds(flow: Flow, { masqueraded, client, service, via, callsOwnNode }: RecordedFlow): Cause | null {
    // The Service decides as it is now. A recording, and conntrack, keep connections from before an edit.
    const isHidden = masqueraded && client.kind === 'network' && !keepingClients.has(service ?? '')
    if (!isRefused(isHidden ? { ...flow, from: stranger } : flow)) return null
    const local = `set externalTrafficPolicy: Local on ${service ?? "the server's Service"}`
    const [policies, allowIt] = [selecting(flow), 'allow the flow in a NetworkPolicy']
    if (!isEnforced) return { why: `no policy is enforced today, and Cilium will enforce ${policies}`, fix: allowIt }
    if (flow.protocol === 'other')
      return {
        why: `under ${policies}, Cilium allows only TCP, UDP and SCTP to the listed ports, and no ping`,
        fix: 'allow the flow in a policy rule without ports',
      }
    if (today.verdict(flow).allowed === false) {
      const isHiddenPod = masqueraded && client.kind === 'workload' && (via === 'external-address' || callsOwnNode)
      // Otherwise the policies have changed since: see `ofOpen`.
      if (!(isHidden || isHiddenPod) || !fromNodes(flow).some((one) => today.verdict(one).allowed)) return null
      const why = `${policies} admits only the node that masquerades the client, and Cilium will see`
      return isHiddenPod
        ? { why: `${why} the pod`, fix: allowIt }
        : { why: `${why} a client from outside`, fix: `add an ipBlock for ${client.name} to the policy, and ${local}` }
    }
    if (isHidden)
      return {
        why: `the node masquerades the client, so that no ipBlock of ${policies} matches it under Cilium`,
        fix: local,
      }
    const { why, fix } = whyDifferent(reasonOf(flow, differingEnds({ today, later }, flow)[0] ?? 'Ingress'))
    return {
      why: `${named(decidersOf({ today, later }, flow))} allows the flow today, but ${why}`,
      fix,
    }
  }

  function ofRecorded(recorded: RecordedFlow): Cause | null {
    const flows = connectionsOf(recorded)
    const direct = flows.map((flow) => betweenEnds(flow, recorded)).find((cause) => cause !== null)
    if (direct) return direct
    for (const { connection, seen, cause } of translate(recorded))
      if (seen[0] && today.verdict(connection).allowed && seen.every(isRefused)) return cause(selecting(seen[0]))
    const routed = isOn(values, 'bpf.masquerade') && !isNative(values) && whenRouted(facts, recorded)
    if (routed) return routed
    // In the trial, a pod's packet to a port of its own node loses its sender's identity: ../../moves/in-place/commit-changes.ts
    const isLost = (flow: Flow) => later.verdict(flow).allowed && !later.verdict({ ...flow, from: stranger }).allowed
    if (!isTrial || !recorded.callsOwnNode || flows.length === 0 || !flows.every(isLost)) return null
    return {
      why: "the client calls a port of its own node, and until the commit Cilium can't tell that a policy allows this client",
      fix: useName,
    }
  }

  // Any pod of a workload may be the one, and only one of them may have a label such as that of a database's primary.
  const unlike = new Map(kube.pods.filter(isAlive).map((pod) => [JSON.stringify([flowNameOf(pod), pod.labels]), pod]))
  const openOf = connectionFinder(kube, Map.groupBy(unlike.values(), flowNameOf))
  const ranges = rangesOf(kube.policies)
  const isDivided = ({ kind, name }: FlowEnd) =>
    kind === 'network' && ranges.some((one) => one !== name && isInCidr(one, name))

  /** kube-router judges only the first packet of a connection, and Cilium every one. */
  function ofOpen(open: RecordedFlow): Cause | null {
    // Of a client outside, only the network is known.
    if (!isEnforced || isDivided(open.client) || (isDivided(open.server) && open.host === undefined)) return null
    const flows = openOf({ ...open, range: open.host })
    const isForbidden = (flow: Flow) => today.verdict(flow).allowed === false && isRefused(flow)
    if (!flows[0] || ![...flows, ...(open.masqueraded ? flows.flatMap(fromNodes) : [])].every(isForbidden)) return null
    const restarted = open.client.kind === 'workload' ? 'client' : 'server'
    return {
      why: `${selecting(flows[0])} forbids a connection that is open now. kube-router lets it continue, Cilium cuts it, and the client can't open it again`,
      fix: `allow the flow in a NetworkPolicy. If it should be forbidden, recreate the ${restarted}'s pods, and plan again`,
    }
  }

  return { ofRecorded, ofOpen }
}
