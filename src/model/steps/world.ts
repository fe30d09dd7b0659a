import type { KubeApi } from '../../access/kube/api.ts'
import type { Node, Nodes } from '../../access/ssh/node.ts'
import { FailedError } from '../../base/errors.ts'
import type { Clock, Target } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts, FamilyName, NodeFacts } from '../facts/facts.ts'

/** State of a node's guard. Times are the node's, in ms. */
export type GuardState =
  /** Never armed, or disarmed. */
  | { kind: 'none' }
  | { kind: 'armed' }
  /** It was armed, but its timer no longer exists, as after a reboot in a step that starts no agent. It will not fire. */
  | { kind: 'gone' }
  /** It came due, found the node not cut off, and changed nothing. It may still be watching. */
  | { kind: 'spared'; why: string }
  | { kind: 'restoring' }
  /** `whole` is false when the restore was cut short, by a power cut or by its time limit. */
  | { kind: 'fired'; atMs: number; whole: boolean; done: string[]; failed: string[]; why?: string }

/** What a step may break besides a node's own links, addresses and routes. */
export interface GuardScope {
  /**
   * The step lets Cilium's agents start. A guard that fires then stops its node's agent, and keeps it stopped until
   * released.
   */
  agent: boolean
  /** Tables that the step removes rules from, such as `ip-nft filter`. */
  tables: readonly string[]
  /** The guard fires whether or not its node is cut off. So it also takes back a step that has failed. */
  always?: true
}

/** The guards of all nodes: one for each node and run. For what they do when they fire, see src/changes/guard. */
export interface NetworkGuards {
  /** How long after its last renewal a guard fires. */
  readonly timeMs: number
  /** A guard that is armed already is renewed, and one that has spared its node is replaced. @throws GuardFiredError */
  arm(node: string, run: string, scope: GuardScope, afterMs: number): Promise<'armed' | 'renewed'>
  /** @throws GuardFiredError; CommandFailedError when no guard is armed */
  renew(node: string, run: string): Promise<void>
  /** Uses a new connection, which proves that the node can be reached. @throws GuardFiredError */
  disarm(node: string, run: string): Promise<void>
  look(node: string, run: string): Promise<GuardState>
  /** Removes what a guard that has fired left on the node. */
  forget(node: string, run: string): Promise<void>
  /** Lets Cilium's agent start again after a guard stopped it. */
  release(node: string): Promise<void>
}

/**
 * Measures a run's outage by connecting between pods all the time. It runs on the nodes, also when the operator is
 * offline.
 */
export interface OutageProbe {
  /** Starts it on every node. A probe of this run that is running already is left alone. */
  start(runId: string, facts: Facts): Promise<void>
  /**
   * Tells the nodes where the pods are now. Call it whenever pods have moved.
   * @param moving a node whose pods may have moved since the facts were read
   */
  follow(runId: string, facts: Facts, moving?: string): Promise<void>
  /** Stops it, saves its results in the run's folder, and removes its files from the nodes. `facts` tell which pods are gone. */
  stop(runId: string, facts: Facts): Promise<void>
}

/** The operator's copies of what is changed or removed: `runs/<id>/backups/<target>/<name>`, mode 0600. */
export interface Backups {
  /** Resolves when the copy is written and fsynced. */
  put(target: Target, name: string, bytes: Uint8Array): Promise<void>
  /** Copies a file of any size from a node, and compares its digest with the one on the node. `tell` hears how far it is. */
  fetch(
    target: Target,
    name: string,
    node: Node,
    path: string,
    tell?: (amount: string) => void,
  ): Promise<{ sha256: string; sizeBytes: number }>
  /** Where a backup is on this machine, for programs that open files. */
  pathOf(target: Target, name: string): string
  /** null: there is no such backup. */
  get(target: Target, name: string): Promise<Uint8Array | null>
}

/** Everything an operation can act on: over SSH in production, in memory in a simulation. */
export interface World {
  readonly inventory: Inventory
  readonly nodes: Nodes
  readonly kube: KubeApi
  /** Reads these families again, on the given nodes or on all. Other facts stay as last read. */
  look(families: readonly FamilyName[], nodes?: readonly string[]): Promise<Facts>
  /** Reads only these families of a node of `inventory.added`, which no other facts have. */
  lookAtAdded(families: readonly FamilyName[], node: string): Promise<NodeFacts>
  /** As `look`, and tries the paths of a record. Default: the run's own, from before its first change. A take-over may have none. */
  compare(families: readonly FamilyName[], record?: Facts): Promise<{ before: Facts | undefined; now: Facts }>
  readonly backups: Backups
  readonly clock: Clock
  readonly probe: OutageProbe
  readonly guards: NetworkGuards
  /** The run's copy of a chart that its repository no longer gives. null: it does, or there is no copy. */
  lostChart?(repo: string, version: string): Promise<{ path: string; content: Uint8Array } | null>
  /** The release's values before the run's first write, with their secrets. undefined: it has not written yet. Absent: no mark needs them. */
  foundValues?(): Promise<string | undefined>
}

/** @throws FailedError when the API did not answer: its lists are then empty, which proves nothing */
export function mustAnswer(kube: Facts['kube']): Facts['kube'] {
  if (!kube.reachable) throw new FailedError(`the API does not answer: ${kube.error ?? 'no reason given'}`)
  return kube
}

/** What the Kubernetes API has now. @throws as `mustAnswer` */
export const readKube = async (world: Pick<World, 'look'>): Promise<Facts['kube']> =>
  mustAnswer((await world.look(['kube'])).kube)

/** A node with these families as they are now. @throws FailedError when the facts lack the node */
export async function readNode(world: World, families: readonly FamilyName[], name: string): Promise<NodeFacts> {
  const node = (await world.look(families, [name])).nodes[name]
  if (node === undefined) throw new FailedError(`${name} does not answer`, { host: name })
  return node
}
