/** What Cilium changes for Services with externalTrafficPolicy: Local: docs/traffic.md. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { kubeProxyRuns, serviceLbRuns } from '../k3s/service-flags.ts'
import { about, firstFew, orFine, readAgain } from '../steps/finding.ts'
import { servesBalancersBesideKubeProxy } from './node-addresses.ts'

type Service = Facts['kube']['services'][number]

const named = (services: readonly Service[]) => firstFew(services.map(({ namespace, name }) => `${namespace}/${name}`))

/** For a Cilium on K3s' own pod range. With another range, `localServices` says more. */
export function localAddressesReached(facts: Facts, cilium: CiliumSettings): Finding[] {
  const title = 'pods reach the external addresses of Services'
  const here = about(title)
  const { services, nodes } = facts.kube
  if (services.some(({ localOnly }) => localOnly === undefined))
    return [here.unsure('the saved facts do not say which Services have externalTrafficPolicy: Local', readAgain)]
  const local = services.filter(({ localOnly }) => localOnly && nodes.length > 1)
  const balanced = local.filter(({ type }) => type === 'LoadBalancer')
  // These releases then take a pod for a client outside.
  const hasFault =
    servesBalancersBesideKubeProxy(cilium.version) && !cilium.kubeProxyReplacement && kubeProxyRuns(facts)
  const warn = (some: readonly Service[], detail: (names: string) => string, fix: string) =>
    some.length === 0 ? [] : [here.warns(detail(named(some)), fix)]
  const found = [
    ...warn(
      hasFault ? balanced : [],
      (names) =>
        `with Cilium ${cilium.version} beside kube-proxy, pods will reach the load balancer addresses of Local Services only from nodes that run one of their pods (cilium#47204): ${names}. Single sign-on and cert-manager's self-check call such addresses`,
      'set cilium.version in the inventory to 1.19.7 or later, or run a pod of each on every node',
    ),
    ...warn(
      local.filter(({ externalIps }) => externalIps !== undefined),
      (names) =>
        `pods will reach the externalIPs of Local Services only from nodes that run one of their pods: ${names}`,
      "let pods use the Service's own name, or run a pod of each on every node",
    ),
    ...warn(
      serviceLbRuns(facts) ? balanced.filter(({ ports }) => ports.some(({ protocol }) => protocol === 'UDP')) : [],
      (names) => `ServiceLB can lose large UDP packets on a node that runs no pod of a Local Service: ${names}`,
      'let clients use only the addresses that the Service publishes',
    ),
  ]
  return orFine(
    found,
    title,
    `Services with externalTrafficPolicy: Local: ${services.filter(({ localOnly }) => localOnly).length}`,
  )
}
