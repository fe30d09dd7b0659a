import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { about, firstFew } from '../steps/finding.ts'
import { nodesOfRole } from '../steps/step.ts'
import { type Datastore, datastoreOf, hasEtcd } from './kind.ts'

/** etcd's documentation advises less than 10 ms (99th percentile). Near 500 ms, members begin to lose their leader. */
const slowMs = 10
const tooSlowMs = 500

/** With etcd: the members' disks are fast enough for a restart, and the cluster survives the loss of one member. */
export function datastoreReady(facts: Facts): Finding[] {
  if (!hasEtcd(facts)) return []
  const servers = nodesOfRole(facts, 'server')
  // A member that does not answer has a finding of its own.
  const answering = servers.filter((name) => typeof facts.nodes[name]?.etcd?.hasLeader === 'boolean')
  const disks = answering.map((name) => {
    const here = about('etcd-disk', "etcd's disk is fast enough").on(name)
    const p99Ms = facts.nodes[name]?.etcd?.walFsyncP99Ms ?? null
    const fix = 'stop other programs that write to this disk, or move etcd to a faster one'
    if (p99Ms === null)
      return here.unsure(
        "etcd's metrics do not show how long its writes take",
        'look at them on the node: curl http://127.0.0.1:2381/metrics',
      )
    const found = `99 % of etcd's writes (fsync) take up to ${p99Ms < 10 ? p99Ms.toFixed(1) : Math.round(p99Ms)} ms`
    if (p99Ms > tooSlowMs)
      return here.blocks(`${found}. etcd's members lose their leader when writes are that slow`, fix)
    return p99Ms > slowMs ? here.warns(`${found}. etcd needs less than ${slowMs} ms`, fix) : here.fine(found)
  })
  if (servers.length === 1) return disks
  const here = about('server-loss', 'etcd survives the loss of one server')
  const mayFail = Math.ceil(servers.length / 2) - 1
  const members =
    mayFail > 0
      ? here.fine(`of ${servers.length} etcd members, ${mayFail} may fail`)
      : here.warns(
          'there are only two servers, and etcd needs both. If one does not come back, only the etcd snapshot can restore the cluster',
          'keep copies of the snapshot and the server token, which the run saves in its folder',
        )
  return [...disks, members]
}

const names: Readonly<Record<Datastore, string>> = {
  etcd: 'embedded etcd',
  sqlite: 'SQLite',
  external: 'an external database',
}

/** A server with a datastore of its own is a cluster of its own. */
export function oneDatastore(facts: Facts): Finding {
  const here = about('datastore-supported', "migrate supports K3s' datastore")
  const servers = Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server')
  const kinds = servers.map((node) => ({ name: node.name, kind: datastoreOf({ nodes: { [node.name]: node } }) }))
  const datastore = datastoreOf(facts)
  const isShared = servers.length === 1 || kinds.every(({ kind }) => kind === datastore && kind !== 'sqlite')
  if (isShared) return here.fine(names[datastore])
  return here.blocks(
    `the servers do not share one datastore: ${firstFew(kinds.map(({ name, kind }) => `${name} has ${names[kind]}`))}`,
    'list only the nodes of one cluster in the inventory',
  )
}

export function databaseBackedUp({ k3s, file }: Inventory): Finding {
  const here = about('database-backup', 'the external database has a backup')
  return k3s.databaseBackup === undefined
    ? here.blocks(
        'K3s uses an external database, which migrate cannot back up',
        `back it up with its own tools, such as pg_dump or mysqldump. Then write where that backup is into ${file}, as k3s.databaseBackup`,
      )
    : here.warns(
        `migrate makes no backup of the external database, and has not checked yours: ${k3s.databaseBackup}`,
        'make sure that your backup is recent and can be restored',
      )
}
