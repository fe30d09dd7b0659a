/**
 * Pods' recorded calls of NodePorts. The client's node records a flow, and kube-proxy translates only that node's own NodePorts.
 * So a call of another node's NodePort is stored as a direct flow to a node, without a Service. Pure.
 */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { parseYaml } from '../../base/yaml-text.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { balancesNodePortsAtClient } from '../cilium/release-table.ts'
import { backendOf } from '../flannel/network.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isOfServiceLb } from '../pods/turns.ts'
import { flowNameOf } from '../pods/workload.ts'
import { balancesInPods } from '../values/datapath.ts'
import { returnsDirectly } from '../values/ends.ts'
import type { Values } from '../values/paths.ts'
import { whyDifferent } from './checks.ts'
import { ruleName, selects } from './cilium-rules.ts'
import { afterMove } from './corrections.ts'
import { isAlive } from './ends.ts'
import { ciliumOf, ciliumOn } from './enforcers.ts'
import { senderAddress, translatedPorts } from './node-addresses.ts'
import { refusingPolicies, sameClients } from './outside-clients.ts'
import { familiesOf } from './ranges.ts'
import { type Direction, type Evaluator, evaluatorOf, type Flow } from './verdict.ts'

type Service = Facts['kube']['services'][number]
type RecordedFlow = NonNullable<Facts['flows']>['flows'][number]

const isCallOfOtherNode = ({ client, server, via, port }: RecordedFlow): boolean =>
  client.kind === 'workload' && server.kind === 'node' && via === 'direct' && port !== null

/** The ports of the Service that a pod has called at another node. */
const portsCalledElsewhere = (flow: RecordedFlow, { ports }: Service) =>
  isCallOfOtherNode(flow)
    ? ports.filter((one) => one.nodePort === flow.port && one.protocol.toLowerCase() === flow.protocol)
    : []

/** Whether a pod has called a NodePort of this Service, at its own node or at another. */
export const callsNodePortOf = (flow: RecordedFlow, service: Service): boolean =>
  (flow.client.kind === 'workload' && flow.via === 'node' && flow.service === namespacedName(service)) ||
  portsCalledElsewhere(flow, service).length > 0

/** Whether a pod has called any NodePort or host port. */
export const callsPortOfNode = ({ kube }: Facts, flow: RecordedFlow): boolean =>
  (flow.client.kind === 'workload' && flow.via === 'node') ||
  (isCallOfOtherNode(flow) &&
    translatedPorts(kube).some((one) => one.port === flow.port && one.protocol.toLowerCase() === flow.protocol))

/** A workload without pods gets one as it would make it. */
function callerOf({ kube }: Facts, recorded: Facts['flows'], { client }: RecordedFlow): KubePod | undefined {
  const pods = kube.pods.filter((pod) => !pod.hostNetwork)
  const running = pods.find((pod) => flowNameOf(pod) === client.name)
  const isIdle = !kube.pods.some((pod) => flowNameOf(pod) === client.name)
  const sample = pods.find(isAlive)
  const labels = recorded?.cronJobs[client.name] ?? (isIdle ? recorded?.controllers?.[client.name]?.labels : undefined)
  const [namespace = '', name = ''] = client.name.split('/')
  return running ?? (sample && labels && { ...sample, namespace, name, labels })
}

/**
 * The policies that refuse the pods which got answers at another node's NodePort. Today they see a node instead.
 * @param refusing finds the ingress policies, unless another is given
 */
export function policiesRefusingCallers(
  facts: Facts,
  recorded: Facts['flows'],
  service: Service,
  refusing = refusingPolicies,
): string[] {
  const names = (recorded?.flows ?? []).flatMap((flow) => {
    const ports = flow.answered ? portsCalledElsewhere(flow, service) : []
    if (ports.length === 0) return []
    const caller = callerOf(facts, recorded, flow)
    return caller === undefined ? [] : refusing(facts, { ...service, ports }, caller)
  })
  return [...new Set(names)]
}

/** With DSR, at a pod's socket, and always in newer releases, a Cilium that serves Services chooses the pod on the client's node. */
export const choosesAtClient = (values: Values, version: string): boolean =>
  returnsDirectly(values) || balancesInPods(values) || balancesNodePortsAtClient(version)

/** The owner's policies of Cilium's own kinds, which are not judged. Beside a NetworkPolicy, only a denial can refuse more. */
function rulesOver({ kube }: Facts, judge: Evaluator, pod: KubePod, direction: Direction): string[] {
  const isIsolated = judge.selecting(pod, direction).length > 0
  return (kube.cilium.rules ?? [])
    .filter((rule) => selects(kube, rule, { kind: 'pod', pod }, direction))
    .filter(({ denies }) => !isIsolated || denies.includes(direction))
    .map(ruleName)
}

/** Those that may refuse this pod's call of the Service's pods. */
export function unjudgedRules(facts: Facts, service: Service, caller: KubePod): string[] {
  const judge = evaluatorOf(facts.kube)
  return podsBehind(facts.kube.pods, service).flatMap((pod) => [
    ...rulesOver(facts, judge, pod, 'Ingress'),
    ...rulesOver(facts, judge, caller, 'Egress'),
  ])
}

export const notJudged =
  "migrate does not judge policies of Cilium's own kinds. If they allow the call, accept the name"

interface Server {
  isHostPort?: true
  /** The Service, or the workload with the host port. */
  name: string
  /** The NodePort or host port. */
  nodePort: number
  pod: KubePod
  behind: Omit<Flow, 'from'>
}

/** The pods that answer other nodes at the ports of nodes. */
function serversOf({ services, pods }: Facts['kube']): Server[] {
  const server = (name: string, nodePort: number, pod: KubePod, port: number, protocol: string): Server => ({
    name,
    nodePort,
    pod,
    behind: { to: { kind: 'pod', pod }, port, protocol: protocol as Flow['protocol'] },
  })
  const ofServices = services.flatMap((service) =>
    service.ports.flatMap(({ nodePort, protocol, port: own, targetPort = own }) =>
      nodePort
        ? podsBehind(pods, service).flatMap((pod) => {
            const port = pod.containerPorts?.find(({ name }) => name === targetPort)?.port ?? targetPort
            return typeof port === 'number' ? server(namespacedName(service), nodePort, pod, port, protocol) : []
          })
        : [],
    ),
  )
  const ofPods = pods.flatMap((pod) =>
    (pod.containerPorts ?? []).flatMap(({ hostPort, hostIp = '', port, protocol }) =>
      hostPort && !/^(127\.|::1$)/.test(hostIp)
        ? { ...server(flowNameOf(pod), hostPort, pod, port, protocol), isHostPort: true as const }
        : [],
    ),
  )
  return [...ofServices, ...ofPods].filter(({ pod }) => !pod.hostNetwork)
}

const from = (name: string, address: string, { behind }: Server): Flow => ({
  ...behind,
  from: { kind: 'node', name, addresses: [address] },
})

/** Each call of another node's port that got an answer, with each of these servers that is behind that port. */
const callsOf = (recorded: Facts['flows'], servers: readonly Server[]) =>
  (recorded?.flows ?? [])
    .filter((flow) => flow.answered && isCallOfOtherNode(flow))
    .flatMap((call) =>
      servers
        .filter(({ nodePort, behind }) => nodePort === call.port && behind.protocol.toLowerCase() === call.protocol)
        .map((server) => ({ call, server })),
    )

function refusesPod(judge: Evaluator, { pod, behind }: Server, caller: KubePod): boolean {
  const [policies, flow] = [judge.selecting(pod, 'Ingress'), { ...behind, from: { kind: 'pod', pod: caller } } as const]
  return policies.length > 0 && policies.every((one) => judge.admits(one, 'Ingress', flow) === false)
}

/** For a change from a tunnel to native routing. The server's policy then sees the calling pod instead of its node. */
export function routedCallersAdmitted(facts: Facts, { cilium }: Inventory, recorded: Facts['flows']): Finding[] {
  const { config, chart, rules = [] } = facts.kube.cilium
  const running = { ...parseYaml(chart?.values ?? ''), kubeProxyReplacement: true }
  const seesPods =
    config?.['kube-proxy-replacement'] === 'true' && choosesAtClient(running, chart?.version ?? cilium.version)
  // Only its own node translates a host port.
  const called = callsOf(recorded, serversOf(facts.kube)).filter(({ server }) => !seesPods || server.isHostPort)
  if (called.length === 0) return []
  const then = config === null ? afterMove(facts, cilium).facts : facts
  const judge = evaluatorOf(then.kube, config === null ? ciliumOn(then, cilium) : ciliumOf(facts))
  // The owner's CiliumNetworkPolicies are not judged, and may be what admits the nodes.
  const hasRules = ({ behind }: Server) => rules.some((rule) => selects(facts.kube, rule, behind.to, 'Ingress'))
  const worksInTunnel = (server: Server) =>
    hasRules(server) ||
    facts.kube.nodes.some(
      ({ name, internalIp }) => name !== server.pod.node && judge.verdict(from(name, internalIp, server)).allowed,
    )
  const cut = called.filter(({ call, server }) => {
    const caller = callerOf(facts, recorded, call)
    if (caller === undefined || !worksInTunnel(server)) return false
    return refusesPod(judge, server, caller) || rulesOver(facts, judge, server.pod, 'Ingress').length > 0
  })
  return [...Map.groupBy(cut, ({ server }) => server.name)].map(([name, calls]) => {
    const isUnsure = calls.every(({ server }) => hasRules(server))
    return sameClients.harms(
      [`node-port-callers:${name}`],
      `${firstFew([...new Set(calls.map(({ call }) => call.client.name))])} was recorded calling ${name} at a port of another node. With native routing, the policies of ${name} will see the calling pod instead of its node, and ${isUnsure ? 'may ' : ''}refuse it`,
      `allow the caller in a NetworkPolicy, by its labels and at the port of the server's pods. Or keep the tunnel${isUnsure ? `. ${notJudged}` : ''}`,
    )
  })
}

/**
 * For a move. Today a call of another node's port comes from the address of the caller's node, which an ipBlock for the LAN has.
 * Cilium sees a node, which no ipBlock matches, or with native routing the calling pod. No node records such calls of its own
 * programs (node-program/internal/flows/recorder.go), so these count whatever the recording has.
 */
export function callersStayAdmitted(facts: Facts, { cilium }: Inventory): Finding[] {
  const today = evaluatorOf(facts.kube)
  const guardedIn = ({ kube }: Facts) => serversOf(kube).filter(({ pod }) => today.selecting(pod, 'Ingress').length > 0)
  const called = callsOf(facts.flows, guardedIn(facts))
  const withIpv6 = { ...facts, kube: { ...facts.kube, services: facts.kube.services.filter((one) => one.clusterIp6) } }
  const ofNodes = [facts, ...familiesOf(withIpv6).slice(1)].flatMap((family) =>
    guardedIn(family)
      // The caller's own node translates a load balancer's port.
      .filter(({ pod }) => isAlive(pod) && !isOfServiceLb(pod))
      .flatMap((server) =>
        family.kube.nodes.flatMap((node) => {
          const flow = from(node.name, node.internalIp, server)
          // Where a policy admits the node at the pod's own address too, the comparison of policies judges it.
          const isOnlyHere =
            today.verdict(flow).allowed && !today.verdict(from(node.name, senderAddress(family, node), server)).allowed
          return isOnlyHere ? { ...server, flow } : []
        }),
      ),
  )
  if (called.length + ofNodes.length === 0) return []
  const [then, isNative] = [afterMove(facts, cilium).facts, backendOf(facts) === 'host-gw']
  const later = evaluatorOf(then.kube, ciliumOn(then, cilium))
  const isRefused = (server: Server, caller: KubePod) =>
    isNative
      ? refusesPod(later, server, caller)
      : facts.kube.nodes
          .map(({ name, internalIp }) => from(name, internalIp, server))
          .some((flow) => today.verdict(flow).allowed && later.verdict(flow).allowed === false)
  const cut = called.flatMap(({ call, server }) => {
    const caller = callerOf(facts, facts.flows, call)
    return caller && isRefused(server, caller) ? { name: server.name, caller: call.client.name } : []
  })
  const lost = ofNodes.filter(({ flow }) => later.verdict(flow).allowed === false)
  const forNodes = Map.groupBy(lost, ({ name }) => name)
  return [...new Set([...cut.map(({ name }) => name), ...forNodes.keys()])].map((name) => {
    const callers = [...new Set(cut.flatMap((one) => (one.name === name ? one.caller : [])))]
    const admitting = (forNodes.get(name) ?? []).flatMap(({ pod, flow }) =>
      today.selecting(pod, 'Ingress').filter((one) => today.admits(one, 'Ingress', flow)),
    )
    const policies = [...new Set(admitting.map(namespacedName))]
    const who = [
      ...(callers.length > 0 ? [`${firstFew(callers)} was recorded calling ${name} at a port of another node`] : []),
      ...(forNodes.has(name)
        ? [
            `programs on other nodes would lose the NodePort or host port of ${name}, and no recording shows their calls`,
          ]
        : []),
    ]
    const localFirst = facts.kube.services.some((one) => namespacedName(one) === name && !one.localOnly)
      ? `first set externalTrafficPolicy: Local on ${name}, or the next edit admits every client that another node masquerades. Then `
      : ''
    return sameClients.harms(
      [`node-port-callers:${name}`],
      `${who.join('. Also, ')}. ${firstFew(policies) || 'Its policy'} admits the address of the caller's node, which no ipBlock matches under Cilium`,
      forNodes.has(name)
        ? `${localFirst}${whyDifferent('fromNodes').fix}`
        : "let the caller use a Service's name, and allow it by its labels. Then accept the name, because the recording keeps the call",
    )
  })
}
