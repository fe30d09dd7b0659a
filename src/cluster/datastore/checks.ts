import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew, readAgain } from '../../model/steps/finding.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import { etcdOf } from './health.ts'
import { type Datastore, datastoreOf } from './kind.ts'
import { type Member, memberText } from './members.ts'
import { belowQuorum, deadMember } from './quorum.ts'

/** etcd's documentation advises less than 10 ms (99th percentile). Near 500 ms, members begin to lose their leader. */
const slowMs = 10
const tooSlowMs = 500

function howToRemove({ kube }: Facts, { name, address }: Member): string {
  const ofMember = kube.nodes.find(({ internalIp, ready }) => internalIp === address && !ready)
  const { page } = deadMember
  return ofMember !== undefined && name.startsWith(`${ofMember.name}-`)
    ? `start that server, and add it to the inventory. If it is gone for good: kubectl delete node ${ofMember.name}`
    : name === ''
      ? `remove it with etcdctl, as ${page} says`
      : `if that server is gone for good, remove its member with the commands in ${page}, and with MEMBER=${name} ADDRESS=${address}`
}

/** A dead member counts for the quorum, and no Node need show it (k3s#11231). */
export function noStrayMembers(facts: Facts): Finding[] {
  const etcd = etcdOf(facts)
  // A sick server has a finding of its own. While it is sick, nothing shows which members are dead.
  if (etcd === null || etcd.sick !== null) return []
  const here = about('etcd-members', 'every member of etcd is a server in the inventory')
  if (!etcd.isListed)
    return [
      Object.values(facts.nodes).some((node) => node.etcd?.members === null)
        ? here.unknown(
            "no server lists etcd's members, so it is not known whether etcd keeps its quorum while a server restarts",
            'on a server, see why this fails: curl -k https://127.0.0.1:6443/db/info',
          )
        : here.unsure("the saved facts lack etcd's list of members", readAgain),
    ]
  const { strays, size, spare, unreached } = etcd
  if (strays.length === 0) return [here.fine(`${size} of ${size}`)]
  if (unreached < strays.length)
    return [
      here.blocks(
        `etcd has members that are not in the inventory, and at least one of them runs: ${firstFew(strays.map(memberText))}`,
        'add each server that runs under "nodes" in the inventory',
      ),
    ]
  const harm = spare > 0 ? 'It counts for the quorum' : `Because of it, each ${belowQuorum.says}`
  return strays.map((member) => here.blocks(`${deadMember.says(member)}. ${harm}`, howToRemove(facts, member)))
}

/** With etcd: the members' disks are fast enough for a restart, and the cluster survives the loss of one member. */
export function datastoreReady(facts: Facts): Finding[] {
  const etcd = etcdOf(facts)
  if (etcd === null) return []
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
  const members = noStrayMembers(facts)
  // Until the other findings are repaired, a count of the members would mislead.
  if (etcd.size === 1 || etcd.sick !== null || etcd.strays.length > 0) return [...disks, ...members]
  const here = about('server-loss', 'etcd survives the loss of one server')
  const loss =
    etcd.spare > 0
      ? here.fine(`of ${etcd.size} ${etcd.isListed ? 'etcd members' : 'servers'}, ${etcd.spare} may fail`)
      : here.warns(
          `there are only two servers, so each ${belowQuorum.says}. If one does not come back, only the etcd snapshot can restore the cluster`,
          'keep copies of the snapshot and the server token, which the run saves in its folder',
        )
  return [...disks, ...members, loss]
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
