import { basename, dirname, resolve, sep } from 'node:path'
import { type ObjectPlace, objectPath } from '../../access/kube/api.ts'
import { KubeError } from '../../access/kube/errors.ts'
import { fetchFile, readFile } from '../../access/ssh/files.ts'
import { bytesOf } from '../../access/ssh/text.ts'
import { FailedError, hasErrno, InputError } from '../../base/errors.ts'
import { makeFolder, writeDurably } from '../../engine/durable-file.ts'
import type { Operation, Target } from '../../engine/model.ts'
import { readOwnFile } from '../../engine/own-file.ts'
import type { Facts } from '../facts/facts.ts'
import { shownDigest } from '../facts/secrets.ts'
import type { Backups, World } from './world.ts'

/** Backups as files in a run's `backups` folder: folders 0700, files 0600, on disk before `put` resolves. */
export function fileBackups(folder: string): Backups {
  // Names are made from paths that a node reported. They must not lead to another node's backups.
  const pathOf = (target: string, name: string): string => {
    const own = resolve(folder, target)
    const path = resolve(own, name)
    if (dirname(own) !== resolve(folder) || basename(own) !== target || !path.startsWith(own + sep))
      throw new InputError(`backup ${JSON.stringify(name)} of ${JSON.stringify(target)}: its path is outside ${own}`)
    return path
  }
  return {
    pathOf,
    async put(target, name, bytes) {
      const path = pathOf(target, name)
      await makeFolder(dirname(path))
      await writeDurably(path, bytes)
    },
    async fetch(target, name, node, path, tell) {
      const local = pathOf(target, name)
      await makeFolder(dirname(local))
      return await fetchFile(node, path, local, tell)
    },
    async get(target, name) {
      try {
        return await readOwnFile(pathOf(target, name))
      } catch (error) {
        if (hasErrno(error, 'ENOENT')) return null
        throw error
      }
    },
  }
}

/** The backup name of a node's file: the same path, under `files`. */
export const backupName = (path: string): string => `files${path}`

interface BackupChange {
  /** Path and sha256 of each file, as planned. */
  files: Record<string, string>
}

/** Copies every file and rule set of a node that later steps change or remove to the operator's machine. */
export const backupTaken: Operation<Facts, World, undefined, BackupChange> = {
  name: 'backup.taken',
  reads: ['k3s', 'cni'],
  diff(facts, target) {
    const node = facts.nodes[target]
    if (!node) return null
    const files = [...Object.entries(node.k3s.files), ...Object.entries(node.cni.files)].flatMap(
      ([path, { sha256, text }]) => (text === null ? [] : [[path, shownDigest({ sha256, text })]]),
    )
    return { files: Object.fromEntries(files) }
  },
  predict: (facts) => facts,
  // K3s and the CNI plugins rewrite their leases and caches all the time. Only a changed service file is drift.
  fingerprint: (change) =>
    Object.fromEntries(Object.entries(change.files).filter(([path]) => /^\/etc\/(?!cni\/)/.test(path))),
  render: (change) => ({
    summary: `copy ${Object.keys(change.files).length} files and all firewall rules to the run's folder`,
    notes: Object.keys(change.files).filter((path) => path.startsWith('/etc/')),
  }),
  async apply(world, target, change) {
    const node = world.nodes.get(target)
    for (const path of Object.keys(change.files)) {
      const file = await readFile(node, path)
      if (file) await world.backups.put(target, backupName(path), file.bytes)
    }
    const facts = await world.look(['netfilter', 'network', 'whole-rules'], [target])
    const now = facts.nodes[target]
    if (!now) throw new FailedError(`the firewall rules of ${target} could not be read`, { host: target })
    const texts: Record<string, string> = {
      ...Object.fromEntries(
        Object.entries(now.netfilter.rulesets).map(([name, text]) => [`${name}.rules`, text ?? '']),
      ),
      'ipsets.save': now.netfilter.ipsets,
      'network.json': JSON.stringify(now.network, null, 2),
    }
    for (const [name, text] of Object.entries(texts)) await world.backups.put(target, name, bytesOf(text))
  },
  async verify(world, target, change) {
    for (const path of Object.keys(change.files).filter((one) => one.startsWith('/etc/')))
      if (!(await world.backups.get(target, backupName(path))))
        throw new FailedError(`no backup of ${path} was written`, { host: target })
  },
  undo: { notNeeded: "the copies stay in the run's folder" },
}

/** Saves an object of the API as it is now. It may contain secrets, so it goes into the backups only. */
export async function backUpObject(world: World, target: Target, place: ObjectPlace): Promise<void> {
  const { plural, namespace, name } = place
  const { status, body } = await world.kube.raw(objectPath(place))
  if (status === 404) return
  if (status !== 200) throw new KubeError(status, `get ${plural} ${name}: HTTP ${status}`)
  const folder = namespace === null ? plural : `${plural}/${namespace}`
  await world.backups.put(target, `objects/${folder}/${name}.json`, Buffer.from(body))
}
