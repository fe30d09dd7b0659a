/** What one round of a rollback has read, and what follows from it for each node. Pure. */

import type { KubeFacts } from '../../access/kube/facts.ts'
import { hasCiliumPods, hasStrayPods } from '../../cluster/cilium/carried-pods.ts'
import type { Member } from '../../cluster/datastore/members.ts'
import { type EtcdState, etcdState, isMember, votes } from '../../cluster/datastore/quorum.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { isActive } from '../../cluster/k3s/unit.ts'
import type { NodeRow } from '../../engine/events.ts'
import type { Finding } from '../../engine/model.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'

export interface Observed {
  nowMs: number
  /** How many times their usual length waits get on this cluster. */
  pace: number
  /** Those that answer. */
  nodes: readonly NodeFacts[]
  /** The others, with why. */
  silent: ReadonlyMap<string, string>
  /** What each node said when it last answered this command. */
  lastSeen: ReadonlyMap<string, NodeFacts>
  /** The names of all servers, also of silent ones. */
  servers: readonly string[]
  /** null: the API does not answer. */
  kube: KubeFacts | null
  /** The nodes that are not healthy, and have not had their time to recover by themselves. */
  recovering: readonly string[]
  allStartPods: boolean
  /** The nodes whose K3s runs and must not be restarted, with why. */
  noRestart: ReadonlyMap<string, Finding>
  /** Nodes that the inventory lacks, and whose loss the owner has accepted. */
  givenUp: readonly string[]
}

export const isServer = ({ unit }: NodeFacts): boolean => unit.role === 'server'

export const isHealthy = (node: NodeFacts): boolean => isActive(node.unit) && (!isMember(node) || votes(node))

/** Whether the switch to flannel waits for this node. */
export const canGetFlannel = ({ noRestart }: Observed, node: NodeFacts): boolean =>
  isHealthy(node) && (runsFlannel(node) || !noRestart.has(node.name))

export const whyNotRestarted = ([name, { detail, fix }]: readonly [string, Finding]): string =>
  `The rollback does not restart K3s on ${name}: ${detail}. To repair that, ${fix}`

/** Only if the other members have a leader. Without a quorum, no member is to blame. */
export const isCutOff = ({ nodes }: Observed, node: NodeFacts): boolean =>
  isMember(node) && node.unit.mainPid !== 0 && !votes(node) && nodes.some(votes)

export const etcdIn = ({ nodes, servers }: Observed): EtcdState | null => etcdState(nodes, servers)

export const lacksQuorum = (observed: Observed): boolean => (etcdIn(observed)?.spare ?? 0) < 0

/** The members that belong to no server, if the servers that don't vote can't account for those that nobody reaches. */
export function deadMembers(observed: Observed): Member[] {
  const { strays = [], unreached = 0, spare = 0 } = etcdIn(observed) ?? {}
  const absent = observed.servers.length - observed.nodes.filter(votes).length
  return spare >= 0 && unreached >= strays.length + absent ? strays : []
}

/** Also of a node that does not answer over SSH. For 40 s, that includes one that has lost its power. */
export const isReady = ({ kube }: Observed, name: string): boolean =>
  kube?.nodes.some((node) => node.name === name && node.ready) === true

/** What carries the pods. */
export const networkOf = (observed: Observed, node: NodeFacts): NodeRow['network'] =>
  hasStrayPods(node) && !hasCiliumPods(node) ? 'flannel' : switchedTo(observed, node)

/** Where the node's routes lead. */
export function switchedTo({ kube }: Observed, node: NodeFacts): NodeRow['network'] {
  if (!node.handover && !hasCiliumPods(node))
    return runsFlannel(node) ? 'flannel' : kube?.cilium.daemonSet === null ? 'none' : 'cilium'
  return node.handover ? (node.handover.network ?? 'unknown') : 'cilium'
}

/** The nodes that run Cilium, and that the inventory lacks. A rollback can't clean them, so it must not take their agent away unasked. */
export const unknownNodes = ({ kube, nodes, silent, givenUp }: Observed): string[] =>
  (kube?.nodes ?? [])
    .map(({ name }) => name)
    .filter((name) => !silent.has(name) && !givenUp.includes(name) && !nodes.some((node) => node.name === name))
    .filter((name) => kube?.cilium.agents.some(({ node }) => node === name))

export const hasSwitched = (observed: Observed): boolean =>
  observed.nodes.some((node) => switchedTo(observed, node) === 'flannel')

/** The nodes that answer, and are still on Cilium while others are on flannel. */
export const stillOnCilium = (observed: Observed): NodeFacts[] =>
  hasSwitched(observed) ? observed.nodes.filter((node) => switchedTo(observed, node) === 'cilium') : []

/** systemd and containerd need about this much. */
const leastFreeBytes = 16 * 1024 ** 2

export const fullDisks = ({ host }: NodeFacts): string[] =>
  [...host.disks, host.run ?? []].flat().flatMap(({ path, freeBytes }) => (freeBytes < leastFreeBytes ? path : []))
