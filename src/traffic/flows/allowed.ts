/** Whether kube-router would let through what Cilium's policies have dropped. It stands in for a recording that lacks the flow. Pure. */
import { callsBehind, type PodCall, portsOfNodes } from '../../cluster/policies/translation.ts'
import { evaluatorOf } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { connectionFinder, type Pods } from './by-policies.ts'
import type { SeenFlow } from './facts.ts'

/** kube-proxy translates these calls on the client's node, so kube-router judges them by the pods behind the address. */
function behindFinder(kube: Facts['kube']): (drop: SeenFlow) => PodCall[] {
  let ofNodes: ReturnType<typeof portsOfNodes> | undefined
  return ({ client, server, node, serverNode, host, address = host, ...called }) => {
    if (client.kind !== 'workload' || server.kind === 'workload') return []
    const isCalled = ({ port, protocol }: { port: number; protocol: string }) =>
      port === called.port && protocol.toLowerCase() === called.protocol
    const balancers = kube.services.filter(({ addresses }) => addresses?.includes(address ?? ''))
    ofNodes ??= portsOfNodes(kube)
    return [
      ...balancers.flatMap((service) => callsBehind(kube, service, service.ports.filter(isCalled))),
      ...(serverNode === node ? ofNodes.filter(isCalled).flatMap(({ behind }) => behind) : []),
    ]
  }
}

/** false also where that is not known, as for a pod that is gone. */
export function allowanceFinder(kube: Facts['kube'], pods: Pods): (drop: SeenFlow) => boolean {
  const [judge, connectionsOf, behindOf] = [evaluatorOf(kube), connectionFinder(kube, pods), behindFinder(kube)]
  return (drop) => {
    const [asCalled, behind] = [connectionsOf(drop), behindOf(drop)]
    const connections =
      behind.length === 0 ? asCalled : asCalled.flatMap(({ from }) => behind.map((call) => ({ ...call, from })))
    // Of ICMP, the nodes note only pings, which kube-router answers under any policy.
    return (
      connections.length > 0 && (drop.protocol === 'icmp' || connections.every((one) => judge.verdict(one).allowed))
    )
  }
}
