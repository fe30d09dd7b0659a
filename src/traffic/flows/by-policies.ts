/** Whether Cilium's reading of the policies would drop a recorded flow. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { addressesOf, linksOfHost } from '../../cluster/policies/bound-listeners.ts'
import { kubeRouterEnforces, letRunCorrect, whyDifferent } from '../../cluster/policies/checks.ts'
import { decidersOf, reasonFinder } from '../../cluster/policies/compare.ts'
import { blocksOf, isAlive } from '../../cluster/policies/ends.ts'
import type { Enforcer } from '../../cluster/policies/enforcers.ts'
import { apiServers, externalIpsOf, senderAddress } from '../../cluster/policies/node-addresses.ts'
import { stranger } from '../../cluster/policies/outside-clients.ts'
import { type End, type Evaluator, evaluatorOf, type Flow, type Policy } from '../../cluster/policies/verdict.ts'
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

/** Some pods of a workload. */
type PodsOf = (workload: string) => readonly KubePod[]

/** Of the hosts outside, `range` says which: those that lie in it, and in no narrower range of a policy. */
type Asked = RecordedFlow & { range?: string | undefined }

/** The connections that stand for a flow before the policies. */
export function connectionFinder({ policies }: Facts['kube'], podsOf: PodsOf) {
  const ranges = policies.flatMap(blocksOf).map(({ cidr }) => cidr)
  function endsOf(end: FlowEnd, { ipv6, range: known }: Asked): End[] {
    if (end.kind === 'workload')
      return podsOf(end.name).map((pod) => ({ kind: 'pod', pod: ipv6 ? { ...pod, ip: pod.ip6 ?? null } : pod }))
    if (end.kind === 'node') return [{ kind: 'node', name: '', addresses: [end.address] }]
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
export function refusalFinder(kube: Facts['kube'], podsOf: PodsOf): (flow: Asked) => boolean {
  const [judge, connectionsOf] = [evaluatorOf(kube), connectionFinder(kube, podsOf)]
  return (flow) => connectionsOf(flow).some((one) => judge.verdict(one).allowed === false)
}

/** Each node, as it masquerades a client. */
const sendersOf = (facts: Facts): End[] =>
  facts.kube.nodes.map((node) => ({ kind: 'node', name: '', addresses: [senderAddress(facts, node)] }))

const selectingOf = (judge: Evaluator, { from, to }: Flow): Policy[] => [
  ...(from.kind === 'pod' ? judge.selecting(from.pod, 'Egress') : []),
  ...(to.kind === 'pod' ? judge.selecting(to.pod, 'Ingress') : []),
]

export function policyLossFinder(facts: Facts, cilium: Enforcer, podsOf: PodsOf, isCorrected: boolean) {
  const judges = { today: evaluatorOf(facts.kube), later: evaluatorOf(facts.kube, cilium) }
  const reasonOf = reasonFinder(facts, cilium)
  const isEnforced = Object.values(facts.nodes).some(kubeRouterEnforces)
  const connectionsOf = connectionFinder(facts.kube, podsOf)

  const keepingClients = new Set(facts.kube.services.filter(({ localOnly }) => localOnly).map(namespacedName))
  const senders = sendersOf(facts)

  function causeOf(flow: Flow, { masqueraded, client, service, via, callsOwnNode }: RecordedFlow): Cause | null {
    // The Service decides as it is now. A recording, and conntrack, keep connections from before an edit.
    const isHidden = masqueraded && client.kind === 'network' && !keepingClients.has(service ?? '')
    const local = `set externalTrafficPolicy: Local on ${service ?? "the server's Service"}`
    const seen = isHidden ? { ...flow, from: stranger } : flow
    if (judges.later.verdict(seen).allowed !== false) return null
    const selecting = selectingOf(judges.later, flow)
    const allowIt = 'allow the flow in a NetworkPolicy'
    if (!isEnforced)
      return { why: `no policy is enforced today, and Cilium will enforce ${named(selecting)}`, fix: allowIt }
    if (flow.protocol === 'other')
      return {
        why: `under ${named(selecting)}, Cilium allows only TCP, UDP and SCTP to the listed ports, and no ping`,
        fix: 'allow the flow in a policy rule without ports',
      }
    if (judges.today.verdict(flow).allowed === false) {
      const isHiddenPod = masqueraded && client.kind === 'workload' && (via === 'external-address' || callsOwnNode)
      // Otherwise the policies have changed since: see `openLossFinder`.
      if (!(isHidden || isHiddenPod) || !senders.some((from) => judges.today.verdict({ ...flow, from }).allowed))
        return null
      if (isHiddenPod)
        return {
          why: `${named(selecting)} admits only the node that masquerades the client, and Cilium will see the pod`,
          fix: allowIt,
        }
      return {
        why: `${named(selecting)} admits only the node that masquerades the client, and Cilium will see a client from outside`,
        fix: `add an ipBlock for ${client.name} to the policy, and ${local}`,
      }
    }
    if (isHidden)
      return {
        why: `the node masquerades the client, so that no ipBlock of ${named(selecting)} matches it under Cilium`,
        fix: local,
      }
    const { why, fix } = whyDifferent(reasonOf(flow, false))
    return {
      why: `${named(decidersOf(judges, flow))} allows the flow today, but ${why}`,
      fix: isCorrected ? fix : letRunCorrect,
    }
  }

  return (recorded: RecordedFlow): Cause | null => {
    const causes = connectionsOf(recorded).map((flow) => causeOf(flow, recorded))
    return causes.find((cause) => cause !== null) ?? null
  }
}

/** kube-router judges only the first packet of a connection, and Cilium every one. For flows that are open now. */
export function openLossFinder(facts: Facts, cilium: Enforcer) {
  const { kube } = facts
  const isEnforced = Object.values(facts.nodes).some(kubeRouterEnforces)
  const [today, later] = [evaluatorOf(kube), evaluatorOf(kube, cilium)]
  // Any pod of a workload may be the one, and only one of them may have a label such as that of a database's primary.
  const pods = Map.groupBy(kube.pods.filter(isAlive), flowNameOf)
  const unlike = (workload: string) => [
    ...new Map(pods.get(workload)?.map((pod) => [JSON.stringify(pod.labels), pod])).values(),
  ]
  const connectionsOf = connectionFinder(kube, unlike)
  const ranges = kube.policies.flatMap(blocksOf).flatMap(({ cidr, except }) => [cidr, ...except])
  const isDivided = ({ kind, name }: FlowEnd) =>
    kind === 'network' && ranges.some((one) => one !== name && isInCidr(one, name))
  const senders = sendersOf(facts)
  const isForbidden = (flow: Flow) => [today, later].every((judge) => judge.verdict(flow).allowed === false)

  return (open: RecordedFlow): Cause | null => {
    // Of a client outside, only the network is known.
    if (!isEnforced || isDivided(open.client) || (isDivided(open.server) && open.host === undefined)) return null
    const flows = connectionsOf({ ...open, range: open.host })
    const [first] = flows
    const asSeen = open.masqueraded ? flows.flatMap((flow) => senders.map((from) => ({ ...flow, from }))) : []
    if (first === undefined || ![...flows, ...asSeen].every(isForbidden)) return null
    const restarted = open.client.kind === 'workload' ? 'client' : 'server'
    return {
      why: `${named(selectingOf(later, first))} forbids a connection that is open now. kube-router lets it continue, Cilium cuts it, and the client can't open it again`,
      fix: `allow the flow in a NetworkPolicy. If it should be forbidden, recreate the ${restarted}'s pods, and plan again`,
    }
  }
}

/** The recorder takes a further address of a node for another machine. For the pods of that node, Cilium takes it for the node. */
export function furtherAddressLossFinder(facts: Facts, cilium: Enforcer, podsOf: PodsOf, isCorrected: boolean) {
  const { kube, nodes } = facts
  const [today, later, connectionsOf] = [evaluatorOf(kube), evaluatorOf(kube, cilium), connectionFinder(kube, podsOf)]
  const [servers, running] = [apiServers(facts), Map.groupBy(kube.pods, flowNameOf)]
  const further = kube.nodes.flatMap(({ name, internalIp }) => {
    const node = nodes[name]
    if (node === undefined) return []
    const usual = [internalIp, ...servers.flatMap((one) => (one.name === name ? one.address : []))]
    return linksOfHost(node, cilium)
      .flatMap(addressesOf)
      .map((address) => ({ name, address, addresses: [address, ...usual] }))
  })
  /** A CronJob's next pod may start anywhere. */
  const runsOn = (workload: string, node: string) => running.get(workload)?.some((pod) => pod.node === node) ?? true

  return (recorded: RecordedFlow): Cause | null => {
    const own = further.find(({ name, address }) => address === recorded.host && runsOn(recorded.client.name, name))
    if (own === undefined) return null
    const { name, address, addresses } = own
    const from = connectionsOf({ ...recorded, range: address }).find(
      (flow) =>
        today.verdict(flow).allowed &&
        later.verdict({ ...flow, to: { kind: 'node', name, addresses } }).allowed === false,
    )?.from
    if (from?.kind !== 'pod') return null
    return {
      why: `Cilium takes ${address} for the node ${name}, and ${named(later.selecting(from.pod, 'Egress'))} allows only that address`,
      fix: isCorrected ? "let the rule's ipBlocks also cover every InternalIP of every node" : letRunCorrect,
    }
  }
}

/** Beside kube-proxy, Cilium judges a pod that calls a NodePort or host port by the node, and not by the pod behind that port. */
export function nodePortLossFinder({ kube }: Facts, cilium: Enforcer, podsOf: PodsOf) {
  const [today, later, connectionsOf] = [evaluatorOf(kube), evaluatorOf(kube, cilium), connectionFinder(kube, podsOf)]
  const nodes = kube.nodes.map(({ name, internalIp }): End => ({ kind: 'node', name, addresses: [internalIp] }))

  function portsCalled({ service }: RecordedFlow, { to, port }: Flow): number[] {
    const ofService = kube.services.find((one) => namespacedName(one) === service)?.ports
    if (ofService) return ofService.flatMap(({ nodePort }) => nodePort ?? [])
    const declared = to.kind === 'pod' ? (to.pod.containerPorts ?? []) : []
    return declared.flatMap((one) => (one.port === port && one.hostPort) || [])
  }

  return (recorded: RecordedFlow): Cause | null => {
    if (recorded.via !== 'node' || recorded.client.kind !== 'workload') return null
    const from = connectionsOf(recorded).find((flow) => {
      const ports = portsCalled(recorded, flow).filter((port) => port === (recorded.front?.port ?? port))
      const calls = ports.flatMap((port) => nodes.map((to) => ({ ...flow, to, port })))
      return today.verdict(flow).allowed && calls.length > 0 && calls.every((one) => !later.verdict(one).allowed)
    })?.from
    if (from?.kind !== 'pod') return null
    return {
      why: `the client calls a port of a node, and ${named(later.selecting(from.pod, 'Egress'))} allows only the pod behind that port`,
      fix: `let the client use a Service's name. ${recordAgain}`,
    }
  }
}

/** Where Cilium leaves a load balancer's address to kube-proxy, it judges a pod that calls it by that address too. */
export function balancerLossFinder({ kube, nodes }: Facts, cilium: Enforcer, podsOf: PodsOf) {
  const [today, later, connectionsOf] = [evaluatorOf(kube), evaluatorOf(kube, cilium), connectionFinder(kube, podsOf)]
  const ofNodes = new Set([
    ...kube.nodes.flatMap(({ internalIp, internalIp6 }) => [internalIp, internalIp6]),
    ...Object.values(nodes).flatMap(externalIpsOf),
  ])
  const endAt = (address: string): End =>
    ofNodes.has(address) ? { kind: 'node', name: '', addresses: [address] } : { kind: 'address', address }

  return (recorded: RecordedFlow): Cause | null => {
    if (recorded.via !== 'external-address' || recorded.client.kind !== 'workload') return null
    const service = kube.services.find((one) => namespacedName(one) === recorded.service)
    if (service === undefined) return null
    const { front, ipv6 = false } = recorded
    // Cilium translates `externalIPs` itself.
    const called = (service.addresses ?? [])
      .filter(
        (one) => (front ? one === front.address : one.includes(':') === ipv6) && !service.externalIps?.includes(one),
      )
      .map(endAt)
    const from = connectionsOf(recorded).find((flow) => {
      const declared = flow.to.kind === 'pod' ? (flow.to.pod.containerPorts ?? []) : []
      const leading = service.ports.filter(
        ({ targetPort }) => (declared.find(({ name }) => name === targetPort)?.port ?? targetPort) === flow.port,
      )
      const ports = front ? [front] : leading.length > 0 ? leading : service.ports
      const calls = ports.flatMap(({ port }) => called.map((to) => ({ ...flow, to, port })))
      return today.verdict(flow).allowed && calls.length > 0 && calls.every((one) => !later.verdict(one).allowed)
    })?.from
    if (from?.kind !== 'pod') return null
    return {
      why: `the client calls a load balancer's address, and ${named(later.selecting(from.pod, 'Egress'))} allows only the pod behind that address`,
      fix: `let the client use a Service's name. ${recordAgain}`,
    }
  }
}

/** Without kube-proxy, Cilium may send a call of ServiceLB's address through ServiceLB's pod (cilium#44730). Both legs are judged. */
export function serviceLbLossFinder({ kube }: Facts, cilium: Enforcer, podsOf: PodsOf) {
  const [today, later, connectionsOf] = [evaluatorOf(kube), evaluatorOf(kube, cilium), connectionFinder(kube, podsOf)]
  const proxies = new Map(
    kube.pods
      .filter((pod) => isAlive(pod) && isOfServiceLb(pod))
      .map((pod) => [
        ['svcnamespace', 'svcname'].map((key) => pod.labels[`svccontroller.k3s.cattle.io/${key}`]).join('/'),
        pod,
      ]),
  )

  return (recorded: RecordedFlow): Cause | null => {
    const { via, client, front } = recorded
    const pod = proxies.get(recorded.service ?? '')
    if (pod === undefined || via !== 'external-address' || client.kind !== 'workload') return null
    const service = kube.services.find((one) => namespacedName(one) === recorded.service)
    if (service === undefined || service.externalIps?.includes(front?.address ?? '')) return null
    const proxy: End = { kind: 'pod', pod }
    const refused = connectionsOf(recorded)
      .filter((flow) => today.verdict(flow).allowed)
      .flatMap((flow) => [
        (front ? [front] : service.ports).map(({ port }) => ({ ...flow, to: proxy, port })),
        [{ ...flow, from: proxy }],
      ])
      .find((leg) => leg.every((one) => later.verdict(one).allowed === false))?.[0]
    if (refused === undefined) return null
    return {
      why: `without kube-proxy, Cilium may send the call through ServiceLB's pod (cilium#44730), which ${named(selectingOf(later, refused))} does not allow`,
      fix: `keep kube-proxy, or let the client use a Service's name. ${recordAgain}`,
    }
  }
}

/**
 * With eBPF masquerading, a client that is routed through another node keeps its address, and so the identity of an ipBlock. That
 * does not fit into the tunnel's header. flannel masquerades exactly those clients.
 */
export function routedLossFinder({ kube }: Facts) {
  return ({ client, server, via, masqueraded }: RecordedFlow): Cause | null => {
    if (client.kind !== 'network' || server.kind !== 'workload' || via !== 'direct' || !masqueraded) return null
    const covers = (cidr: string) =>
      !cidr.endsWith('/0') && (isInCidr(cidr, client.name) || isInCidr(client.name, cidr))
    const covering = kube.policies.filter((policy) => blocksOf(policy).some(({ cidr }) => covers(cidr)))
    // On a single node, something else has masqueraded the client.
    if (covering.length === 0 || kube.nodes.length === 1) return null
    return {
      why: `the client is routed through another node than the pod's, and an ipBlock of ${named(covering)} covers it. With eBPF masquerading, the tunnel may lose such connections`,
      fix: `leave bpf.masquerade off. Or route each node's pod range to that node, and start a new recording: docs/flows.md#on-the-nodes`,
    }
  }
}

/** In the trial, a pod's packet to a port of its own node loses its sender's identity: ../../moves/in-place/commit-changes.ts */
export function trialLossFinder({ kube }: Facts, cilium: Enforcer, podsOf: PodsOf) {
  const [later, connectionsOf] = [evaluatorOf(kube, cilium), connectionFinder(kube, podsOf)]
  return (recorded: RecordedFlow): Cause | null => {
    if (!recorded.callsOwnNode) return null
    const flows = connectionsOf(recorded)
    const isLost = (flow: Flow) => later.verdict(flow).allowed && !later.verdict({ ...flow, from: stranger }).allowed
    if (flows.length === 0 || !flows.every(isLost)) return null
    return {
      why: "the client calls a port of its own node, and until the commit Cilium can't tell that a policy allows this client",
      fix: `let the client use a Service's name. ${recordAgain}`,
    }
  }
}
