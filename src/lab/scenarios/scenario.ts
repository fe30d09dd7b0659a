import type { Fault } from '../faults.ts'
import type { Images } from '../images.ts'
import type { OwnFlags } from '../k3s-files.ts'
import type { OwnFile } from '../own-file.ts'
import type { Manifest } from './manifests.ts'

/** A practice cluster: what runs on it, and what is wrong with it. */
export interface Scenario {
  /** What is wrong with it, in one line. Shown by `lab up`. */
  summary: string
  /** With fewer nodes the problem does not appear. */
  minNodes: number
  /** Default 1. */
  agents?: number
  /** Default nft. */
  iptables?: 'legacy'
  /** Files that every node gets before its first boot. */
  files?: readonly OwnFile[]
  /**
   * Of the nodes that are not plain, those whose firewall is on, with more sources for firewalld to trust. Default: all of
   * them, and no more sources.
   */
  firewalls?: ReadonlyMap<string, readonly string[]>
  /** Flags of K3s on this node, besides those of every lab. */
  k3sFlags?(node: string): OwnFlags
  /** Its flags switch kube-router off. */
  withoutKubeRouter?: boolean
  /** @param nodes their names, servers first */
  workload(nodes: readonly string[], images: Images): Workload
  /** Given to every node when the pods run. */
  fault?: Fault
}

export interface Workload {
  objects: readonly Manifest[]
  /** How many pods `lab up` waits for. */
  pods: number
  /** Applied when these pods run: objects that cause the problem, or show it. `lab up` does not wait for them. */
  trouble?: readonly Manifest[]
}
