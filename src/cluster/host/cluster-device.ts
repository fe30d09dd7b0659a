import type { Facts, NodeFacts } from '../../model/facts/facts.ts'

export type Device = NonNullable<NodeFacts['host']['uplink']>

/** The interface of a node that has this address. */
export const linkWith = (node: NodeFacts | undefined, address: string | undefined) =>
  node?.network.links.find(({ addresses }) => addresses.some((one) => one.split('/')[0] === address))

/**
 * The network interface through which the cluster's nodes reach each other: that with the address that Kubernetes has for the
 * node. The inventory may name another, public one. null: not known.
 */
export function clusterDevice({ nodes, kube }: Pick<Facts, 'nodes' | 'kube'>, node: string): Device | null {
  const address = kube.nodes.find(({ name }) => name === node)?.internalIp
  const link = linkWith(nodes[node], address)
  if (address && link && !/^(flannel|cni|cilium)/.test(link.name)) return { name: link.name, mtu: link.mtu, address }
  return nodes[node]?.host.uplink ?? null
}
