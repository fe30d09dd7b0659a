/**
 * Pods' recorded calls of NodePorts. The client's node records a flow, and kube-proxy translates only that node's own NodePorts.
 * So a call of another node's NodePort is stored as a direct flow to a node, without a Service. Pure.
 */
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { flowNameOf } from '../pods/workload.ts'
import { refusingPolicies } from './outside-clients.ts'

type Service = Facts['kube']['services'][number]
type RecordedFlow = NonNullable<Facts['flows']>['flows'][number]

/** The ports of the Service that a pod has called at another node. */
const portsCalledElsewhere = ({ client, server, via, protocol, port }: RecordedFlow, { ports }: Service) =>
  client.kind === 'workload' && server.kind === 'node' && via === 'direct' && port !== null
    ? ports.filter((one) => one.nodePort === port && one.protocol.toLowerCase() === protocol)
    : []

/** Whether a pod has called a NodePort of this Service, at its own node or at another. */
export const callsNodePortOf = (flow: RecordedFlow, service: Service): boolean =>
  (flow.client.kind === 'workload' && flow.via === 'node' && flow.service === namespacedName(service)) ||
  portsCalledElsewhere(flow, service).length > 0

/** Whether a pod has called any NodePort, or a host port of its own node. */
export const callsPortOfNode = ({ kube }: Facts, flow: RecordedFlow): boolean =>
  (flow.client.kind === 'workload' && flow.via === 'node') || kube.services.some((one) => callsNodePortOf(flow, one))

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
