import type { Facts } from '../../src/cluster/facts/facts.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import { someFacts, someInventory, someNode } from '../../test/support/some-facts.ts'
import { filterTable, setsOfTable } from './kube-router-rules.ts'

/** A cluster of three servers and many agents. Each node has `podsEach` pods, and kube-router's rules for them. */
export function largeCluster(nodeCount: number, podsEach: number): { facts: Facts; inventory: Inventory } {
  const some = someFacts()
  const [kubeNode] = some.kube.nodes
  const [kubePod] = some.kube.pods
  if (!kubeNode || !kubePod) throw new Error('there is no example')
  const nodes = Array.from({ length: nodeCount }, (_, index) => {
    const node = someNode(`n${index}`, index, index < 3 ? 'server' : 'agent')
    const address = `10.0.${index >> 8}.${index & 255}`
    const rules = filterTable(10 * podsEach, { policies: 5, pods: podsEach })
    const sandbox = node.sandboxes?.[0]
    if (!sandbox || !node.host.uplink) throw new Error('there is no example')
    return {
      ...node,
      address,
      host: { ...node.host, uplink: { ...node.host.uplink, address } },
      netfilter: { ...node.netfilter, rulesets: { ...node.netfilter.rulesets, 'ip-nft': rules }, ipsets: setsOfTable },
      sandboxes: Array.from({ length: podsEach }, (_, pod) => ({
        ...sandbox,
        ...podOf(index, pod),
        id: `${index}-${pod}`,
      })),
    }
  })
  const pods = nodes.flatMap(({ name }, index) =>
    Array.from({ length: podsEach }, (_, pod) => ({ ...kubePod, ...podOf(index, pod), node: name })),
  )
  return {
    facts: {
      ...some,
      nodes: Object.fromEntries(nodes.map((node) => [node.name, node])),
      kube: {
        ...some.kube,
        nodes: nodes.map(({ name, address, etcd }, index) => ({
          ...kubeNode,
          name,
          internalIp: address,
          podCidr: `10.${64 + (index >> 8)}.${index & 255}.0/24`,
          etcdVoter: etcd ? 'True' : null,
        })),
        pods,
      },
      paths: [],
    },
    inventory: {
      ...someInventory,
      nodes: nodes.map(({ name, address, unit: { role } }) => ({ name, address, role, ssh: {} })),
      lifeboat: 'n2',
      canary: 'n3',
      cilium: { ...someInventory.cilium, ...withPodCidr('10.128.0.0/12') },
    },
  }
}

const podOf = (node: number, pod: number) => ({
  namespace: 'shop',
  name: `web-${node}-${pod}`,
  uid: `u-${node}-${pod}`,
  ip: `10.${64 + (node >> 8)}.${node & 255}.${pod + 2}`,
})
