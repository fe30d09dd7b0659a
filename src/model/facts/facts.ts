import type { KubeFacts } from '../../access/kube/facts.ts'
import type { Json } from '../../engine/json.ts'

/**
 * One node's facts, by family. Each subject adds its own families with `declare module`: see src/cluster/k3s/facts.ts. A family that is
 * missing in facts of an older version is optional.
 */
export interface NodeFacts {
  name: string
  /** As the inventory has it. */
  address: string
}

/** Everything known about a cluster at one time. It is plain JSON, so `migrate plan --facts FILE` works offline. */
export interface Facts {
  format: 1
  cluster: string
  /** When the last reading ended. Judge no age by it: see src/cluster/host/pace.ts. */
  readAt: string
  nodes: Record<string, NodeFacts>
  kube: KubeFacts
  /** Nodes that did not answer, with the reason, in a run that can go on without them. They have no facts. */
  silent?: Record<string, string>
  /** What the inventory kept the probes from. Absent: nothing. */
  unprobed?: { namespaces: string[]; ports: number[] }
  /** The inventory names `cilium.loadBalancerPool`, so a run removes ServiceLB's pods. */
  hasPool?: true
  /** `accept` of the inventory when they were read. Absent: none. */
  accepted?: string[]
  /** What the steps and checks of a person's runbook have read, by step and target. */
  answers?: Record<string, Record<string, Json>>
  /** Digest of the runbook and the options that `answers` were first read for. */
  answersFor?: string
}

/** The names of the families that are read on each node. */
export type NodeFamily = Exclude<keyof NodeFacts, 'name' | 'address'>
const listedFamilies = ['kube', 'obstacles', 'stuck', 'needed', 'installation', 'balancers'] as const
const triedFamilies = ['reachability', 'paths', 'entrances', 'doors', 'ways', 'datagrams', 'exits', 'probed'] as const
/** The families that are read once for the whole cluster. */
export const clusterFamilies = [...listedFamilies, ...triedFamilies, 'writes', 'operator'] satisfies (keyof Facts)[]
export type ClusterFamily = (typeof clusterFamilies)[number]
/** The names of parts of a node's families: of `netfilter`, `etcd` and `k3s`. */
export type NodePart = 'iptables' | 'etcd-health' | 'cni-dirs'
/** With `whole-rules`, `netfilter` also has what netfilter/read-iptables.sh otherwise leaves out. */
export type FamilyName = NodeFamily | NodePart | ClusterFamily | 'whole-rules' | 'baseline' | `new pod on ${string}`

/** The facts after a change to some families of one node. A node without facts stays without. */
export function withNode(facts: Facts, name: string, changed: (node: NodeFacts) => Partial<NodeFacts>): Facts {
  const node = facts.nodes[name]
  return node ? { ...facts, nodes: { ...facts.nodes, [name]: { ...node, ...changed(node) } } } : facts
}
