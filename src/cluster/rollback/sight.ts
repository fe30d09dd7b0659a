/** What one round of a rollback has read, and what follows from it for each node. Pure. */
import type { KubeFacts } from '../../access/kube/facts.ts'
import type { NodeRow } from '../../engine/operator.ts'
import type { Member } from '../datastore/members.ts'
import { type EtcdState, etcdState, isMember, votes } from '../datastore/quorum.ts'
import type { NodeFacts } from '../facts/facts.ts'
import { runsFlannel } from '../k3s/facts.ts'
import { isActive } from '../k3s/unit.ts'

export interface Sight {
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
}

export const isServer = ({ unit }: NodeFacts): boolean => unit.role === 'server'

export const isHealthy = (node: NodeFacts): boolean => isActive(node.unit) && (!isMember(node) || votes(node))

/** Only if the other members have a leader. Without a quorum, no member is to blame. */
export const isCutOff = ({ nodes }: Sight, node: NodeFacts): boolean =>
  isMember(node) && node.unit.mainPid !== 0 && !votes(node) && nodes.some(votes)

export const etcdIn = ({ nodes, servers }: Sight): EtcdState | null => etcdState(nodes, servers)

export const lacksQuorum = (sight: Sight): boolean => (etcdIn(sight)?.spare ?? 0) < 0

/** The members that belong to no server, if the servers that don't vote can't account for those that nobody reaches. */
export function deadMembers(sight: Sight): Member[] {
  const { strays = [], unreached = 0, spare = 0 } = etcdIn(sight) ?? {}
  const absent = sight.servers.length - sight.nodes.filter(votes).length
  return spare >= 0 && unreached >= strays.length + absent ? strays : []
}

/** Also of a node that does not answer over SSH. For 40 s, that includes one that has lost its power. */
export const isReady = ({ kube }: Sight, name: string): boolean =>
  kube?.nodes.some((node) => node.name === name && node.ready) === true

export const hasCiliumPods = ({ network }: NodeFacts): boolean =>
  network.links.some(({ name }) => /^lxc[0-9a-f]{12}$/.test(name))

export function networkOf({ kube }: Sight, node: NodeFacts): NodeRow['network'] {
  if (!node.handover && !hasCiliumPods(node))
    return runsFlannel(node) ? 'flannel' : kube?.cilium.daemonSet === null ? 'none' : 'cilium'
  return node.handover ? (node.handover.network ?? 'unknown') : 'cilium'
}

/** The nodes that run Cilium, and that the inventory lacks. A rollback can't clean them, so it must not take their agent away. */
export const strangers = ({ kube, nodes, silent }: Sight): string[] =>
  (kube?.nodes ?? [])
    .map(({ name }) => name)
    .filter((name) => !silent.has(name) && !nodes.some((node) => node.name === name))
    .filter((name) => kube?.cilium.agents.some(({ node }) => node === name))

export const hasSwitched = (sight: Sight): boolean => sight.nodes.some((node) => networkOf(sight, node) === 'flannel')

/** The nodes that answer, and are still on Cilium while others are on flannel. */
export const stillOnCilium = (sight: Sight): NodeFacts[] =>
  hasSwitched(sight) ? sight.nodes.filter((node) => networkOf(sight, node) === 'cilium') : []

/** systemd and containerd need about this much. */
const leastFreeBytes = 16 * 1024 ** 2

export const fullDisks = ({ host }: NodeFacts): string[] =>
  [...host.disks, host.run ?? []].flat().flatMap(({ path, freeBytes }) => (freeBytes < leastFreeBytes ? path : []))
