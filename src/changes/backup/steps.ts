import { etcdSnapshot } from '../../cluster/datastore/etcd-snapshot.ts'
import { type Datastore, datastoreOf } from '../../cluster/datastore/kind.ts'
import { sqliteBackup } from '../../cluster/datastore/sqlite-backup.ts'
import { copyToken, requireToken } from '../../cluster/datastore/token.ts'
import { bind, type Operation } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { includeUnreachable, nodesFor, type StepTable, withOptions, withTraits } from '../../model/steps/declare.ts'
import { minutes, onNodes } from '../../model/steps/step.ts'
import type { World } from '../../model/steps/world.ts'
import { backupTaken } from './backup-taken.ts'

/** Of an external database, only the person can make a backup. It needs the token too. */
const ownBackup: Operation<Facts, World, string, { backup: string }> = {
  name: 'database.backup',
  reads: [],
  diff: (_facts, _target, backup) => ({ backup }),
  predict: (facts) => facts,
  fingerprint: ({ backup }) => backup,
  render: ({ backup }) => ({
    summary: 'copy the server token to the folder of the run on this machine',
    notes: [`migrate does not back up the database. Your own backup: ${backup}`],
  }),
  apply: copyToken,
  verify: requireToken,
  undo: { notNeeded: 'the copy of the token is kept' },
}

const only = (datastore: Datastore) => ({ when: (facts: Facts) => datastoreOf(facts) === datastore })

/** A plan has only the steps of its cluster's datastore. */
const onOneServer = ({ lifeboat }: Inventory, datastore: Datastore) =>
  ({
    kind: 'change',
    why: 'This backup is the last resort. The backup restores API objects, not the network of the nodes.',
    targets: () => [lifeboat],
    effects: ['backs-up-datastore'],
    undoWhileDown: 'goes-on',
    order: 'serial',
    risk: 'none, but a large database takes a while',
    timeoutMs: minutes(15),
    takesMs: 10_000,
    ...only(datastore),
  }) as const

export const backupSteps = {
  backup: withOptions({ includeUnreachable }, (given) => ({
    ...onNodes(nodesFor(given)),
    title: 'Copy every file and firewall rule that will change to this machine',
    why: 'A rollback needs these copies, so they are made before anything changes.',
    operation: bind(backupTaken, () => undefined),
    risk: 'none: this step only reads',
    timeoutMs: minutes(5),
  })),

  'etcd-snapshot': ({ inventory }) => ({
    ...onOneServer(inventory, 'etcd'),
    title: 'Take an etcd snapshot, check it, and copy it to this machine with the server token',
    operation: bind(etcdSnapshot, () => ({ name: 'cni-migrate' })),
  }),

  'sqlite-backup': withTraits({ inLaterRun: 'leftovers' }, ({ inventory }) => ({
    ...onOneServer(inventory, 'sqlite'),
    title: "Copy SQLite's database to this machine with the server token, and check it",
    operation: bind(sqliteBackup, () => ({})),
  })),

  /** The first backup may be days old by the end of a trial. It is kept. After a take-over, both are on the other machine. */
  'fresh-etcd-snapshot': withTraits({ inTakeOver: 'again' }, ({ inventory }) => ({
    ...onOneServer(inventory, 'etcd'),
    title: 'Take a fresh etcd snapshot, check it, and copy it to this machine',
    operation: bind(etcdSnapshot, () => ({ name: 'cni-migrate-commit' })),
  })),

  'fresh-sqlite-backup': withTraits({ undoneIn: 'leftovers', inTakeOver: 'again' }, ({ inventory }) => ({
    ...onOneServer(inventory, 'sqlite'),
    title: "Copy SQLite's database to this machine again, and check it",
    operation: bind(sqliteBackup, () => ({ atCommit: true as const })),
  })),

  'database-backup': ({ inventory }) => ({
    ...onOneServer(inventory, 'external'),
    title: 'Rely on your own backup of the external database, and copy the server token to this machine',
    operation: bind(ownBackup, () => inventory.k3s.databaseBackup ?? 'not named'),
    risk: 'your backup is not checked',
    takesMs: 1_000,
  }),
} satisfies StepTable
