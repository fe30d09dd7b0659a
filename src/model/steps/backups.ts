import { basename, dirname, resolve, sep } from 'node:path'
import { type ObjectPlace, objectPath } from '../../access/kube/api.ts'
import { KubeError } from '../../access/kube/errors.ts'
import { fetchFile } from '../../access/ssh/files.ts'
import { InputError, nullIfMissing } from '../../base/errors.ts'
import { makeFolder, writeDurably } from '../../engine/durable-file.ts'
import type { Target } from '../../engine/model.ts'
import { readOwnFile } from '../../engine/own-file.ts'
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
    get: async (target, name) => await readOwnFile(pathOf(target, name)).catch(nullIfMissing),
  }
}

/** The backup name of a node's file: the same path, under `files`. */
export const backupName = (path: string): string => `files${path}`

/** Saves an object of the API as it is now. It may contain secrets, so it goes into the backups only. */
export async function backUpObject(world: World, target: Target, place: ObjectPlace): Promise<void> {
  const { plural, namespace, name } = place
  const { status, body } = await world.kube.raw(objectPath(place))
  if (status === 404) return
  if (status !== 200) throw new KubeError(status, `get ${plural} ${name}: HTTP ${status}`)
  const folder = namespace === null ? plural : `${plural}/${namespace}`
  await world.backups.put(target, `objects/${folder}/${name}.json`, Buffer.from(body))
}
