/**
 * Pods' recorded calls of NodePorts. The client's node records a flow, and kube-proxy translates only that node's own NodePorts.
 * So a call of another node's NodePort is stored as a direct flow to a node, without a Service. Pure.
 */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { backendOf } from '../flannel/network.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { flowNameOf } from '../pods/workload.ts'
import { afterMove } from './corrections.ts'
import { ciliumOn } from './enforcers.ts'
import { translatedPorts } from './node-addresses.ts'
import { refusingPolicies } from './outside-clients.ts'
import { evaluatorOf, type Flow } from './verdict.ts'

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

/** The ingress policies that refuse the pods which got answers at another node's NodePort. Today they see a node instead. */
export function policiesRefusingCallers(facts: Facts, recorded: Facts['flows'], service: Service): string[] {
  const names = (recorded?.flows ?? []).flatMap((flow) => {
    const ports = flow.answered ? portsCalledElsewhere(flow, service) : []
    if (ports.length === 0) return []
    const caller = facts.kube.pods.find((pod) => !pod.hostNetwork && flowNameOf(pod) === flow.client.name)
    return caller === undefined ? [] : refusingPolicies(facts, { ...service, ports }, caller)
  })
  return [...new Set(names)]
}

interface Server {
  /** The Service, or the workload with the host port. */
  name: string
  pod: KubePod
  port: number
}

/** The pods that answer a call of another node. */
function serversOf({ kube }: Facts, flow: RecordedFlow): Server[] {
  const ofServices = kube.services.flatMap((service) =>
    portsCalledElsewhere(flow, service).flatMap(({ port: own, targetPort = own }) =>
      podsBehind(kube.pods, service).flatMap((pod) => {
        const port = pod.containerPorts?.find(({ name }) => name === targetPort)?.port ?? targetPort
        return typeof port === 'number' ? { name: namespacedName(service), pod, port } : []
      }),
    ),
  )
  const ofPods = kube.pods.flatMap((pod) =>
    (pod.containerPorts ?? [])
      .filter(({ hostPort, protocol }) => hostPort === flow.port && protocol.toLowerCase() === flow.protocol)
      .map(({ port }) => ({ name: flowNameOf(pod), pod, port })),
  )
  return [...ofServices, ...ofPods].filter(({ pod }) => !pod.hostNetwork)
}

/**
 * For a move. Today such a call comes from the address of the caller's node, which an ipBlock for the LAN has. Cilium sees a node,
 * which no ipBlock matches, or with native routing the calling pod.
 */
export function callersStayAdmitted(facts: Facts, { cilium }: Inventory): Finding[] {
  const calls = (facts.flows?.flows ?? []).filter((flow) => flow.answered && isCallOfOtherNode(flow))
  if (calls.length === 0) return []
  const [then, isNative] = [afterMove(facts, cilium).facts, backendOf(facts) === 'host-gw']
  const [today, later] = [evaluatorOf(facts.kube), evaluatorOf(then.kube, ciliumOn(then, cilium))]
  const cut = calls.flatMap((call) => {
    const caller = facts.kube.pods.find((pod) => !pod.hostNetwork && flowNameOf(pod) === call.client.name)
    return serversOf(facts, call).flatMap(({ name, pod, port }) => {
      const flow = {
        to: { kind: 'pod', pod },
        port,
        protocol: call.protocol.toUpperCase() as Flow['protocol'],
      } as const
      const policies = later.selecting(pod, 'Ingress')
      if (caller === undefined || policies.length === 0) return []
      const isRefused = isNative
        ? policies.every(
            (one) => later.admits(one, 'Ingress', { ...flow, from: { kind: 'pod', pod: caller } }) === false,
          )
        : facts.kube.nodes.some(({ name: node, internalIp }) => {
            const fromNode: Flow = { ...flow, from: { kind: 'node', name: node, addresses: [internalIp] } }
            return today.verdict(fromNode).allowed && later.verdict(fromNode).allowed === false
          })
      return isRefused ? { name, caller: call.client.name } : []
    })
  })
  return [...Map.groupBy(cut, ({ name }) => name)].map(([name, some]) =>
    about('policies-node-ports', 'policies see the same clients behind NodePorts').harms(
      [`node-port-callers:${name}`],
      `${firstFew([...new Set(some.map(({ caller }) => caller))])} was recorded calling ${name} at a port of another node. Its policy admits the address of the caller's node, which Cilium will not see`,
      "let the caller use a Service's name, and allow it by its labels. Then accept the name, because the recording keeps the call",
    ),
  )
}
