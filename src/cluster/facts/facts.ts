import type { KubeFacts } from '../../access/kube/facts.ts'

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
  readAt: string
  nodes: Record<string, NodeFacts>
  kube: KubeFacts
  /** Nodes that did not answer, with the reason, in a run that can go on without them. They have no facts. */
  silent?: Record<string, string>
}

/** The names of the families that are read on each node. */
export type NodeFamily = Exclude<keyof NodeFacts, 'name' | 'address'>
/** The names of the families that are read once for the whole cluster. */
export type ClusterFamily = Exclude<keyof Facts, 'format' | 'cluster' | 'readAt' | 'nodes' | 'silent'>
export type FamilyName = NodeFamily | ClusterFamily
