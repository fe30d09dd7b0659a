import type { Facts } from '../../model/facts/facts.ts'

export interface Device {
  name: string
  mtu: number
  address: string
}

/**
 * The network interface through which the cluster's nodes reach each other: that with the address that Kubernetes has for the
 * node. The inventory may name another, public one. null: not known.
 */
export function clusterDevice({ nodes, kube }: Pick<Facts, 'nodes' | 'kube'>, node: string): Device | null {
  const address = kube.nodes.find(({ name }) => name === node)?.internalIp
  const found = nodes[node]
  const link = found?.network.links.find(({ addresses }) => addresses.some((one) => one.split('/')[0] === address))
  if (address && link && !/^(flannel|cni|cilium)/.test(link.name)) return { name: link.name, mtu: link.mtu, address }
  return found?.host.uplink ?? null
}
