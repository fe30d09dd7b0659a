/**
 * Services whose policies admit clients outside the cluster only by their address. A node that masquerades such a client hides that
 * address from Cilium (docs/load-balancer.md#a-policy-that-admits-clients-by-ipblock). Pure.
 */
import { podsBehind } from '../../access/kube/services.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { blocksOf } from './ends.ts'
import { type End, evaluatorOf, type Flow } from './verdict.ts'

type Service = Facts['kube']['services'][number]

/** To Cilium, a masqueraded client is just `world`. Only a range of everything has this reserved address. */
export const stranger: End = { kind: 'address', address: '240.0.0.1' }

/** In `accept`. The move and the stage `addresses` can do the same harm. */
export const outsideClientsOf = (service: Pick<Service, 'namespace' | 'name'>): string =>
  `outside-clients:${namespacedName(service)}`

export function admitsByAddress({ kube }: Facts, service: Service): boolean {
  const evaluator = evaluatorOf(kube)
  const isOfCluster = (cidr: string) =>
    kube.nodes.some(
      ({ podCidr, internalIp }) =>
        isInCidr(podCidr, cidr) || isInCidr(cidr, podCidr ?? '') || isInCidr(cidr, `${internalIp}/32`),
    )
  const neighbours = kube.nodes.flatMap(({ internalIp }) =>
    internalIp === '' ? [] : ['253', '254'].map((last) => internalIp.replace(/[^.:]*$/, last)),
  )
  // They stand for the clients of a range that has the pods too. So does the Service's own address.
  const nearby = [...new Set([...neighbours, ...(service.addresses ?? [])])].filter((address) => !isOfCluster(address))
  return podsBehind(kube.pods, service).some((pod) => {
    const ranges = evaluator.selecting(pod, 'Ingress').flatMap(blocksOf)
    const clients = [...ranges.flatMap(({ cidr }) => (isOfCluster(cidr) ? [] : cidr.replace(/\/.*/, ''))), ...nearby]
    return service.ports.some(({ protocol, port: own, targetPort = own }) => {
      const port =
        typeof targetPort === 'number' ? targetPort : pod.containerPorts?.find(({ name }) => name === targetPort)?.port
      const admits = (from: End) =>
        port !== undefined &&
        evaluator.verdict({ from, to: { kind: 'pod', pod }, port, protocol: protocol as Flow['protocol'] }).allowed
      return !admits(stranger) && clients.some((address) => admits({ kind: 'address', address }))
    })
  })
}
