/** The pods to which a node passes on the calls of a Service, a NodePort or a host port. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind, type Service, targetPortOf } from '../../access/kube/services.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isOfServiceLb } from '../pods/turns.ts'
import { flowNameOf } from '../pods/workload.ts'
import { isAlive } from './ends.ts'
import type { Flow } from './verdict.ts'

/** A connection without its client. */
export type Call = Omit<Flow, 'from'>
export type PodCall = Call & { to: { kind: 'pod'; pod: KubePod } }

export const callOf = <To extends Flow['to']>(to: To, { port, protocol }: { port: number; protocol: string }) => ({
  to,
  port,
  protocol: protocol as Flow['protocol'],
})

export const callsBehind = (
  { pods }: Pick<Facts['kube'], 'pods'>,
  service: Service,
  ports = service.ports,
): PodCall[] =>
  podsBehind(pods, service).flatMap((pod) =>
    ports.flatMap((one) => {
      const port = targetPortOf(pod, one)
      return port === undefined ? [] : callOf({ kind: 'pod', pod }, { ...one, port })
    }),
  )

/** A NodePort or host port. */
export interface PortOfNodes {
  /** The Service, or the workload with the host port. */
  name: string
  port: number
  protocol: string
  isHostPort: boolean
  /** Only the nodes of the pods behind it answer another node. */
  isLocal: boolean
  behind: PodCall[]
}

/** Those that another node can call. ServiceLB's count as load balancers, which the caller's own node translates. */
export function portsOfNodes(kube: Facts['kube']): PortOfNodes[] {
  const ofServices = kube.services.flatMap((service) =>
    service.ports.flatMap((one) => {
      if (!one.nodePort) return []
      const [name, isLocal] = [namespacedName(service), Boolean(service.localOnly)]
      const behind = callsBehind(kube, service, [one]).filter(({ to }) => !to.pod.hostNetwork)
      return { name, port: one.nodePort, protocol: one.protocol, isHostPort: false, isLocal, behind }
    }),
  )
  const ofPods = new Map<string, PortOfNodes>()
  for (const pod of kube.pods.filter((one) => isAlive(one) && !isOfServiceLb(one)))
    for (const { hostPort: port, hostIp = '', ...own } of pod.containerPorts ?? []) {
      if (!port || /^(127\.|::1$)/.test(hostIp)) continue
      const first = { name: flowNameOf(pod), port, protocol: own.protocol, isHostPort: true, isLocal: true, behind: [] }
      ofPods.getOrInsert(`${first.name} ${port} ${own.protocol}`, first).behind.push(callOf({ kind: 'pod', pod }, own))
    }
  return [...ofServices, ...ofPods.values()].filter(({ behind }) => behind.length > 0)
}
