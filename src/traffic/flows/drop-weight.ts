/** Whether a drop is that of a flow which worked, or only has its name. Anybody can make a packet that is dropped. Pure. */
import { nodeEnds } from '../../cluster/policies/ends.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { kubeOverIpv6 } from '../../model/facts/ipv6.ts'
import { type Pods, refusalFinder } from './by-policies.ts'
import type { RecordedFlow, SeenFlow } from './facts.ts'
import { routersOf, suspectFinder } from './foresee.ts'
import { rangesOf } from './watch-list.ts'

/** `doubtful` only warns. `refused`: it was on flannel too. */
export type Weight = 'counts' | 'doubtful' | 'refused'

/** The sender chooses these reasons of Cilium's pkg/monitor/api/drop.go. */
const malformed = /^(TTL exceeded|Invalid packet|Invalid IPv6 extension|CT Truncated|First logical datagram)/

/** @param kube with `pods` and `wasEnforced`, as it was on flannel */
export function dropWeigher(
  kube: Facts['kube'],
  pods: Pods,
  wasEnforced: boolean,
): (drop: SeenFlow, ways: readonly RecordedFlow[]) => Weight {
  const isForbidden = refusalFinder(kube, pods)
  const [suspectsOf, ranges] = [suspectFinder(kube, pods), [...new Set(rangesOf(kube))]]

  function isOfItsRouter(drop: SeenFlow, ways: readonly RecordedFlow[]): boolean {
    const senders = routersOf(drop)
    // A watcher of 0.11.3 names a sender only by the node's route.
    if (senders.length === 0) return ways.some(({ client, via }) => client.kind === 'network' && via === 'direct')
    const routers = ways.flatMap((flow) => [...routersOf(flow), ...suspectsOf(flow)])
    return senders.every((sender) => routers.includes(sender))
  }

  /** `nodes` stands for all of them, and for every stranger whom one of them masquerades. */
  function isForbiddenNode(drop: SeenFlow): boolean {
    const side = drop.client.kind === 'node' ? 'client' : 'server'
    const [end, view] = [drop[side], drop.ipv6 ? kubeOverIpv6(kube) : kube]
    if (end.kind !== 'node') return false
    const node = view.nodes.find((one) => one.internalIp === end.address || isInCidr(end.address, one.podCidr ?? ''))
    const all = nodeEnds(view).find(({ name }) => name === node?.name)?.addresses
    // What another node sends through the tunnel never came from its InternalIP, which an ipBlock for the LAN allows.
    const isTunnelled = side === 'client' && end.name !== 'own-node' && end.address !== node?.internalIp
    const addresses = isTunnelled ? all?.filter((address) => address !== node?.internalIp) : all
    return addresses?.every((address) => isForbidden({ ...drop, [side]: { ...end, address } })) ?? false
  }

  function ofForbiddenHost(drop: SeenFlow, ways: readonly RecordedFlow[]): Weight {
    const { name } = drop.client.kind === 'network' ? drop.client : drop.server
    const others = [name, ...ranges.filter((range) => isInCidr(range, name))]
    const isAnotherAllowed = others.some((range) => !isForbidden({ ...drop, range }))
    if (!wasEnforced) return isAnotherAllowed ? 'doubtful' : 'counts'
    if (isAnotherAllowed) return 'refused'
    // Then kube-router saw a node in the host's place. Otherwise it slipped through to a new pod.
    const mayComeAsNode = nodeEnds(drop.ipv6 ? kubeOverIpv6(kube) : kube)
      .flatMap(({ addresses }) => addresses)
      .some((address) => !isForbidden({ ...drop, client: { kind: 'node', name: 'nodes', address } }))
    return mayComeAsNode && ways.some(({ masqueraded }) => masqueraded) ? 'counts' : 'doubtful'
  }

  return (drop, ways) => {
    if (drop.reason === 'Invalid source ip') return isOfItsRouter(drop, ways) ? 'counts' : 'doubtful'
    if (drop.range !== undefined && isForbidden(drop)) return ofForbiddenHost(drop, ways)
    const isBetweenPods = drop.client.kind === 'workload' && drop.server.kind === 'workload'
    if (!isBetweenPods && malformed.test(drop.reason ?? '')) return 'doubtful'
    return wasEnforced && isForbiddenNode(drop) ? 'doubtful' : 'counts'
  }
}
