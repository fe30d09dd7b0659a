/** Whether the datastore is healthy, and what stopping a server means to it. */
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { about } from '../steps/finding.ts'
import { nodesOfRole } from '../steps/step.ts'
import { hasEtcd } from './kind.ts'

/**
 * Why etcd is not healthy, or null. Healthy: every member has a leader, votes, and is connected to all others. Read
 * from each member, because the API reports late. Other datastores
 * have no members: only the API shows that they work.
 */
export function datastoreProblem(facts: Facts): string | null {
  if (!hasEtcd(facts)) return null
  const servers = nodesOfRole(facts, 'server')
  for (const name of servers) {
    const etcd = facts.nodes[name]?.etcd
    if (!etcd || etcd.hasLeader === null) return `etcd on ${name} does not answer`
    if (!etcd.hasLeader) return `etcd on ${name} has no leader`
    if (etcd.isLearner) return `etcd on ${name} is a learner and does not vote`
    if (etcd.activePeers !== null && etcd.activePeers < servers.length - 1)
      return `etcd on ${name} is connected to ${etcd.activePeers} of ${servers.length - 1} peers`
  }
  return null
}

export function datastoreHealthy(facts: Facts): Finding[] {
  if (!hasEtcd(facts)) return []
  const here = about('datastore-healthy', 'etcd is healthy')
  const problem = datastoreProblem(facts)
  return [
    problem === null ? here.fine('yes') : here.blocks(problem, "read K3s' log on that server: journalctl -u 'k3s*'"),
  ]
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

/** With how many of its servers stopped the API is down. etcd loses its quorum with the second of three. */
export const stopsTheApi = (facts: Facts, servers: number): number =>
  hasEtcd(facts) ? Math.ceil(servers / 2) : servers

/** For a step's `availability`: how many of etcd's members run meanwhile, where that matters. */
export const membersUp =
  (text: (count: number) => string) =>
  (facts: Facts): string | undefined =>
    hasQuorum(facts) ? text(nodesOfRole(facts, 'server').length) : undefined
