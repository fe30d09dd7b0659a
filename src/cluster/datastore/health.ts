/** Whether the datastore is healthy, and what stopping a server means to it. */
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import { hasEtcd } from './kind.ts'
import { type EtcdState, etcdState } from './quorum.ts'

/** null: the datastore is not etcd. Other datastores have no members: only the API shows that they work. */
export const etcdOf = (facts: Facts): EtcdState | null =>
  etcdState(Object.values(facts.nodes), nodesOfRole(facts, 'server'))

/** Why the member of some server is not healthy, or null. */
export const datastoreProblem = (facts: Facts): string | null => etcdOf(facts)?.sick?.says ?? null

export const etcdHealthy = about('datastore-healthy', 'etcd is healthy')

export function datastoreHealthy(facts: Facts): Finding[] {
  const etcd = etcdOf(facts)
  if (etcd === null) return []
  if (etcd.sick === null) return [etcdHealthy.fine('yes')]
  return [etcdHealthy.blocks(etcd.sick.says, `read K3s' log on ${etcd.sick.server}: journalctl -u 'k3s*'`)]
}

/**
 * With SQLite, K3s runs its controllers without leases. An external database may be a SQLite too, but then has one server.
 * `leader-elect=false` takes a program's lease away too.
 */
export function hasLease(facts: Facts, program: 'kube-controller-manager' | 'kube-scheduler'): boolean {
  const servers = nodesOfRole(facts, 'server')
  const isElected = servers.some((name) => facts.nodes[name]?.k3s.flags[`${program}-arg+`] === undefined)
  return isElected && (hasEtcd(facts) || servers.length > 1)
}

/** Whether servers depend on each other: on a quorum of etcd's members. */
export const hasQuorum = (facts: Facts): boolean => hasEtcd(facts) && nodesOfRole(facts, 'server').length > 1

/** Whether etcd has several members, and needs them all even when all are healthy. */
export const needsEveryMember = (facts: Facts): boolean => etcdOf(facts)?.size === 2

/** With how many of its servers stopped the API is down. etcd loses its quorum with the second of three. */
export const stopsTheApi = (facts: Facts, servers: number): number =>
  hasEtcd(facts) ? Math.ceil(servers / 2) : servers

/** For a step's `availability`: how many of etcd's members run meanwhile, where that matters. */
export const membersUp =
  (text: (count: number) => string) =>
  (facts: Facts): string | undefined =>
    hasQuorum(facts) ? text(nodesOfRole(facts, 'server').length) : undefined
