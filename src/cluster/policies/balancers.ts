/**
 * kube-router judges a pod that calls a load balancer's address by the pod behind it. Where Cilium leaves that address to
 * kube-proxy, it judges the call by the address, which a rule for the LAN, the nodes or a port may allow. Pure.
 */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { servesBalancersBesideKubeProxy } from '../cilium/release-table.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { afterMove } from './corrections.ts'
import { representatives } from './ends.ts'
import { ciliumOn } from './enforcers.ts'
import { type End, evaluatorOf, type Flow } from './verdict.ts'

type Call = Omit<Flow, 'from'>

/** An address on a node's interface, such as one of ServiceLB or kube-vip, is that node to Cilium. */
function endsAt({ kube, nodes }: Facts, address: string): End[] {
  const holder = kube.nodes.find(
    ({ name, internalIp, internalIp6 }) =>
      [internalIp, internalIp6].includes(address) ||
      nodes[name]?.network.links.some((link) => link.addresses.some((one) => one.startsWith(`${address}/`))),
  )
  if (holder === undefined) return [{ kind: 'address', address }]
  const own = (address.includes(':') ? holder.internalIp6 : holder.internalIp) ?? address
  const node: End = { kind: 'node', name: holder.name, addresses: [own] }
  // The pods of other nodes take a virtual address for one outside.
  return own === address ? [node] : [node, { kind: 'address', address }]
}

/** Each port of a load balancer, as Cilium sees a call of it, and as kube-router does. Cilium translates `externalIPs` itself. */
function portsOfBalancers(facts: Facts): { name: string; called: Call[]; behind: Call[] }[] {
  return facts.kube.services.flatMap((service) => {
    const addresses = (service.addresses ?? []).filter((one) => !service.externalIps?.includes(one))
    if (addresses.length === 0) return []
    const [ends, pods] = [addresses.flatMap((one) => endsAt(facts, one)), podsBehind(facts.kube.pods, service)]
    return service.ports.map(({ protocol: given, port, targetPort = port }) => {
      const protocol = given as Flow['protocol']
      const at = (pod: KubePod): Call[] => {
        const own = pod.containerPorts?.find(({ name }) => name === targetPort)?.port ?? targetPort
        return typeof own === 'number' && !pod.hostNetwork ? [{ to: { kind: 'pod', pod }, port: own, protocol }] : []
      }
      const called = ends.map((to) => ({ to, port, protocol }))
      return { name: `${namespacedName(service)}:${port}`, called, behind: pods.flatMap(at) }
    })
  })
}

/** For a move. */
export function balancersStayClosed(facts: Facts, { cilium }: Inventory): Finding[] {
  const ports = servesBalancersBesideKubeProxy(cilium.version) ? [] : portsOfBalancers(facts)
  if (ports.length === 0) return []
  const then = afterMove(facts, cilium).facts
  const [today, later] = [evaluatorOf(facts.kube), evaluatorOf(then.kube, ciliumOn(then, cilium))]
  const opened = representatives(facts.kube).flatMap((pod) => {
    const [from, policies] = [{ kind: 'pod', pod } as const, today.selecting(pod, 'Egress')]
    const allowing = (call: Call) => policies.filter((one) => today.admits(one, 'Egress', { ...call, from }) !== false)
    return (policies.length === 0 ? [] : ports)
      .filter(({ behind }) => behind.length > 0 && behind.every((one) => allowing(one).length === 0))
      .flatMap(({ name, called }) =>
        called
          .filter((call) => later.verdict({ ...call, from }).allowed)
          .flatMap(allowing)
          .map((policy) => ({ policy: namespacedName(policy), name })),
      )
  })
  return [...Map.groupBy(opened, ({ policy }) => policy)].map(([policy, some]) =>
    about('policies-same', 'policies allow the same connections under Cilium').harms(
      [`policy-opens:${policy}`],
      `${policy}: beside kube-proxy, Cilium ${cilium.version} judges a call of a load balancer by its address and port, which this policy allows. Today it refuses the pods behind them: ${firstFew([...new Set(some.map(({ name }) => name))])}`,
      "let the rule name an ipBlock without the nodes and the load balancers' addresses. Or allow the pods behind them",
    ),
  )
}
