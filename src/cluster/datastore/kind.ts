import type { Facts } from '../../model/facts/facts.ts'

/** Where K3s keeps the API's objects. */
export type Datastore = 'etcd' | 'sqlite' | 'external'

/** As K3s decides: etcd's files win over `datastore-endpoint`, and SQLite is what is left. */
export function datastoreOf({ nodes }: Pick<Facts, 'nodes'>): Datastore {
  const all = Object.values(nodes)
  if (all.some(({ etcd }) => etcd?.initialized)) return 'etcd'
  const isExternal = all.some(({ unit, k3s }) => unit.role === 'server' && k3s.flags['datastore-endpoint']?.value)
  return isExternal ? 'external' : 'sqlite'
}

export const hasEtcd = (facts: Pick<Facts, 'nodes'>): boolean => datastoreOf(facts) === 'etcd'

/** What the backup needs on a server's disk. null: not known. */
export function backupBytes(facts: Pick<Facts, 'nodes'>, server: string): number | null {
  const { dbSizeBytes, sqliteSizeBytes, snapshots = [] } = facts.nodes[server]?.etcd ?? {}
  const datastore = datastoreOf(facts)
  if (datastore !== 'etcd') return datastore === 'sqlite' ? (sqliteSizeBytes ?? null) : 0
  // K3s may keep the snapshot and its compressed copy at the same time.
  return 2 * Math.max(dbSizeBytes ?? 0, ...snapshots.map(({ sizeBytes }) => sizeBytes)) || null
}
