import { mustWrite } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import { copyToken, requireToken } from './token.ts'

interface SnapshotChange {
  name: string
  /** Snapshots that existed before. A new one is not among them. */
  existing: string[]
}

/**
 * Saves an etcd snapshot and copies it to this machine, together with the server token that restoring it needs. K3s may exit with 0
 * although it saved nothing, so the file itself is checked.
 */
export const etcdSnapshot: Operation<Facts, World, { name: string }, SnapshotChange> = {
  name: 'etcd.snapshot',
  reads: ['etcd'],
  diff(facts, target, wanted) {
    const existing = facts.nodes[target]?.etcd?.snapshots.map((snapshot) => snapshot.name) ?? []
    return { name: wanted.name, existing }
  },
  predict: (facts) => facts,
  // Not `existing`: K3s makes and deletes scheduled snapshots at any time.
  fingerprint: (change) => change.name,
  render: (change) => ({
    summary: `save an etcd snapshot: k3s etcd-snapshot save --name ${change.name}`,
    notes: ['check the new file, and copy it and the server token to the folder of the run on this machine'],
  }),
  async apply(world, target, change, task) {
    const node = world.nodes.get(target)
    task.say('saving the etcd snapshot')
    const folder = (await world.look(['etcd'], [target])).nodes[target]?.etcd?.snapshotFolder
    await mustWrite(node, saveCommand(change.name, folder), Math.min(task.remainingMs(), 180_000))
    const snapshot = await newSnapshot(world, target, change)
    task.say(`copying ${snapshot.name} (${Math.ceil(snapshot.sizeBytes / 1e6)} MB)`)
    const tell = (amount: string) => task.say(`copying ${snapshot.name}: ${amount}`, true)
    const copy = await world.backups.fetch(target, `snapshot/${snapshot.name}`, node, snapshot.path, tell)
    if (copy.sizeBytes !== snapshot.sizeBytes)
      throw new FailedError(`${snapshot.name} changed while it was copied`, { host: target })
    await copyToken(world, target)
  },
  async verify(world, target, change) {
    const snapshot = await newSnapshot(world, target, change)
    if (!(await world.backups.get(target, `snapshot/${snapshot.name}`)))
      throw new FailedError(`the copy of ${snapshot.name} is missing in the folder of the run`, { host: target })
    await requireToken(world, target)
  },
  undo: { notNeeded: 'the snapshot is kept' },
}

/**
 * The command reads config.yaml but not the unit, and its own flags win over both. K3s saves nothing if the bucket is down, and
 * fails to restore a compressed snapshot (k3s#14526). An empty folder stands for K3s' default one.
 */
const saveCommand = (name: string, folder = ''): [string, ...string[]] => [
  'k3s',
  'etcd-snapshot',
  'save',
  '--name',
  name,
  `--etcd-snapshot-dir=${folder}`,
  '--etcd-snapshot-compress=false',
  '--etcd-s3=false',
]

async function newSnapshot(world: World, target: string, change: SnapshotChange) {
  const snapshots = (await world.look(['etcd'], [target])).nodes[target]?.etcd?.snapshots ?? []
  // Some K3s releases save on another server than this one (k3s#10513). The name has the server's name.
  const found = snapshots.filter(
    (one) =>
      one.name.startsWith(`${change.name}-${target}-`) && !change.existing.includes(one.name) && one.sizeBytes > 0,
  )
  const newest = found.sort((a, b) => b.modifiedMs - a.modifiedMs)[0]
  if (!newest)
    throw new FailedError(`K3s saved no snapshot ${change.name}-${target}-*, although the command did not fail`, {
      host: target,
      next: `look for the reason on ${target}: journalctl -u k3s`,
    })
  return newest
}
