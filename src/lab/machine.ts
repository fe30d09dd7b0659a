import type { HostKind } from './hosts/kinds.ts'

/** What a node is made from. */
export interface Machine {
  lab: string
  name: string
  address: string
  dualStack: boolean
  /** Folder of the root file system that all nodes of its kind share. */
  rootfs: string
  /** undefined: it is plain. */
  host?: HostKind | undefined
  /** What it can read of this machine: [path here, path in the node]. */
  binds: readonly (readonly [string, string])[]
}
