import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, readAgain } from '../../model/steps/finding.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import { datastoreHealthy, etcdOf } from './health.ts'
import { type Datastore, datastoreOf, hasEtcd } from './kind.ts'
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

const allMembers = about('etcd-members', 'every member of etcd is a server in the inventory')

export function noStrayMembers(facts: Facts): Finding[] {
  const etcd = etcdOf(facts)
  // A sick server has a finding of its own. While it is sick, nothing shows which members are dead.
  if (etcd === null || etcd.sick !== null) return []
  if (!etcd.isListed)
    return [
      Object.values(facts.nodes).some((node) => node.etcd?.members === null)
        ? allMembers.unknown(
            "no server lists etcd's members, so it is not known whether etcd keeps its quorum while a server restarts",
            'on a server, see why this fails: curl -k https://127.0.0.1:6443/db/info',
          )
        : allMembers.unsure("the saved facts lack etcd's list of members", readAgain),
    ]
  const { strays, size, spare, unreached } = etcd
  if (strays.length === 0) return [allMembers.fine(`${size} of ${size}`)]
  if (unreached < strays.length)
    return [
      allMembers.blocks(
        `etcd has members that are not in the inventory, and at least one of them runs: ${firstFew(strays.map(memberText))}`,
        'add each server that runs under "nodes" in the inventory',
      ),
    ]
  const harm = spare > 0 ? 'It counts for the quorum' : `Because of it, each ${belowQuorum.says}`
  return strays.map((member) => allMembers.blocks(`${deadMember.says(member)}. ${harm}`, howToRemove(facts, member)))
}

const fastDisk = about('etcd-disk', "etcd's disk is fast enough")

const survivesLoss = about('server-loss', 'etcd survives the loss of one server')

function datastoreReady(facts: Facts): Finding[] {
  const etcd = etcdOf(facts)
  if (etcd === null) return []
  const servers = nodesOfRole(facts, 'server')
  // A member that does not answer has a finding of its own.
  const answering = servers.filter((name) => typeof facts.nodes[name]?.etcd?.hasLeader === 'boolean')
  const disks = answering.map((name) => {
    const here = fastDisk.on(name)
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
  const loss =
    etcd.spare > 0
      ? survivesLoss.fine(`of ${etcd.size} ${etcd.isListed ? 'etcd members' : 'servers'}, ${etcd.spare} may fail`)
      : survivesLoss.warns(
          `there are only two servers, so each ${belowQuorum.says}. If one does not come back, only the etcd snapshot can restore the cluster`,
          'keep copies of the snapshot and the server token, which the run saves in its folder',
        )
  return [...disks, ...members, loss]
}

export const etcdSurvivesRestarts: Rule = {
  checks: [allMembers, fastDisk, survivesLoss],
  about: ['ends-trial', 'restarts-k3s'],
  step: 'cluster-whole',
  reads: ['unit', 'etcd', 'kube'],
  // A rollback asks about the quorum before each restart.
  when: ({ facts, undone }) => hasEtcd(facts) && undone.length === 0,
  find(now, { made, effects }) {
    // In pre-flight, `clusterIsHealthy` names a sick member. Each restart waits for one.
    if (made.length === 0) return datastoreReady(now)
    return effects.has('ends-trial') ? [...datastoreHealthy(now), ...datastoreReady(now)] : noStrayMembers(now)
  },
  reason:
    'etcd must keep its quorum while each server restarts. A dead member counts for the quorum, and no Node need show it.',
  remedy: '[Remove the dead member](../recovery.md#etcd-has-a-dead-member), or add its server to the inventory.',
  restsOn: { report: 'k3s#11231' },
  examples: [
    { in: 'trial', fires: { 's1.etcd.members+': { name: 's9-0123abcd', address: '192.0.2.9' } }, remedy: 'undo' },
    { in: 'trial', fires: { 's1.etcd.hasLeader': false }, remedy: 'undo' },
  ],
}

const names: Readonly<Record<Datastore, string>> = {
  etcd: 'embedded etcd',
  sqlite: 'SQLite',
  external: 'an external database',
}

export const oneDatastore: Rule = {
  checks: [about('datastore-supported', "migrate supports K3s' datastore")],
  about: ['edits-flags', 'removes-leftovers'],
  step: 'k3s-as-expected',
  reads: ['unit', 'k3s', 'etcd'],
  onlyAtStart: true,
  find(now, _run, here) {
    const servers = Object.values(now.nodes).filter(({ unit }) => unit.role === 'server')
    const kinds = servers.map((node) => ({ name: node.name, kind: datastoreOf({ nodes: { [node.name]: node } }) }))
    const datastore = datastoreOf(now)
    const isShared = servers.length === 1 || kinds.every(({ kind }) => kind === datastore && kind !== 'sqlite')
    if (isShared) return here.fine(names[datastore])
    return here.blocks(
      `the servers do not share one datastore: ${firstFew(kinds.map(({ name, kind }) => `${name} has ${names[kind]}`))}`,
      'list only the nodes of one cluster in the inventory',
    )
  },
  reason: 'A server with a datastore of its own is a cluster of its own.',
  remedy: 'List only the nodes of one cluster in the inventory.',
  restsOn: { own: 'the backup, which is taken on one server' },
  examples: [{ fires: { 'a1.unit.role': 'server' }, remedy: 'undo' }],
}

export const databaseBackedUp: Rule = {
  checks: [about('database-backup', 'the external database has a backup')],
  about: ['backs-up-datastore'],
  step: 'database-confirmed',
  reads: [],
  when: ({ facts }) => datastoreOf(facts) === 'external',
  onlyAtStart: true,
  find: (_now, { inventory: { k3s, file } }, here) =>
    k3s.databaseBackup === undefined
      ? here.blocks(
          'K3s uses an external database, which migrate cannot back up',
          `back it up with its own tools, such as pg_dump or mysqldump. Then write where that backup is into ${file}, as k3s.databaseBackup`,
        )
      : here.notes(
          `migrate makes no backup of the external database, and has not checked yours: ${k3s.databaseBackup}`,
          'make sure that your backup is recent and can be restored',
        ),
  reason: '`migrate` can back up etcd and SQLite, but no external database.',
  remedy: 'Back it up with its own tools, and write where that backup is into `k3s.databaseBackup` in the inventory.',
  restsOn: { own: 'the step database-backup' },
  examples: [
    {
      fires: { 's1.k3s.flags.datastore-endpoint': { value: 'postgres', from: 'config.yaml' } },
      remedy: { 'inventory.k3s.databaseBackup': 'k3s.dump' },
    },
  ],
}
