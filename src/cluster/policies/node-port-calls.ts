/**
 * Pods' recorded calls of NodePorts. The client's node records a flow, and kube-proxy translates only that node's own NodePorts.
 * So a call of another node's NodePort is stored as a direct flow to a node, without a Service. Pure.
 */

import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind, type Service } from '../../access/kube/services.ts'
import { parseYaml } from '../../base/yaml-text.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { balancesNodePortsAtClient } from '../cilium/release-table.ts'
import { backendOf } from '../flannel/network.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { flowNameOf } from '../pods/workload.ts'
import { balancesInPods } from '../values/datapath.ts'
import { returnsDirectly } from '../values/ends.ts'
import type { Values } from '../values/paths.ts'
import { withMatchMode } from '../values/range-matching.ts'
import { ruleName, selects } from './cilium-rules.ts'
import { isAlive } from './ends.ts'
import { ciliumOf, ciliumOn } from './enforcers.ts'
import { familiesOf, senderAddress, translatedPorts } from './node-addresses.ts'
import { refusingPolicies, sameClients, strangerLike } from './outside-clients.ts'
import { whyDifferent } from './reasons.ts'
import { type PodCall, portsOfNodes } from './translation.ts'
import { atNode, type Direction, type Evaluator, evaluatorOf, type Flow, refusersOf } from './verdict.ts'
import { podsByWorkload } from './waiting.ts'

type RecordedFlow = NonNullable<Facts['flows']>['flows'][number]

const isCallOfOtherNode = ({ client, server, via, port }: RecordedFlow): boolean =>
  client.kind === 'workload' && server.kind === 'node' && via === 'direct' && port !== null

/** Whether a pod has called this port at another node. */
const callsElsewhere = (flow: RecordedFlow, port: number | null, protocol: string): boolean =>
  isCallOfOtherNode(flow) && port === flow.port && protocol.toLowerCase() === flow.protocol

/** Whether a pod has called a NodePort of this Service, at its own node or at another. */
export const callsNodePortOf = (flow: RecordedFlow, service: Service): boolean =>
  (flow.client.kind === 'workload' && flow.via === 'node' && flow.service === namespacedName(service)) ||
  service.ports.some(({ nodePort, protocol }) => callsElsewhere(flow, nodePort, protocol))

/** Whether a pod has called any NodePort or host port. */
export const callsPortOfNode = ({ kube }: Facts, flow: RecordedFlow): boolean =>
  (flow.client.kind === 'workload' && flow.via === 'node') ||
  (isCallOfOtherNode(flow) && translatedPorts(kube).some(({ port, protocol }) => callsElsewhere(flow, port, protocol)))

/** A pod of each workload that got answers at this port of another node. */
function callersOf({ kube }: Facts, recorded: Facts['flows'], port: number | null, protocol: string): KubePod[] {
  const calls = recorded?.flows.filter((flow) => flow.answered && callsElsewhere(flow, port, protocol)) ?? []
  if (recorded === undefined || calls.length === 0) return []
  const pods = podsByWorkload(kube, recorded, recorded.controllers)
  return calls.flatMap(({ client }) => pods.get(client.name)?.[0] ?? [])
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
  const names = service.ports.flatMap((one) =>
    callersOf(facts, recorded, one.nodePort, one.protocol).flatMap((pod) =>
      refusing(facts, { ...service, ports: [one] }, pod),
    ),
  )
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

const fromNode = (name: string, address: string, call: PodCall): Flow => ({ ...call, from: atNode(name, address) })

/** Cilium's policies as they are, or as the move leaves them. */
const judgeOf = (facts: Facts, inventory: Inventory): Evaluator =>
  evaluatorOf(
    facts.kube,
    facts.kube.cilium.config === null ? ciliumOn(facts, withMatchMode({ facts, inventory }).cilium) : ciliumOf(facts),
  )

/**
 * For native routing. The server's policy then sees the calling pod instead of its node.
 * @param hasTunnel Cilium runs with a tunnel before that. What it refuses there is not lost again
 */
export function routedCallersAdmitted(
  facts: Facts,
  inventory: Inventory,
  recorded: Facts['flows'],
  hasTunnel = true,
): Finding[] {
  const { config, chart, rules = [] } = facts.kube.cilium
  const running = { ...parseYaml(chart?.values ?? ''), kubeProxyReplacement: true }
  const seesPods =
    config?.['kube-proxy-replacement'] === 'true' &&
    choosesAtClient(running, chart?.version ?? inventory.cilium.version)
  const called = portsOfNodes(facts.kube)
    // Only its own node translates a host port.
    .filter(({ isHostPort }) => !seesPods || isHostPort)
    .flatMap(({ name, port, protocol, behind }) =>
      callersOf(facts, recorded, port, protocol).flatMap((pod) => behind.map((call) => ({ name, pod, call }))),
    )
  if (called.length === 0) return []
  const judge = judgeOf(facts, inventory)
  // The owner's CiliumNetworkPolicies are not judged, and may be what admits the nodes.
  const hasRules = ({ to }: PodCall) => rules.some((rule) => selects(facts.kube, rule, to, 'Ingress'))
  const worksInTunnel = (call: PodCall) =>
    hasRules(call) ||
    facts.kube.nodes.some(
      (node) =>
        node.name !== call.to.pod.node &&
        // A node that passes the call on through the tunnel sends it from its gateway.
        [node.internalIp, senderAddress(facts, node)].some(
          (one) => judge.verdict(fromNode(node.name, one, call)).allowed,
        ),
    )
  const isRefused = (pod: KubePod, call: PodCall) =>
    refusersOf(judge, 'Ingress', { ...call, from: { kind: 'pod', pod } }).length > 0 ||
    rulesOver(facts, judge, call.to.pod, 'Ingress').length > 0
  const cut = called.filter(({ pod, call }) => (!hasTunnel || worksInTunnel(call)) && isRefused(pod, call))
  return [...Map.groupBy(cut, ({ name }) => name)].map(([name, calls]) => {
    const isUnsure = calls.every(({ call }) => hasRules(call))
    return sameClients.harms(
      [`node-port-callers:${name}`],
      `${firstFew([...new Set(calls.map(({ pod }) => flowNameOf(pod)))])} was recorded calling ${name} at a port of another node. With native routing, the policies of ${name} will see the calling pod instead of its node, and ${isUnsure ? 'may ' : ''}refuse it`,
      `allow the caller in a NetworkPolicy, by its labels and at the port of the server's pods${hasTunnel ? '. Or keep the tunnel' : ''}${isUnsure ? `. ${notJudged}` : ''}`,
    )
  })
}

/**
 * For a move. Today a call of another node's port comes from the address of the caller's node, which an ipBlock for the LAN has.
 * Where the node that is called masquerades it, Cilium sees a stranger, and with native routing it sees the calling pod. No node records such calls of its own
 * programs (node-program/internal/flows/recorder.go), so with a tunnel these count whatever the recording has.
 */
export function callersStayAdmitted(facts: Facts, inventory: Inventory): Finding[] {
  if (backendOf(facts) === 'host-gw') return routedCallersAdmitted(facts, inventory, facts.flows, false)
  const today = evaluatorOf(facts.kube)
  const withIpv6 = { ...facts, kube: { ...facts.kube, services: facts.kube.services.filter((one) => one.clusterIp6) } }
  const admitted = [facts, ...familiesOf(withIpv6).slice(1)].flatMap((family) =>
    portsOfNodes(family.kube).flatMap(({ name, behind, isLocal }) =>
      behind.flatMap((call) => {
        const policies = isAlive(call.to.pod) ? today.selecting(call.to.pod, 'Ingress') : []
        return (policies.length === 0 ? [] : family.kube.nodes).flatMap((node) => {
          const flow = fromNode(node.name, node.internalIp, call)
          // Where a policy admits the node at the pod's own address too, the comparison of policies judges it.
          if (today.verdict(fromNode(node.name, senderAddress(family, node), call)).allowed) return []
          const seen = isLocal ? flow : { ...flow, from: strangerLike(node.internalIp) }
          return policies
            .filter((one) => today.admits(one, 'Ingress', flow))
            .map((policy) => ({ name, seen, policy, isLocal }))
        })
      }),
    ),
  )
  if (admitted.length === 0) return []
  const later = judgeOf(facts, inventory)
  const lost = admitted.filter(({ seen }) => later.verdict(seen).allowed === false)
  return [...Map.groupBy(lost, ({ name }) => name)].map(([name, some]) => {
    const isLocal = some.every((one) => one.isLocal)
    return sameClients.harms(
      [`node-port-callers:${name}`],
      `programs on other nodes, and their pods, would lose the NodePort or host port of ${name}. ${firstFew([...new Set(some.map(({ policy }) => namespacedName(policy)))])} admits the address of the caller's node, ${isLocal ? 'and this Cilium does not match nodes by that ipBlock' : 'and Cilium will see only that the call was masqueraded'}`,
      isLocal ? whyDifferent('toNodes').fix : `set externalTrafficPolicy: Local on ${name}`,
    )
  })
}
