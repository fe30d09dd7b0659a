/**
 * kube-router judges a pod that calls a load balancer's address by the pod behind it. Where Cilium leaves that address to
 * kube-proxy, it judges the call by the address, which an ipBlock for the LAN or the internet allows. Pure.
 */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { servesBalancersBesideKubeProxy } from '../cilium/release-table.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { blocksOf, representatives } from './ends.ts'
import { evaluatorOf, type Flow } from './verdict.ts'

type Call = Omit<Flow, 'from'>

/** Each port at an address that is no node's, with the same call at each pod behind it. Cilium translates `externalIPs` itself. */
function callsOfBalancers({ kube }: Facts): { service: string; call: Call; behind: Call[] }[] {
  const ofNodes = new Set(kube.nodes.flatMap(({ internalIp, internalIp6 }) => [internalIp, internalIp6]))
  return kube.services.flatMap((service) => {
    const addresses = (service.addresses ?? []).filter(
      (one) => !ofNodes.has(one) && !service.externalIps?.includes(one),
    )
    return addresses.flatMap((address) =>
      service.ports.map(({ protocol: given, port, targetPort = port }) => {
        const protocol = given as Flow['protocol']
        const at = (pod: KubePod): Call[] => {
          const own = pod.containerPorts?.find(({ name }) => name === targetPort)?.port ?? targetPort
          return typeof own === 'number' && !pod.hostNetwork ? [{ to: { kind: 'pod', pod }, port: own, protocol }] : []
        }
        const call: Call = { to: { kind: 'address', address }, port, protocol }
        return { service: namespacedName(service), call, behind: podsBehind(kube.pods, service).flatMap(at) }
      }),
    )
  })
}

/** For a move. */
export function balancersStayClosed(facts: Facts, { cilium }: Inventory): Finding[] {
  const calls = servesBalancersBesideKubeProxy(cilium.version) ? [] : callsOfBalancers(facts)
  if (calls.length === 0) return []
  const { selecting, admits } = evaluatorOf(facts.kube)
  const opened = representatives(facts.kube).flatMap((pod) => {
    const policies = selecting(pod, 'Egress')
    const allowing = (call: Call) =>
      policies.filter((one) => admits(one, 'Egress', { ...call, from: { kind: 'pod', pod } }) === true)
    if (policies.every((one) => blocksOf(one).length === 0)) return []
    return calls
      .filter(({ behind }) => behind.length > 0 && behind.every((one) => allowing(one).length === 0))
      .flatMap(({ service, call }) =>
        allowing(call).map((policy) => ({ policy: namespacedName(policy), what: `${service}:${call.port}` })),
      )
  })
  return [...Map.groupBy(opened, ({ policy }) => policy)].map(([policy, some]) =>
    about('policies-same', 'policies allow the same connections under Cilium').harms(
      [`policy-opens:${policy}`],
      `${policy}: beside kube-proxy, Cilium ${cilium.version} judges a call of a load balancer by its address, which an ipBlock allows. Today the policy refuses the pods behind it: ${firstFew([...new Set(some.map(({ what }) => what))])}`,
      "add the load balancers' addresses to the except of that ipBlock. Or allow the pods behind them",
    ),
  )
}
