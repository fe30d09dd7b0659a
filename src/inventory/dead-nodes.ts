/** A host that was renamed joins as a new Node, and its old one stays. */

/*
 * Deleting a Node with the label of etcd removes the member that its annotation names, which the renamed server still
 * is. So the label goes first. Source: K3s 1.34 pkg/etcd/member_controller.go.
 */

interface Node {
  name: string
  internalIp: string
  ready: boolean
  labels: Readonly<Record<string, string>>
}

const etcdLabel = 'node-role.kubernetes.io/etcd'

/** The Ready node that has the address of one that is not. */
export const successorOf = (node: Node, nodes: readonly Node[]): Node | undefined =>
  node.ready || node.internalIp === ''
    ? undefined
    : nodes.find(({ ready, internalIp }) => ready && internalIp === node.internalIp)

/** With the label, K3s would remove the etcd member of the old Node, which the renamed server still is. */
export function deletionOf(node: Node, nodes: readonly Node[]): string {
  const keepsMember = etcdLabel in node.labels && successorOf(node, nodes) !== undefined
  return `${keepsMember ? `kubectl label node ${node.name} ${etcdLabel}- && ` : ''}kubectl delete node ${node.name}`
}
